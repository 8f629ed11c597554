/** `novacron join` on a host whose first machine was replaced. Its VMs keep running. */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName } from '../../../contracts/identity.ts';
import { flushDirectory } from '../../../lib/atomic-file.ts';
import { isOlder, readMachineList } from '../../../lib/control-plane/machine-list.ts';
import {
  fetchAuthority, fetchMachineListOf, followCluster, joinCluster,
} from '../../../lib/pki/authority-client.ts';
import type { JoinToken } from '../../../lib/pki/join-token.ts';
import { packRevocations } from '../../../lib/pki/revocation.ts';
import type { ClusterSettings } from '../../../lib/rpc/authority-wire.ts';
import { clusterKeyPath } from '../backup/cluster-key.ts';
import { localStore } from '../backup/settings.ts';
import { backupTimer } from '../backup/timer.ts';
import { credentialsDir, materialOf, writeSharedFiles } from '../config-files.ts';
import { forgetMachineList, storeMachineList } from '../control/machine-list.ts';
import { run } from '../detect.ts';
import { asConfigured } from '../host-changes.ts';
import type { Machine } from '../machine.ts';
import { servicesOf, supervisorOf } from '../services.ts';
import { pointHostAt, writeMachine } from './host-files.ts';
import { requireOwnLedgerGone } from './old-cluster.ts';
import { SetAside } from './set-aside.ts';

type Report = (line: string) => void;

/** Holds the new credentials until they replace the old ones. */
const nextCredentials = ({ layout }: Machine): string => `${credentialsDir(layout, 'host')}.next`;

export const isAdoptionOpen = (machine: Machine): boolean => existsSync(nextCredentials(machine));

export const namesOtherMachine = ({ authority }: Machine, token: JoinToken): boolean =>
  authority.address !== token.address || authority.port !== token.port;

const isListed = ({ layout }: Machine, address: string): boolean | undefined =>
  readMachineList(layout.etc)?.machines.some((one) => one.address === address);

/** Whether the token is from one of the control machines that this machine knows. */
export const isFromListed = (machine: Machine, token: JoinToken): boolean =>
  isListed(machine, token.address) === true;

/** Whether a removal or a restore has taken this control machine off the list. */
export const isDismissed = (machine: Machine): boolean =>
  machine.founder !== null && isListed(machine, machine.host.address) === false;

/**
 * A control machine whose services were stopped has not heard of a restore or of its removal, and
 * must not start them again. So it asks the token's machine.
 */
export async function learnStanding(
  known: Machine, token: JoinToken, { adopt }: { readonly adopt?: boolean | undefined },
): Promise<void> {
  const { layout, founder, host: { name } } = known;
  const own = readMachineList(layout.etc);
  if (founder === null || own === null || isDismissed(known)) return;
  if (!namesOtherMachine(known, token) || !isFromListed(known, token)) return;
  const material = materialOf(layout, { role: 'host', name });
  const theirs = await fetchMachineListOf({ endpoint: token, material });
  if (theirs?.machines.some((one) => one.name === name)) return;
  if (theirs !== null && !isOlder(theirs, own)) return storeMachineList(layout, theirs);
  if (adopt !== true) {
    throw new CodedError('input/invalid', `${token.address} does not know ${name} as a control `
      + 'machine. If it was restored from an older backup, add --adopt');
  }
  const others = own.machines.filter((one) => one.name !== name);
  await storeMachineList(layout, theirs ?? { ...own, machines: others });
}

/** Gives the token's authority this host's revocations, and returns the cluster's settings. */
function greet({ layout, host: { name } }: Machine, token: JoinToken): Promise<ClusterSettings> {
  const list = readFileSync(join(credentialsDir(layout, 'host'), 'revoked.json'), 'utf8');
  const material = materialOf(layout, { role: 'host', name });
  return followCluster({ token, material, revoked: packRevocations(list) });
}

/** Whether the token's cluster still takes this host's certificate. */
export const isStillHost = (known: Machine, token: JoinToken): Promise<boolean> =>
  greet(known, token).then(() => true, () => false);

/** Changes only addresses. The token is not used up, so one serves all hosts. */
export async function followRestored(
  known: Machine, token: JoinToken, report: Report,
): Promise<Machine> {
  const [{ layout }, isReplaced] = [known, !isFromListed(known, token)];
  // Two live ledgers must not split the hosts. An interrupted run names the new one already.
  if (isReplaced) await requireOwnLedgerGone(layout, token.address);
  const cluster = await greet(known, token);
  const machine = { ...known, cluster, authority: { address: token.address, port: token.port } };
  report(`following the cluster from ${known.authority.address} to ${token.address}`);
  await pointHostAt(machine, null);
  if (isReplaced) {
    // First, or it could write the old list again.
    await supervisorOf(machine).stop(['renewal']);
    await forgetMachineList(layout);
    await supervisorOf(machine).restart();
  }
  // Last, so that repeating an interrupted run still finds the difference.
  await writeMachine(machine);
  return machine;
}

/** A former first machine must not start its ledger at the next boot. */
async function disableControlPlane(known: Machine): Promise<void> {
  if (!known.host.systemd) return;
  const units = servicesOf(known).filter((one) => !servicesOf({ founder: null }).includes(one))
    .map((service) => `novacron-${service}.service`);
  await run('systemctl', 'disable', '--now', ...units, backupTimer);
}

/** Makes a former control machine an ordinary host. Its runner and its VMs keep running. */
export async function resign(known: Machine, token: JoinToken, report: Report): Promise<Machine> {
  const { layout } = known;
  if (!isDismissed(known)) await requireOwnLedgerGone(layout);
  await greet(known, token);
  await supervisorOf(known).stop(servicesOf(known).filter((one) => one !== 'runner'));
  await disableControlPlane(known);
  const [machine, aside] = [{ ...known, founder: null }, new SetAside(layout)];
  await aside.controlPlane();
  await aside.move('etc', [clusterKeyPath(layout)]);
  await writeMachine(machine);
  report(`the files of its old control plane are in ${aside.dir}. They hold the cluster's keys: `
    + 'delete them once the cluster works');
  return machine;
}

/** Replaces the host's credentials with those of the token's cluster. */
export async function changeCluster(
  known: Machine, token: JoinToken, report: Report,
): Promise<Machine> {
  const { layout, host: { name, edge } } = asConfigured(known);
  if (token.host !== null && token.host !== name) {
    throw new CodedError('input/invalid', `the token is for the host ${token.host}`);
  }
  await requireOwnLedgerGone(layout, isAdoptionOpen(known) ? token.address : undefined);
  const [{ caPem }, outDir] = [await fetchAuthority(token), nextCredentials(known)];
  const { cluster, files } = await joinCluster({
    token, caPem, host: hostName(name), outDir,
    hostClass: token.hostClass ?? (edge ? 'edge' : undefined),
  });
  await writeSharedFiles(outDir, files);
  const authority = { address: token.address, port: token.port };
  const [machine, aside] = [{ ...known, founder: null, cluster, authority }, new SetAside(layout)];
  await supervisorOf(known).stop();
  if (known.founder !== null) {
    await disableControlPlane(known);
    await aside.controlPlane();
  }
  await forgetMachineList(layout);
  await pointHostAt(machine, outDir);
  await writeMachine(machine);
  await localStore(layout).removeNote();
  await aside.move('etc', [credentialsDir(layout, 'host')]);
  renameSync(outDir, credentialsDir(layout, 'host'));
  await flushDirectory(layout.etc);
  report(`the files of the old cluster are in ${aside.dir}`);
  return machine;
}
