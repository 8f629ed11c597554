/** Copies a backup off the machine: to other hosts, to directories and to repositories. */
import { createReadStream } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { basename } from 'node:path';
import type { Backend } from '../../../client/backend.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { HostCopies, keepsCopies } from '../../../client/host-status/backup-copies.ts';
import { hostsAtOnce } from '../../../client/host-status/direct-reads.ts';
import { isEdge } from '../../../contracts/edge/host.ts';
import { isSilent } from '../../../contracts/limits.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import type {
  BackupCopy, BackupName, BackupNote,
} from '../../../contracts/status/cluster-backup.ts';
import { BackupStore } from '../../../lib/cluster-backup/store.ts';
import { findRepository, repositoryOf } from '../../../lib/repository/registry.ts';
import { addToRepository } from './repository-copies.ts';
import { expiredBackups } from './retention.ts';
import type { BackupSettings } from './settings.ts';

/** NFS, SMB 2, CIFS and CephFS, as statfs(2) names them. */
const networkFileSystems = [0x6969, 0xfe534d42, 0xff534d42, 0x00c36400];

export interface Copying extends BackupName {
  readonly backend: Backend;
  readonly path: string;
  readonly bytes: number;
  readonly keep: BackupSettings['keep'];
  /** The names of the control machines. */
  readonly controlHosts: readonly string[];
  readonly scratch: string;
  readonly report: (line: string) => void;
  readonly warn: (line: string) => void;
}

export function reasonOf(error: unknown): string {
  const { detail, message } = failureOfError(error);
  return detail || message;
}

const isRemote = async (dir: string): Promise<boolean> =>
  networkFileSystems.includes((await statfs(dir)).type);

/** Deletes what a place no longer needs, now that it has `current`. */
export async function prune(
  place: Pick<BackupStore, 'describe' | 'remove'>, current: string, keep: BackupSettings['keep'],
): Promise<void> {
  const names = (await place.describe()).backups.map(({ name }) => name);
  for (const name of expiredBackups(names, current, keep)) await place.remove(name);
}

function attempt(
  { report, warn }: Copying, place: string, copy: () => Promise<BackupCopy>,
): Promise<BackupCopy[]> {
  report(`copying it to ${place}`);
  return copy().then((made) => [made], (error: unknown) => {
    warn(`not copied to ${place}: ${reasonOf(error)}`);
    return [];
  });
}

/** The directory is never created, because it may be a mount that is missing. */
export const copyToDirectory = (
  copying: Copying, dir: string, { prunes }: { readonly prunes: boolean },
): Promise<BackupCopy[]> => attempt(copying, dir, async () => {
  const [{ path, bytes, keep }, store] = [copying, new BackupStore(dir)];
  const isOffMachine = await isRemote(dir);
  await store.add(basename(path), createReadStream(path), { bytes });
  if (prunes) await prune(store, basename(path), keep);
  return { kind: 'directory', name: dir, location: store.pathOf(basename(path)), isOffMachine };
});

export const copyToRepository = (copying: Copying, name: string): Promise<BackupCopy[]> =>
  attempt(copying, `the repository ${name}`, async () => {
    const { backend, path, scratch } = copying;
    const entry = await findRepository(await backend.ledger(), name);
    const { payloadKeysPath } = await backend.config();
    await addToRepository(repositoryOf(entry, payloadKeysPath), path, copying, scratch);
    const isOffMachine = !entry.url.startsWith('file://') || await isRemote(entry.url.slice(7));
    return { kind: 'repository', name, location: entry.url, isOffMachine };
  });

/** The other hosts that can keep copies. Warns if there are hosts, but none can. */
export async function otherHosts({ backend, warn }: Copying, self: string): Promise<HostFacts[]> {
  const hosts = await backend.ledger().then((ledger) => ledger.listHosts()).catch(() => null);
  const others = hosts?.filter(({ facts }) => facts.name !== self && !isEdge(facts));
  const able = others?.filter((host) => keepsCopies(host.facts) && !isSilent(host)) ?? [];
  if (others === undefined) warn('not copied to other hosts: the ledger does not list them');
  else if (others.length > 0 && able.length === 0) {
    warn('not copied to other hosts: they are silent, or their release keeps no copies');
  }
  return able.map(({ facts }) => facts);
}

/**
 * Control machines come last, because a backup is for their loss. Hosts that have earlier backups
 * come first, so that a history stays in one place.
 */
export async function copyToHosts(
  copying: Copying, hosts: readonly HostFacts[], count: number, earlier: BackupNote | null,
): Promise<BackupCopy[]> {
  const { backend, path, bytes, keep } = copying;
  const isHolder = (host: HostFacts): number => Number(earlier?.newestOffMachine?.copies
    .some(({ kind, name }) => kind === 'host' && name === host.name) ?? false);
  const copies: BackupCopy[] = [];
  const isControl = (host: HostFacts): number => Number(copying.controlHosts.includes(host.name));
  const ordered = hosts.toSorted((a, b) =>
    isControl(a) - isControl(b) || isHolder(b) - isHolder(a) || a.name.localeCompare(b.name));
  // A few more than needed, because a firewall would make each of a hundred hosts time out.
  for (const host of ordered.slice(0, 2 * count + 2)) {
    if (copies.length >= count) break;
    copies.push(...await attempt(copying, host.name, async () => {
      const place = new HostCopies(await backend.config(), host);
      const { directory } = await place.describe();
      await place.add(path, bytes);
      await prune(place, basename(path), keep);
      const location = `${host.migrationAddress}:${directory}/${basename(path)}`;
      return { kind: 'host', name: host.name, location, isOffMachine: true };
    }));
  }
  return copies;
}

/** A host that misses the note only knows an older backup, so failures are not reported. */
export async function tellHosts(
  backend: Backend, hosts: readonly HostFacts[], note: BackupNote,
): Promise<void> {
  const config = await backend.config();
  for (let first = 0; first < hosts.length; first += hostsAtOnce) {
    await Promise.allSettled(hosts.slice(first, first + hostsAtOnce)
      .map((host) => new HostCopies(config, host, 5_000).writeNote(note)));
  }
}
