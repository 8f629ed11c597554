/** `novacron init --restore`: makes this machine the first machine of the cluster in a backup. */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { ApiCaller } from '../../../client/api/api-caller.ts';
import { keepsCopies, type Caller } from '../../../client/host-status/backup-copies.ts';
import type { ApiToken } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, type Identity } from '../../../contracts/identity.ts';
import { ledgerField } from '../../../contracts/input/fields.ts';
import type { ControlMachines } from '../../../contracts/ledger/control-machines.ts';
import type { RestoreView } from '../../../contracts/ledger/restore.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { parseBackupName } from '../../../contracts/status/cluster-backup.ts';
import { BackupStore } from '../../../lib/cluster-backup/store.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';
import { readConfigFile, readInputText } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { endpointIdentity } from '../../../lib/pki/authority-endpoint.ts';
import { lineageOf } from '../../../lib/pki/certificates.ts';
import { addGap } from '../../../lib/pki/record-gaps.ts';
import { mergeRevocations } from '../../../lib/pki/revocation.ts';
import { isSignedBy, readRoots, stageOf } from '../../../lib/pki/roots.ts';
import { compareReleases } from '../../../lib/releases.ts';
import { readBackupFile } from '../backup/archive.ts';
import type { Manifest } from '../backup/archive.ts';
import { keyFor } from '../backup/cipher.ts';
import { readClusterKeys } from '../backup/cluster-key.ts';
import { restoreDefinitions } from '../backup/definitions.ts';
import { runLedgerProgram } from '../backup/ledger-files.ts';
import { operatorBackend } from '../backup/take.ts';
import { credentialsDir, identityOf, rolesOf } from '../config-files.ts';
import { storeMachineList } from '../control/machine-list.ts';
import { changeList, emptyList, withMachine } from '../control/members.ts';
import { settleDatabase } from '../database/programs.ts';
import type { Layout, Machine } from '../machine.ts';
import { begin, checkControlPlane } from '../setup.ts';
import type { InitFlags } from '../setup.ts';
import { developmentServerFor } from '../temporal-setup.ts';
import { askLedger } from '../upgrade/clients.ts';
import { checkWebFlags } from '../web-access.ts';
import { placeConfiguration } from './configuration.ts';
import {
  controlIdentitiesOf, learnFromHosts, ownRevocations, requireLedgerGone, requireOwnLedgerGone,
  revokeIssued, withListed,
} from './old-cluster.ts';
import { hostChoices, ownVms, prepareLedger, rebuild } from './rebuild.ts';
import type { Findings, Prepared, Rebuilt, Report } from './rebuild.ts';
import {
  placeClusterKey, placeState, savedConfigPath, successorOf, temporaryCaller, unpack,
} from './unpacked.ts';
import type { Unpacked } from './unpacked.ts';

export interface Restored extends Rebuilt {
  readonly path: string;
  readonly manifest: Manifest;
  /** Those that work again; null without an API server. */
  readonly tokens: readonly ApiToken[] | null;
  readonly reconciliation: RestoreView;
}

interface Restoring extends ReturnType<typeof begin> {
  readonly flags: InitFlags;
  readonly path: string;
  readonly key: Buffer;
  /** The content of the key file. */
  readonly keyText: string;
  readonly report: Report;
}

/** Machines may have joined since the backup, and hosts take only a list with a higher id. */
const skippedIdCount = 100;

const invalid = (detail: string): CodedError => new CodedError('input/invalid', detail);

/** In a directory with several series the newest file may be an empty cluster's, so it asks. */
export async function chooseBackup(path: string): Promise<string> {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) throw invalid(`--restore ${path}: no such file or directory`);
  if (!found.isDirectory()) return path;
  const series = Map.groupBy(await new BackupStore(path).list(),
    ({ name }) => parseBackupName(name)?.series);
  const newest = [...series.values()].flatMap((one) => one.slice(0, 1).map(({ name }) => name));
  if (newest.length === 1) return join(path, newest[0] ?? '');
  throw invalid(newest.length === 0 ? `${path} holds no cluster backup`
    : `${path} holds ${newest.length} series of backups; name one file. The newest of each: ${
      newest.slice(0, 10).join(', ')}`);
}

/** Whether this machine has a host's credentials, and they are not from the backup's authority. */
async function isForeignHost(layout: Layout, { cluster }: Manifest): Promise<boolean> {
  const dir = credentialsDir(layout, 'host');
  if (!existsSync(join(dir, 'ca.pem'))) return false;
  if ((await lineageOf(dir)).includes(cluster)) return false;
  const vms = ownVms(layout);
  if (vms.length === 0) return true;
  throw invalid(`this machine belongs to another cluster and has its VMs (${
    vms.slice(0, 10).join(', ')}); restore on another machine`);
}

