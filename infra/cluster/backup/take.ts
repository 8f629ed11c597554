/** `novacron cluster backup`. It works while services are down, and with those of 0.2.0. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { copyFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Backend } from '../../../client/backend.ts';
import { connectedBackend } from '../../../client/connected-backend.ts';
import { readBackup, writeBackup } from '../../../client/ledger/backup.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { backupFileName, parseBackupName } from '../../../contracts/status/cluster-backup.ts';
import type {
  BackupName, BackupNote, StoredBackup,
} from '../../../contracts/status/cluster-backup.ts';
import { replaceFile, secretFileMode } from '../../../lib/atomic-file.ts';
import type { BackupStore } from '../../../lib/cluster-backup/store.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';
import { version as release } from '../../../lib/installation.ts';
import { lineageOf } from '../../../lib/pki/certificates.ts';
import { configPath, isPromotionOpen, requireNoOpenRestore } from '../machine.ts';
import type { Machine } from '../machine.ts';
import { temporalConfig } from '../temporal-config.ts';
import { packBackup, readBackupFile } from './archive.ts';
import type { Manifest } from './archive.ts';
import { clusterKeyId, clusterKeyPath, ensureClusterKey } from './cluster-key.ts';
import { filesBelow, membersOf, originsOf } from './contents.ts';
import {
  copyToDirectory, copyToHosts, copyToRepository, otherHosts, prune, reasonOf, tellHosts,
} from './copies.ts';
import type { Copying } from './copies.ts';
import { awaitDatabaseCopies } from './database-copies.ts';
import { readDefinitions } from './definitions.ts';
import { runLedgerProgram } from './ledger-files.ts';
import { localStore, readBackupSettings } from './settings.ts';
import { withWorkspace } from './workspace.ts';

const temporalMsMax = 300_000;
const attemptCountMax = 3;

export interface BackupRequest {
  /** Retention keeps the last two such backups. */
  readonly isBeforeUpgrade?: boolean;
  /** Places for this one backup, besides those of backup.json. */
  readonly directories?: readonly string[];
  readonly repositories?: readonly string[];
}

export interface TakenBackup extends StoredBackup {
  readonly path: string;
  readonly keyPath: string;
  /** The operator must be told to keep a copy of a new key. */
  readonly isKeyNew: boolean;
  /** What the backup lacks, and where it could not be copied. */
  readonly warnings: readonly string[];
}

interface Run extends Pick<Copying, 'backend' | 'scratch' | 'report' | 'warn' | 'controlHosts'> {
  readonly machine: Machine;
  readonly store: BackupStore;
  readonly warnings: string[];
}

/** Returns the index of its last entry. */
async function saveLedger({ machine, backend, scratch, controlHosts, warn }: Run): Promise<number> {
  const [dir, config] = [join(scratch, 'ledger'), configPath(machine.layout, 'ledger')];
  const taken = await backend.ledger().then((ledger) => ledger.takeBackup()).catch(() => null);
  if (taken !== null) await writeBackup(dir, taken);
  else await runLedgerProgram('backup', '--config', config, '--to', dir);
  if (taken === null && controlHosts.length > 1) {
    warn("the ledger did not reply, and this machine's copy may be older than the others'");
  }
  return (await readBackup(dir)).manifest.index;
}

/** While Temporal is down, those that were read last are used again. */
async function saveDefinitions({ backend, store, scratch, warn }: Run): Promise<void> {
  const path = join(store.directory, 'definitions.json');
  try {
    const client = await backend.temporal();
    const read =
      await client.withDeadline(Date.now() + temporalMsMax, () => readDefinitions(client));
    await replaceFile({ path, data: JSON.stringify(read), mode: secretFileMode });
  } catch (error) {
    const earlier = await stat(path).catch(() => null);
    warn(`Temporal's schedules and endless workflows are ${earlier === null ? 'missing'
      : `those of ${earlier.mtime.toISOString()}`}: ${reasonOf(error)}`);
  }
  if (existsSync(path)) await copyFile(path, join(scratch, 'definitions.json'));
}

/** Writes the file and reads it back. It starts again if the audit log was archived meanwhile. */
async function writeArchive(
  { machine, store, scratch }: Run, name: string, manifest: Omit<Manifest, 'files'>, key: Buffer,
): Promise<void> {
  const auditFiles = (): string =>
    filesBelow(join(manifest.origins['api'] ?? '', 'audit'), '').map((one) => one.name).join();
  for (let attemptCount = 1; ; attemptCount += 1) {
    const before = auditFiles();
    const members =
      [...filesBelow(scratch, 'state'), ...membersOf(machine.layout, manifest.origins)];
    const check = async (path: string): Promise<void> => {
      if (auditFiles() !== before) throw new CodedError('host/files', 'the audit log keeps moving');
      await readBackupFile(path, key);
    };
    try {
      return await store.add(name, packBackup(members, manifest, key), { check });
    } catch (error) {
      if (attemptCount === attemptCountMax) throw error;
    }
  }
}

/** A ledger that has gone back was emptied or restored, and must not displace its past. */
async function continues({ backend }: Run, note: BackupNote, index: number): Promise<boolean> {
  // A disk snapshot takes the note back together with the ledger.
  const view = await backend.keeping().then((ledger) => ledger.reconcile()).catch(() => null);
  return index >= note.ledgerIndex && (view?.restore?.sinceMs ?? 0) < note.newest.takenAtMs;
}

