/** Whether a move whose hand-over was torn begins again, and after what rest: pure. */
import type { FailureCode, FailureReport } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type { InterruptedSwitchovers } from '../../contracts/migration/interrupted-switchover.ts';

/** The VM runs meanwhile, and what was away gets its time, ms: 1 s, 5 s, 25 s. */
export const restMsAfter = ({ count }: Pick<InterruptedSwitchovers, 'count'>): number =>
  1_000 * 5 ** (count - 1);

/** What the decision depends on. */
export interface InterruptedMigration {
  /** Those before this one. */
  readonly torn: InterruptedSwitchovers | undefined;
  /** Copies so far, of all hand-overs. */
  readonly copyCount: number;
  readonly remainingMs: number;
  readonly isCancelled: boolean;
}

/** A target whose VMM ends twice has a reason of its own: each hand-over lets the VM stand. */
const mayPass = (code: FailureCode, count: number): boolean =>
  code === 'migration/torn' || (code === 'migration/target-gone' && count === 1);

/** The torn hand-overs with this one, when another is to follow; null: the move ends here. */
export function withInterruption(
  failure: FailureReport, move: InterruptedMigration,
): InterruptedSwitchovers | null {
  const count = (move.torn?.count ?? 0) + 1;
  const mayFollow = mayPass(failure.code, count) && !move.isCancelled
    && count < limits.handOverCountMax && move.copyCount < limits.migrationAttemptCountMax
    && move.remainingMs > restMsAfter({ count });
  return mayFollow ? { count, why: failure.detail } : null;
}