/** Otherwise this machine's runner and the restored ledger would refuse each other. */
function requireMutualTrust(layout: Layout, authority: string): void {
  const dir = credentialsDir(layout, 'host');
  if (!existsSync(join(dir, 'ca.pem'))) return;
  const [own, saved] = [readRoots(join(dir, 'ca.pem')), readRoots(join(authority, 'ca.pem'))];
  if (isSignedBy(own[0], saved) && isSignedBy(saved[0], own)) return;
  const remedy = `move ${dir} away and repeat the command`;
  throw invalid(`this host and the backup have different roots: ${stageOf(own) < stageOf(saved)
    ? `the host has missed a rotation, so ${remedy}`
    : `use a backup from after the rotation, or ${remedy}; other hosts may have to join again`}`);
}

const withMembers =
  z.object({ group: z.object({ members: z.array(z.object({ name: z.string() })) }).nullish() });

/** The control machines that the backup or this machine knows of; null if there was no list. */
function formerMachines(
  layout: Layout, { dir }: Unpacked, isForeign: boolean,
): ControlMachines | null {
  const lists = [join(dir, 'etc'), ...isForeign ? [] : [layout.etc]]
    .flatMap((folder) => readMachineList(folder) ?? []);
  const machines = new Map(lists.flatMap((list) => list.machines).map((one) => [one.name, one]));
  return lists.length === 0 ? null : {
    version: 1, lastId: Math.max(...lists.map(({ lastId }) => lastId)),
    machines: [...machines.values()],
  };
}

/** If the lost machine comes back, no host may take its ledger's word, or take it for a host. */
function lostIdentities({ dir: scratch, lost: { founder, host: { name } } }: Unpacked): Identity[] {
  // The other members of its ledger could form a majority beside the restored one.
  const { group } =
    readConfigFile({ path: savedConfigPath(scratch, 'ledger'), schema: withMembers });
  const members = group?.members.map((one) => ({ role: 'ledger', name: one.name } as const));
  const held = rolesOf(founder).map((role) => identityOf({ role, name }));
  return [endpointIdentity, ...held, ...members ?? []];
}

/** Brings the unpacked authority up to date, and restores the ledger beside it. */
async function catchUp(
  { layout, known, report }: Restoring, unpacked: Unpacked, machine: Machine,
  { caller, former }: { readonly caller: Caller; readonly former: ControlMachines | null },
): Promise<Findings> {
  const { dir: scratch, manifest, lost } = unpacked;
  const names = former?.machines.map(({ name }) => name) ?? [];
  // Of several control machines, the one that took the backup may well live on as a host.
  const isOneOfSeveral = names.length > 1;
  const lostHost = isOneOfSeveral || lost.host.name === machine.host.name ? null : lost.host.name;
  const dir = join(scratch, 'authority');
  const config =
    await prepareLedger(layout, scratch, '--from', join(scratch, 'state/ledger'), '--rolled-back');
  const state = await runLedgerProgram('dump', '--config', config) as
    { hosts: readonly { facts: HostFacts; removedAtMs?: number }[] };
  const hosts = state.hosts.filter(({ removedAtMs }) => removedAtMs === undefined)
    .map(({ facts }) => facts)
    .filter(({ name }) => name !== lostHost && name !== machine.host.name);
  // A host may have become a control machine since the backup.
  const others = hosts.filter(keepsCopies)
    .map(({ migrationAddress: address }) => ({ address, port: machine.cluster.ledger.port }));
  await requireLedgerGone(caller, { ...machine.cluster.ledger, others });
  await addGap(dir, { fromMs: manifest.takenAtMs, untilMs: Date.now() });
  if (hosts.length > 0) report('asking the hosts for revocations since the backup');
  const heardHosts = await learnFromHosts(dir, caller, hosts);
  for (const packed of ownRevocations(layout)) {
    // Another cluster's list is refused.
    await mergeRevocations({ dir, packed, nowMs: Date.now() }).catch(() => undefined);
  }
  const hasMoved = ![lost.host, ...former?.machines ?? []]
    .some(({ address }) => address === machine.host.address);
  const hasOwnKey = known?.host.name === lost.host.name
    && await lineageOf(credentialsDir(layout, 'host'))
      .then((roots) => roots.includes(manifest.cluster), () => false);
  const revoke = (identities: readonly Identity[]): Promise<void> =>
    revokeIssued(dir, identities, 'its machine was replaced by a restore');
  // A newer list would replace those of the hosts, unless they have given theirs or will rejoin.
  const mayRevoke = hasMoved || heardHosts.length > 0 || hosts.length === 0;
  if (isOneOfSeveral) {
    // In any case, because the others could form a majority beside the restored ledger.
    await revoke([...names.flatMap(controlIdentitiesOf),
      ...lostIdentities(unpacked).filter(({ role }) => role !== 'host')]);
  } else if (mayRevoke) {
    // On the same machine, the other services get new keys, and a rotation would wait for the old.
    await revoke(lostIdentities(unpacked).filter(({ role }) => !hasOwnKey || role !== 'host'));
  } else {
    report('no host gave its revocation list, so the machine\'s former certificates stay valid; '
      + 'find them with `novacron cert list`, and revoke them by their serials');
  }
  return {
    lostHost, lastControlId: former === null ? 0 : former.lastId + skippedIdCount,
    controlMachines: isOneOfSeveral ? names.filter((name) => name !== machine.host.name) : [],
    hosts: hosts.map(({ name }) => name).toSorted(), heardHosts: heardHosts.toSorted(), hasMoved,
  };
}

