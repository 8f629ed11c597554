/** Decides whether and when an interrupted switchover is retried. Pure. */
import type { FailureCode, FailureReport } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type { InterruptedSwitchovers } from '../../contracts/migration/interrupted-switchover.ts';

/** Delay before the retry, for the runner or network to recover, ms: 1 s, 5 s, 25 s. */
export const restMsAfter = ({ count }: Pick<InterruptedSwitchovers, 'count'>): number =>
  1_000 * 5 ** (count - 1);

/** What the decision depends on. */
export interface InterruptedMigration {
  /** Earlier interruptions. */
  readonly torn: InterruptedSwitchovers | undefined;
  /** Copies so far, over all switchover attempts. */
  readonly copyCount: number;
  readonly remainingMs: number;
  readonly isCancelled: boolean;
}

/** A target VMM that exits twice has a lasting fault, and each attempt pauses the VM. */
const mayPass = (code: FailureCode, count: number): boolean =>
  code === 'migration/torn' || (code === 'migration/target-gone' && count === 1);

/** The interruptions including this one if a retry follows; null if the migration ends. */
export function withInterruption(
  failure: FailureReport, move: InterruptedMigration,
): InterruptedSwitchovers | null {
  const count = (move.torn?.count ?? 0) + 1;
  const mayFollow = mayPass(failure.code, count) && !move.isCancelled
    && count < limits.handOverCountMax && move.copyCount < limits.migrationAttemptCountMax
    && move.remainingMs > restMsAfter({ count });
  return mayFollow ? { count, why: failure.detail } : null;
}
