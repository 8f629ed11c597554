/** `novacron init --restore`: makes this machine the first machine of the cluster in a backup. */
import { chmodSync, existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { ApiCaller } from '../../../client/api/api-caller.ts';
import type { Caller } from '../../../client/host-status/backup-copies.ts';
import type { ApiToken } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, identityUri } from '../../../contracts/identity.ts';
import { ledgerField } from '../../../contracts/input/fields.ts';
import type { RestoreView } from '../../../contracts/ledger/restore.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { parseBackupName } from '../../../contracts/status/cluster-backup.ts';
import { BackupStore } from '../../../lib/cluster-backup/store.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { endpointIdentity } from '../../../lib/pki/authority-endpoint.ts';
import {
  issueCertificate, issuedPath, listCertificates, openAuthority,
} from '../../../lib/pki/certificates.ts';
import { addGap } from '../../../lib/pki/record-gaps.ts';
import { mergeRevocations, revokeCertificates } from '../../../lib/pki/revocation.ts';
import { compareReleases } from '../../../lib/releases.ts';
import { readBackupFile } from '../backup/archive.ts';
import type { Manifest } from '../backup/archive.ts';
import { clusterKeyPath, readClusterKey, writeClusterKey } from '../backup/cluster-key.ts';
import { restoreDefinitions } from '../backup/definitions.ts';
import { runLedgerProgram } from '../backup/ledger-files.ts';
import { operatorBackend } from '../backup/take.ts';
import { credentialsDir, identityOf, rolesOf } from '../config-files.ts';
import { layoutOf, machineRecord } from '../machine.ts';
import type { Layout, Machine } from '../machine.ts';
import { begin, checkControlPlane } from '../setup.ts';
import type { InitFlags } from '../setup.ts';
import { developmentServerFor } from '../temporal-setup.ts';
import { checkWebFlags } from '../web-access.ts';
import { movedDirectories, placeConfiguration, savedConfigPath } from './configuration.ts';
import type { Unpacked } from './configuration.ts';
import {
  learnFromHosts, ownRevocations, requireLedgerGone, requireOwnLedgerGone,
} from './old-cluster.ts';
import { hostChoices, ownVms, placeState, prepareLedger, rebuild } from './rebuild.ts';
import type { Findings, Prepared, Rebuilt, Report } from './rebuild.ts';
import { relocated } from './relocation.ts';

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
  readonly report: Report;
}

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

async function unpack({ path, key }: Restoring, dir: string): Promise<Unpacked> {
  const manifest = await readBackupFile(path, key, dir);
  const etc = manifest.origins['etc'] ?? '';
  const layout = layoutOf(etc === layoutOf(null).etc ? null : dirname(etc));
  const record = readConfigFile({ path: savedConfigPath(dir, 'machine'), schema: machineRecord });
  return { dir, manifest, lost: { ...record, layout } };
}

/** A short-lived operator's certificate that the authority keeps no record of. */
async function temporaryCaller(dir: string, outDir: string): Promise<Caller> {
  const issued = await issueCertificate({
    dir, outDir, identity: { role: 'operator', name: 'restore' }, addresses: [],
    nowMs: Date.now(), validMs: 600_000,
  });
  rmSync(issuedPath(dir, issued));
  return { tls: issued, revokedPath: join(dir, 'revoked.json') };
}

/** Whether this machine has a host's credentials, and they are not from the backup's authority. */
async function isForeignHost(layout: Layout, { cluster }: Manifest): Promise<boolean> {
  const dir = credentialsDir(layout, 'host');
  if (!existsSync(join(dir, 'ca.pem'))) return false;
  if ((await openAuthority(dir)).fingerprint === cluster) return false;
  const vms = ownVms(layout);
  if (vms.length === 0) return true;
  throw invalid(`this machine belongs to another cluster and has its VMs (${
    vms.slice(0, 10).join(', ')}); restore on another machine`);
}

const withMembers =
  z.object({ group: z.object({ members: z.array(z.object({ name: z.string() })) }).nullish() });

/** If the lost machine comes back, no host may take its ledger's word, or take it for a host. */
async function revokeLostMachine(
  dir: string, { dir: scratch, lost: { founder, host: { name } } }: Omit<Unpacked, 'manifest'>,
): Promise<void> {
  // The other members of its ledger could form a majority beside the restored one.
  const { group } =
    readConfigFile({ path: savedConfigPath(scratch, 'ledger'), schema: withMembers });
  const members = group?.members.map((one) => ({ role: 'ledger', name: one.name } as const));
  const issued =
    new Set((await listCertificates(dir)).map(({ identity }) => identityUri(identity)));
  const held = [endpointIdentity, ...rolesOf(founder).map((role) => identityOf({ role, name }))];
  for (const one of [...held, ...members ?? []].filter((own) => issued.delete(identityUri(own)))) {
    await revokeCertificates({
      dir, of: { identity: `${one.role}/${one.name}` }, nowMs: Date.now(),
      reason: 'its machine was replaced by a restore',
    });
  }
}

