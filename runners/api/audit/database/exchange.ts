/** One transaction between a server's copy of the audit log and the database. */
import type { NewRecord } from '../../../../contracts/api/audit.ts';
import { CodedError } from '../../../../contracts/failures.ts';
import { MerkleTree } from '../../../../lib/audit/checkpoint.ts';
import type { Query } from '../../../../lib/database/database.ts';
import { lineOf } from '../audit-log.ts';
import type { AuditLog, Leaf } from '../audit-log.ts';
import {
  createHead, dropBefore, insertLeaves, knownIds, leafCountMax, readHead, readLeaves, rootAt,
} from './tables.ts';
import type { Head } from './tables.ts';

export interface Entry {
  /** Shows whether an attempt with an unknown outcome was committed. */
  readonly id: string;
  readonly atMs: number;
  readonly record: NewRecord;
}

/** What the copy needs after the commit. The entries are in the log only if it is `complete`. */
type Outcome =
  | { readonly kind: 'complete' | 'behind'; readonly leaves: readonly Leaf[] }
  | { readonly kind: 'foreign'; readonly head: Head };

export const isInStep = (copy: AuditLog, head: Head | undefined): boolean =>
  head?.keyPem === copy.keyPem && head.start.size >= copy.first
  && new MerkleTree(head.tree).root() === copy.tree().root();

/** Inserts the copy's records that follow `tree`. Returns whether they lead to the copy's root. */
async function upload(query: Query, copy: AuditLog, tree: MerkleTree): Promise<boolean> {
  await query('SAVEPOINT upload');
  while (tree.size < copy.size) {
    const count = Math.min(leafCountMax, copy.size - tree.size);
    const leaves = await copy.leaves(tree.size, tree.size + count);
    if (leaves.length < count) break;
    await insertLeaves(query, tree, leaves);
  }
  const isSame = tree.root() === copy.tree().root();
  if (!isSame) await query('ROLLBACK TO upload');
  return isSame;
}

/** Gives the database what only the copy has: the whole log, or an end that the database lost. */
async function offer(query: Query, copy: AuditLog, onImport: () => Promise<void>): Promise<Head> {
  const head = await readHead(query);
  // The empty log of a new machine that came first must not displace the cluster's history.
  if (head === undefined || (head.tree.size === 0 && copy.size > 0)) {
    const tree = new MerkleTree(copy.head().start);
    await createHead(query, copy.keyPem, tree.start());
    if (!await upload(query, copy, tree)) {
      throw new CodedError('audit/damaged', 'a segment is missing between two others, so the log '
        + 'cannot be imported: put it back, or archive the older ones too');
    }
    await onImport();
  } else if (head.keyPem === copy.keyPem && head.tree.size < copy.size) {
    await upload(query, copy, new MerkleTree(head.tree));
  } else return head;
  return (await readHead(query))!;
}

/** Leaves the copy as it is. Failure: audit/damaged. */
export async function exchange(
  query: Query, copy: AuditLog, entries: readonly Entry[], onImport: () => Promise<void>,
): Promise<Outcome> {
  const head = await offer(query, copy, onImport);
  const tree = copy.tree();
  if (head.keyPem !== copy.keyPem || await rootAt(query, head, tree.size) !== tree.root()) {
    return { kind: 'foreign', head };
  }
  if (copy.first > head.start.size) await dropBefore(query, head, copy.head().start!);
  const leaves = await readLeaves(query, tree.size);
  for (const { line } of leaves) tree.add(line);
  const isBehind = leaves.length === leafCountMax;
  if (tree.root() !== (isBehind ? leaves.at(-1)?.root : new MerkleTree(head.tree).root())) {
    throw new CodedError('audit/damaged',
      `the database's records from ${copy.size} on are not as they were written`);
  }
  if (isBehind) return { kind: 'behind', leaves };
  if (entries.length === 0) return { kind: 'complete', leaves };
  const known = await knownIds(query, entries.map(({ id }) => id));
  const isFull = copy.isFull && !leaves.some(({ opensSegment }) => opensSegment);
  const added = entries.filter(({ id }) => !known.has(id)).map(({ id, atMs, record }, at) =>
    ({ id, line: lineOf(tree.size + at, atMs, record), opensSegment: isFull && at === 0 }));
  await insertLeaves(query, tree, added);
  return { kind: 'complete', leaves: [...leaves, ...added] };
}
