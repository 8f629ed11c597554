/**
 * Ledger reads and proposals for a host that must know the ledger's decision. They retry without
 * limit, because silence proves nothing.
 */
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName, MigrationId, VmName } from '../../../contracts/identity.ts';
import type { LedgerEvent, Verdict, VmEntry } from '../../../contracts/ownership.ts';
import type { MigrationNote, MigrationWorld, SourceOptions } from './ports.ts';

/** Pause between two tries while the ledger is silent, ms. */
const retryEveryMs = 100;

/** The same while it has no room, which an operator has to make. */
export const fullLedgerRetryMs = 250;

/** The ledger, and a way to wait between retries. */
type LedgerAccess = Pick<MigrationWorld, 'ledger' | 'sleep'>;

const isSilence = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'ownership/unreachable';

/** The ledger's disk is full: nothing that was proposed has happened, or will. */
export const isLedgerFull = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'disk/full';

/** Linearizable read that waits out a silent ledger. */
export async function readEntry(
  world: LedgerAccess, vm: VmName, signal?: AbortSignal,
): Promise<VmEntry | null> {
  for (;;) {
    signal?.throwIfAborted();
    try {
      return await world.ledger.readVm(vm);
    } catch (error) {
      if (!isSilence(error)) throw error;
      await world.sleep(retryEveryMs);
    }
  }
}

/** Failure: ownership/refused. */
export function requireOwner({ vm, owner }: VmEntry, host: HostName): void {
  if (owner !== host) {
    throw new CodedError('ownership/refused', `${vm} belongs to ${owner ?? 'nobody'}`);
  }
}

/**
 * For a source that still owns the VM. The migration was ended by a host that was left alone with
 * it, or by a cancel, which its workflow knows of. Failure: migration/torn.
 */
export function requirePreparing(entry: VmEntry, migration: MigrationId): void {
  if (entry.phase !== 'preparing' || entry.migration !== migration) {
    throw new CodedError('migration/torn', `${migration} is over: ${entry.cause}`);
  }
}

/**
 * Proposes until the ledger replies; repeating an accepted event has no effect. Returns the last
 * verdict: accepted if all events were, else the refusal. Failure: disk/full.
 */
export async function proposeUntilAnswered(
  world: LedgerAccess, events: readonly LedgerEvent[],
): Promise<Verdict> {
  for (;;) {
    try {
      const verdicts = await world.ledger.propose(events);
      const last = verdicts.at(-1);
      if (last === undefined) throw new CodedError('internal', 'the ledger answered no verdict');
      return last;
    } catch (error) {
      if (!isSilence(error)) throw error;
      await world.sleep(retryEveryMs);
    }
  }
}

/**
 * Like `proposeUntilAnswered`, but also waits out a full ledger: for decisions that only this host
 * can propose.
 */
export async function proposeUntilDecided(
  world: LedgerAccess, events: readonly LedgerEvent[],
): Promise<Verdict> {
  for (;;) {
    try {
      return await proposeUntilAnswered(world, events);
    } catch (error) {
      if (!isLedgerFull(error)) throw error;
      await world.sleep(fullLedgerRetryMs);
    }
  }
}

/** Proves that a VM from another site has arrived; resolves once its ownership is decided. */
export async function proposeArrival(
  world: LedgerAccess, event: Extract<LedgerEvent, { readonly kind: 'ready' }>,
): Promise<Verdict> {
  const verdict = await proposeUntilDecided(world, [event]);
  if (!verdict.accepted) return verdict;
  const over = new AbortController();
  try {
    for await (const entry of world.ledger.watchVm(event.vm, over.signal)) {
      if (entry?.phase !== 'preparing') return { ...verdict, entry };
    }
  } finally {
    over.abort();
  }
  throw new CodedError('ownership/unreachable', 'this runner is ending');
}

/** Takes back a recorded start whose VMM is dead and ran no instruction. Failure: disk/full. */
export async function declineStart(
  world: Pick<MigrationWorld, 'ledger' | 'sleep' | 'signDeclined'>,
  start: Parameters<MigrationWorld['signDeclined']>[0],
): Promise<void> {
  await proposeUntilDecided(
    world, [{ kind: 'declined', ...start, signature: world.signDeclined(start) }]);
}

/**
 * The source's durable record, with the data that its next runner needs to serve the frozen image.
 */
export const sourceNote = (
  { migration, epoch, target, lanes }: SourceOptions, stage: MigrationNote['stage'],
): MigrationNote => ({ version: 1, migration, side: 'source', epoch, peer: target, stage, lanes });
