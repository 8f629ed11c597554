/**
 * Tells a VM's branches from those of earlier VMs of its name, which lie in the same folder.
 *
 * Each point has a stamp: the creation time of its VM's ledger entry. A recovery site makes an
 * entry of its own, so a VM is all branches that equal stamps, parents and seals connect. Branches
 * of 0.2.0 have no stamp, and count for every VM of the name.
 */
import type { VmEntry } from '../../contracts/ownership.ts';
import type { CaptureDetails } from '../../contracts/recovery/protection.ts';
import { currentBranch, deletedSuccessor } from '../../contracts/recovery/repository.ts';
import type { Branch } from '../../contracts/recovery/repository.ts';
import type { Repository } from './repository.ts';
import { isDamage } from './try-point.ts';

/** Without an entry, the VM is the last one that had the name. */
export type KnownVm =
  Pick<VmEntry, 'createdAtMs' | 'protection' | 'formerProtection'> | null | undefined;

/** The VM's id in that repository, if its entry has one. */
export const idIn = (repository: string, entry: KnownVm): string | undefined =>
  [entry?.protection, entry?.formerProtection].find((one) => one?.repository === repository)?.id;

export interface VmHistory {
  readonly own: readonly Branch[];
  readonly earlier: readonly Branch[];
}

/** A branch's name or a stamp. */
type Key = string | number;

const present = (keys: readonly (Key | undefined)[]): Key[] =>
  keys.flatMap((key) => (key === undefined || key === deletedSuccessor ? [] : [key]));

const keysOf = ({ branch, parent, seal, newest, head }: Branch): Key[] => present([
  branch, parent?.branch, seal?.successor, ...[newest?.details, head.details].map(
    (details) => (details as Partial<CaptureDetails> | null | undefined)?.vmCreatedAtMs),
]);

/** A set's iterator also visits what is added meanwhile. */
function connected(links: readonly (readonly Key[])[], start: readonly Key[]): Set<Key> {
  const keys = new Set(start);
  for (const key of keys) {
    for (const other of links.filter((link) => link.includes(key)).flat()) keys.add(other);
  }
  return keys;
}

/** An expired or deleted branch is not listed, but its seal still names its successor. */
async function linksOf(store: Repository, vm: string, branches: readonly Branch[]) {
  const links = branches.map(keysOf);
  const successors = new Set(branches.flatMap(({ seal }) => seal?.successor ?? []));
  for (const branch of successors) {
    if (branch === deletedSuccessor || branches.some((one) => one.branch === branch)) continue;
    const { seal } = await store.findSeal({ vm, branch });
    links.push(present([branch, seal?.successor]));
    if (seal !== null) successors.add(seal.successor);
  }
  return links;
}

export async function readHistory(
  store: Repository, vm: string, entry: KnownVm,
): Promise<VmHistory> {
  const branches = await store.listBranches(vm);
  const links = await linksOf(store, vm, branches);
  const ownKeys = connected(links, present(entry == null ? [currentBranch(branches)?.branch]
    : [entry.createdAtMs, (entry.protection ?? entry.formerProtection)?.branch]));
  const stamped = connected(links, links.flat().filter((key) => typeof key === 'number'));
  const { own = [], earlier = [] } = Object.groupBy(branches, ({ branch }) =>
    (stamped.has(branch) && !ownKeys.has(branch) ? 'earlier' : 'own'));
  return { own, earlier };
}

/** Like `readHistory`, but a corrupt head must not keep an operator from a snapshot or an id. */
export const readMarks = (store: Repository, vm: string, entry: KnownVm): Promise<VmHistory> =>
  readHistory(store, vm, entry).catch((error: unknown) => {
    if (isDamage(error)) return { own: [], earlier: [] };
    throw error;
  });

/** The field that marks a point or a snapshot of an earlier VM. */
export const earlierMark = ({ earlier }: VmHistory, branch: string): { earlierVm?: true } =>
  (earlier.some((one) => one.branch === branch) ? { earlierVm: true } : {});