/** Brings the unpacked authority up to date, and restores the ledger beside it. */
async function catchUp(
  { layout, known, report }: Restoring, { dir: scratch, manifest, lost }: Unpacked,
  machine: Machine, caller: Caller,
): Promise<Findings> {
  const dir = join(scratch, 'authority');
  const config =
    await prepareLedger(layout, scratch, '--from', join(scratch, 'state/ledger'), '--rolled-back');
  const state = await runLedgerProgram('dump', '--config', config) as
    { hosts: readonly { facts: HostFacts; removedAtMs?: number }[] };
  const hosts = state.hosts.filter(({ removedAtMs }) => removedAtMs === undefined)
    .map(({ facts }) => facts)
    .filter(({ name }) => name !== lost.host.name && name !== machine.host.name);
  await addGap(dir, { fromMs: manifest.takenAtMs, untilMs: Date.now() });
  if (hosts.length > 0) report('asking the hosts for revocations since the backup');
  const heardHosts = await learnFromHosts(dir, caller, hosts);
  for (const packed of ownRevocations(layout)) {
    // Another cluster's list is refused.
    await mergeRevocations({ dir, packed, nowMs: Date.now() }).catch(() => undefined);
  }
  const hasMoved = machine.host.address !== lost.host.address;
  const hasOwnKey = known?.host.name === lost.host.name
    && (await openAuthority(credentialsDir(layout, 'host')).catch(() => null))?.fingerprint
      === manifest.cluster;
  // A newer list would replace those of the hosts, unless they have given theirs or will rejoin.
  if (!hasOwnKey && (hasMoved || heardHosts.length > 0 || hosts.length === 0)) {
    await revokeLostMachine(dir, { dir: scratch, lost });
  } else if (!hasOwnKey) {
    report('no host gave its revocation list, so the certificates of the lost machine stay valid; '
      + 'find them with `novacron cert list`, and revoke them by their serials');
  }
  return {
    lostHost: lost.host.name === machine.host.name ? null : lost.host.name,
    hosts: hosts.map(({ name }) => name).toSorted(), heardHosts: heardHosts.toSorted(), hasMoved,
  };
}

async function prepare(restoring: Restoring, scratch: string): Promise<Prepared> {
  const { layout, known, flags, key, report } = restoring;
  const unpacked = await unpack(restoring, scratch);
  const { manifest, lost } = unpacked;
  checkWebFlags(flags, lost.founder?.api ?? false);
  const isForeign = await isForeignHost(layout, manifest);
  const authority = join(scratch, 'authority');
  mkdirSync(join(authority, 'tokens'), { recursive: true });
  chmodSync(join(authority, 'tokens'), 0o700);
  const caller = await temporaryCaller(authority, scratch);
  const { ledger } = readConfigFile(
    { path: savedConfigPath(scratch, 'operator'), schema: z.object({ ledger: ledgerField }) });
  await Promise.all([requireLedgerGone(caller, ledger), requireOwnLedgerGone(layout)]);
  const host = await hostChoices(layout, known, flags, report);
  const relocation = { from: lost.host, to: host, paths: movedDirectories(manifest, layout) };
  const { founder, cluster, authority: endpoint } = lost;
  const machine: Machine = {
    version: 1, layout, host, ...relocated(relocation, { founder, cluster, authority: endpoint }) };
  await checkControlPlane(machine, authority, report);
  return {
    machine, isForeignHost: isForeign,
    findings: await catchUp(restoring, unpacked, machine, caller),
    place: async (aside) => {
      const old =
        await Promise.resolve(clusterKeyPath(layout)).then(readClusterKey).catch(() => null);
      if (old?.equals(key) !== true) await aside.move('etc', [clusterKeyPath(layout)]);
      await writeClusterKey(layout, key);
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
  restoring: Restoring, machine: Machine, { lostHost }: Findings, scratch: string,
): Promise<Pick<Restored, 'tokens' | 'reconciliation'>> {
  const path = join(scratch, 'state/definitions.json');
  // A repeat that skipped the preparation has not unpacked it.
  if (!existsSync(join(scratch, 'state'))) await unpack(restoring, scratch);
  const backend = operatorBackend(machine);
  try {
    if (existsSync(path)) await restoreDefinitions(await backend.temporal(), path);
    const [config, ledger] = [await backend.config(), await backend.keeping()];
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
  const [key, path] = [readClusterKey(source.keyFile), await chooseBackup(source.backup)];
  report(`checking ${path}`);
  const manifest = await readBackupFile(path, key);
  if (compareReleases(manifest.release, version) > 0) {
    throw invalid(`${path} is from NovaCron ${manifest.release}; install that release first`);
  }
  const restoring = { ...found, flags, path, key, report };
  const rebuilt = await rebuild(found, flags, report, {
    command: `init --restore, with the backup of ${new Date(manifest.takenAtMs).toISOString()}`,
    prepare: (scratch) => prepare(restoring, scratch),
    complete: (...args) => complete(restoring, ...args),
  });
  return { ...rebuilt, path, manifest };
}
