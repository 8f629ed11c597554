/** Proposals in the ledger. Every step is a compare-and-set, so all servers agree on each. */
import type { Backend } from '../../../client/backend.ts';
import { changeRecord } from '../../../client/incidents/records.ts';
import { readRecord, readRecords, writeRecords } from '../../../client/ledger/records.ts';
import { proposalLimits, type Proposal } from '../../../contracts/api/proposals.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';

const of = 'proposal';
const attemptCountMax = 20;

interface Store {
  readonly backend: Backend;
  readonly now: () => number;
}

const asOf = (proposal: Proposal, nowMs: number): Proposal =>
  (proposal.state === 'pending' && nowMs >= proposal.expiresAtMs
    ? { ...proposal, state: 'expired' } : proposal);

const unknown = (id: string): CodedError => new CodedError('api/unknown', `no proposal ${id}`);

/** Failure: api/unknown. */
export async function readProposal({ backend, now }: Store, id: string): Promise<Proposal> {
  const record = await readRecord<Proposal>(await backend.ledger(), of, id);
  if (record === undefined) throw unknown(id);
  return asOf(record.value, now());
}

async function readAll({ backend, now }: Store) {
  const { revision, records } = await readRecords<Proposal>(await backend.ledger(), { of });
  return { revision, all: records.map(({ value, version }) => ({ ...asOf(value, now()), version }))
    .toSorted((a, b) => b.proposedAtMs - a.proposedAtMs) };
}

/** Newest first. */
export const readProposals = async (store: Store): Promise<Proposal[]> =>
  (await readAll(store)).all;

/** `change` may throw, and runs again if another server was first. Returns what it made. */
export async function changeProposal(
  { backend, now }: Store, id: string, change: (proposal: Proposal) => Proposal,
): Promise<Proposal> {
  let made: Proposal | undefined;
  await changeRecord<Proposal>(await backend.ledger(), { of, name: id }, (stored) => {
    if (stored === undefined) throw unknown(id);
    return made = change(asOf(stored, now()));
  });
  return made!;
}

/** Leaves them to cluster-wide roles, because a later project of that name has other members. */
export async function detachProposals(store: Store, deletedProject: string): Promise<void> {
  for (const { id, project } of await readProposals(store)) {
    if (project !== deletedProject) continue;
    await changeRecord<Proposal>(await store.backend.ledger(), { of, name: id },
      (stored) => (stored === undefined ? null : { ...stored, project: undefined }));
  }
}

type Wish = Pick<Proposal, 'proposedBy' | 'operation' | 'input' | 'basis'>;

const keyOf = ({ operation, input, basis }: Wish): string =>
  canonicalJson([operation, input, basis]);

/**
 * Stores what `make` returns, unless the same is pending: a client repeats a call whose answer is
 * lost. `make` is called at most once. Failure: proposal/too-many.
 */
export async function addProposal(
  store: Store, wish: Wish, make: () => Promise<Proposal>,
): Promise<Proposal> {
  const { pendingCountMax, keptCountMax } = proposalLimits;
  let made: Proposal | undefined;
  for (let attempt = 0; attempt < attemptCountMax; attempt += 1) {
    const { revision: ifRevision, all } = await readAll(store);
    const own =
      all.filter(({ state, proposedBy }) => state === 'pending' && proposedBy === wish.proposedBy);
    const same = own.find((one) => keyOf(one) === keyOf(wish));
    if (same !== undefined) return same;
    if (own.length >= pendingCountMax) {
      throw new CodedError('proposal/too-many', `${wish.proposedBy} has ${own.length}`);
    }
    const oldest = all.findLast(({ state, expiresAtMs }) =>
      state === 'rejected' || expiresAtMs <= store.now());
    const isFull = all.length >= keptCountMax;
    if (isFull && oldest === undefined) {
      throw new CodedError('proposal/too-many', `the cluster has ${all.length} recent ones`);
    }
    made ??= await make();
    const written = await writeRecords(await store.backend.ledger(), [
      { of, name: made.id, value: made, ifVersion: 0, ifRevision },
      ...isFull ? [{ of, name: oldest!.id, value: null, ifVersion: oldest!.version } as const] : [],
    ]);
    if (written.length > 0) return made;
  }
  throw new CodedError('api/rate', 'other proposals are being made');
}