async function prepare(restoring: Restoring, scratch: string): Promise<Prepared> {
  const { layout, known, flags, key, report } = restoring;
  const unpacked = await unpack(restoring.path, key, scratch);
  const { manifest, lost } = unpacked;
  checkWebFlags(flags, lost.founder?.api ?? false);
  const isForeign = await isForeignHost(layout, manifest);
  const authority = join(scratch, 'authority');
  if (!isForeign) requireMutualTrust(layout, authority);
  const former = formerMachines(layout, unpacked, isForeign);
  const caller = await temporaryCaller(authority, scratch);
  const { ledger } = readConfigFile(
    { path: savedConfigPath(scratch, 'operator'), schema: z.object({ ledger: ledgerField }) });
  await Promise.all(
    [requireLedgerGone(caller, withListed(ledger, former)), requireOwnLedgerGone(layout)]);
  const host = await hostChoices(layout, known, flags, report);
  const { machine: wanted, relocation } = successorOf(unpacked, layout, host);
  const machine = settleDatabase(wanted, report);
  await checkControlPlane(machine, authority, report);
  return {
    machine, isForeignHost: isForeign,
    findings: await catchUp(restoring, unpacked, machine, { caller, former }),
    place: async (aside) => {
      await placeClusterKey(layout, restoring.keyText, aside);
      for (const part of ['authority', 'ledger', 'api'] as const) {
        await placeState(layout, part, join(scratch, part));
      }
      await placeState(layout, 'control', join(scratch, 'drills'), 'drills');
      await placeConfiguration(
        unpacked, machine, relocation, await developmentServerFor(machine, report));
    },
  };
}

async function complete(
  restoring: Restoring, machine: Machine, { lostHost, lastControlId }: Findings, scratch: string,
): Promise<Pick<Restored, 'tokens' | 'reconciliation'>> {
  const path = join(scratch, 'state/definitions.json');
  // A repeat that skipped the preparation has not unpacked it.
  if (!existsSync(join(scratch, 'state'))) await unpack(restoring.path, restoring.key, scratch);
  const backend = operatorBackend(machine);
  try {
    if (existsSync(path)) await restoreDefinitions(await backend.temporal(), path);
    const [config, ledger] = [await backend.config(), await backend.keeping()];
    if (lastControlId > 0) {
      // Hosts that still have the old list find this machine through it, and take the new one.
      await storeMachineList(machine.layout, await askLedger(machine, (opened) =>
        changeList(opened, (list = emptyList(lastControlId)) => withMachine(list, machine.host))));
    }
    const decide = (without: readonly string[]) =>
      ledger.reconcile({ without: without.map(hostName), keep: [], forget: [] });
    const view = await decide([]);
    return {
      reconciliation: lostHost !== null && view.awaitedHosts.includes(lostHost)
        ? await decide([lostHost]) : view,
      tokens: config.api === undefined ? null : (await new ApiCaller(config)
        .list<ApiToken>('/v1/tokens')).filter(({ expiresAtMs }) => expiresAtMs > Date.now()),
    };
  } finally {
    await backend.close();
  }
}

/** Failures before any change: backup/key, backup/damaged, backup/cluster-alive, input/invalid. */
export async function restoreCluster(
  source: { readonly backup: string; readonly keyFile: string }, flags: InitFlags, report: Report,
): Promise<Restored> {
  const found = begin({ ...flags, address: undefined });
  // Read once, because it may be a pipe from a password manager.
  const keyText = readInputText(source.keyFile);
  const { keys } = await readClusterKeys(source.keyFile, keyText);
  const path = await chooseBackup(source.backup);
  const key = await keyFor(path, keys);
  report(`checking ${path}`);
  const manifest = await readBackupFile(path, key);
  if (compareReleases(manifest.release, version) > 0) {
    throw invalid(`${path} is from NovaCron ${manifest.release}; install that release first`);
  }
  const restoring = { ...found, flags, path, key, keyText, report };
  const rebuilt = await rebuild(found, flags, report, {
    command: `init --restore, with the backup of ${new Date(manifest.takenAtMs).toISOString()}`,
    prepare: (scratch) => prepare(restoring, scratch),
    complete: (...args) => complete(restoring, ...args),
  });
  return { ...rebuilt, path, manifest };
}
