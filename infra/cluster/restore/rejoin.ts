/** `novacron join` on a host whose first machine was replaced. Its VMs keep running. */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName } from '../../../contracts/identity.ts';
import { flushDirectory } from '../../../lib/atomic-file.ts';
import { fetchAuthority, followCluster, joinCluster } from '../../../lib/pki/authority-client.ts';
import type { JoinToken } from '../../../lib/pki/join-token.ts';
import { packRevocations } from '../../../lib/pki/revocation.ts';
import { localStore } from '../backup/settings.ts';
import { backupTimer } from '../backup/timer.ts';
import { credentialsDir, materialOf, writeSharedFiles } from '../config-files.ts';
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

/** Changes only addresses. The token is not used up, so one serves all hosts. */
export async function followRestored(
  known: Machine, token: JoinToken, report: Report,
): Promise<Machine> {
  const { layout, host: { name } } = known;
  // Two live ledgers must not split the hosts. An interrupted run names the new one already.
  await requireOwnLedgerGone(layout, token.address);
  const list = readFileSync(join(credentialsDir(layout, 'host'), 'revoked.json'), 'utf8');
  const material = materialOf(layout, { role: 'host', name });
  const cluster = await followCluster({ token, material, revoked: packRevocations(list) });
  const machine = { ...known, cluster, authority: { address: token.address, port: token.port } };
  report(`following the cluster from ${known.authority.address} to ${token.address}`);
  await pointHostAt(machine, null);
  await supervisorOf(machine).restart();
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
  await pointHostAt(machine, outDir);
  await writeMachine(machine);
  await localStore(layout).removeNote();
  await aside.move('etc', [credentialsDir(layout, 'host')]);
  renameSync(outDir, credentialsDir(layout, 'host'));
  await flushDirectory(layout.etc);
  report(`the files of the old cluster are in ${aside.dir}`);
  return machine;
}