async function newestOffMachineOf(
  run: Run, notes: readonly (BackupNote | null)[], index: number,
): Promise<StoredBackup | null> {
  const found = await Promise.all(notes.map(async (note) =>
    (note?.newestOffMachine && await continues(run, note, index) ? note.newestOffMachine : [])));
  return found.flat().toSorted((a, b) => b.takenAtMs - a.takenAtMs)[0] ?? null;
}

/** Nothing copies a rotated key, and the operator's copy must open every machine's backups. */
async function compareKey(
  { machine: { host, layout }, controlHosts, warn }: Run, other: BackupNote, keyId: string,
): Promise<void> {
  if (other.keyId === keyId || other.host === host.name) return;
  const path = clusterKeyPath(layout);
  if (controlHosts.includes(other.host) && other.newest.takenAtMs > (await stat(path)).ctimeMs) {
    warn(`the last backup of ${other.host} has another key than this one of ${host.name}: put the `
      + `newest ${path} on every control machine`);
  }
}

async function backUp(run: Run, request: BackupRequest): Promise<TakenBackup> {
  const { machine: { layout, host }, store, backend, report, warnings } = run;
  const [settings, origins] = [readBackupSettings(layout), originsOf(layout)];
  const [cluster = ''] = await lineageOf(origins['authority'] ?? '');
  // Each control machine has its own series, so none thins out the backups of another.
  const [last = null, ofAny = null] = [await store.readOwnNote(host.name), await store.readNote()]
    .map((note) => (note?.cluster === cluster ? note : null));
  const { key, isNew: isKeyNew } = await ensureClusterKey(layout, (last ?? ofAny)?.keyId ?? null);
  const takenAtMs = Date.now();
  report('backing up the control plane');
  const [ledgerIndex] = [await saveLedger(run), await saveDefinitions(run)];
  warnings.push(...await awaitDatabaseCopies(layout, takenAtMs));
  const earlier = last !== null && await continues(run, last, ledgerIndex) ? last : null;
  const named: BackupName = {
    takenAtMs, isBeforeUpgrade: request.isBeforeUpgrade ?? false,
    series: parseBackupName(earlier?.newest.name ?? '')?.series ?? randomBytes(4).toString('hex'),
  };
  const [name, keyId] = [backupFileName(named), clusterKeyId(key)];
  if (ofAny !== null) await compareKey(run, ofAny, keyId);
  await writeArchive(
    run, name, { version: 1, release, takenAtMs, cluster, ledgerIndex, origins, warnings }, key);
  const path = store.pathOf(name);
  const { size: bytes } = await stat(path);
  const copying: Copying = { ...run, ...named, path, bytes, keep: settings.keep };
  const hosts = await otherHosts(
    settings.hostCopies > 0 ? copying : { ...copying, warn: () => undefined }, host.name);
  const copies = await copyToHosts(copying, hosts, settings.hostCopies, last);
  for (const dir of new Set([...settings.copyDirectories, ...request.directories ?? []])) {
    const prunes = settings.copyDirectories.includes(dir);
    copies.push(...await copyToDirectory(copying, dir, { prunes }));
  }
  for (const one of new Set([...settings.copyRepositories, ...request.repositories ?? []])) {
    copies.push(...await copyToRepository(copying, one));
  }
  const newest = { name, takenAtMs, bytes, copies };
  const note: BackupNote = {
    version: 1, host: host.name, cluster, keyId, ledgerIndex, newest, warnings,
    newestOffMachine: copies.some((one) => one.isOffMachine)
      ? newest : await newestOffMachineOf(run, [last, ofAny], ledgerIndex),
  };
  await store.writeOwnNote(note);
  await prune(store, name, settings.keep);
  await tellHosts(backend, hosts, note);
  return { ...newest, path, keyPath: clusterKeyPath(layout), isKeyNew, warnings };
}

export const operatorBackend = ({ layout }: Pick<Machine, 'layout'>): Backend => connectedBackend(
  { flag: configPath(layout, 'operator'), environment: {}, workingDirectory: '/' });

/** A backup from that time would restore a Temporal that no worker can reach. */
function requireOpenTemporal(machine: Machine): void {
  if (!isPromotionOpen(machine.layout) || machine.founder?.temporal !== null) return;
  if (temporalConfig(machine).front !== null) return;
  throw new CodedError('input/invalid', '`novacron control promote` has closed Temporal; '
    + 'let it finish, or repeat it if it was interrupted');
}

/** Throws only if no backup was written. A copy that fails is a warning. */
export async function takeBackup(
  machine: Machine, report: (line: string) => void, request: BackupRequest = {},
): Promise<TakenBackup> {
  if (machine.founder === null) {
    throw new CodedError('input/invalid', `run this on a control machine, such as ${
      machine.authority.address}; \`novacron cluster backups\` lists the copies here`);
  }
  const [store, backend] = [localStore(machine.layout), operatorBackend(machine)];
  const warnings: string[] = [];
  const warn = (line: string): void => void warnings.push(line);
  return withWorkspace(store, (scratch) => {
    requireNoOpenRestore(machine.layout);
    requireOpenTemporal(machine);
    const controlHosts =
      readMachineList(machine.layout.etc)?.machines.map(({ name }) => name) ?? [];
    return backUp(
      { machine, store, backend, scratch, report, warn, warnings, controlHosts }, request);
  }).finally(() => backend.close());
}
