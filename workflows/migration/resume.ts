/**
 * Resuming a migration: after a lost session, after continue-as-new, and when a terminated or reset
 * request runs again. A repeated copy sends only what the target does not hold.
 */
import { condition, continueAsNew, deprecatePatch, patched, sleep } from '@temporalio/workflow';
import type { FailureReport } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type { MigrateVmInput } from '../../contracts/migration.ts';
import type { InterruptedSwitchovers } from '../../contracts/migration/interrupted-switchover.ts';
import { codedFailure, failureOf, ReportedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { restMsAfter } from '../policy/interrupted-switchover.ts';
import { retryDelayMs } from '../policy/intervals.ts';
import { mayRetryWithinLimit } from './event-limit.ts';
import type { MigrationRun } from './migration-run.ts';
import { undoCopyOnFailure, undoPrepareOnFailure } from './undo.ts';

/** Copies within one run; further ones follow in the next run, after a delay. */
const copiesPerRun = 3;

/** Acts on what the ledger knows about this request from an earlier run, if there was one. */
export async function resumeEarlierRun(run: MigrationRun): Promise<void> {
  const { ledgerState: state, input: { carried } } = run;
  if (state === 'committed') return;
  // `abortInLedger` finds out whether the target has started.
  if (state === 'unsettled') throw codedFailure('migration/not-here', 'restarted midway');
  const hasEnded = state === 'aborted' || state === 'reverted';
  if (hasEnded && carried === undefined) {
    throw codedFailure('ownership/refused', `this request has ended before: ${state}`);
  }
  if (carried === undefined) return;
  if (hasEnded) deprecatePatch(patches.handsOverAgain);
  run.mayBeReserved = true;
  run.isReserved = state === 'preparing';
  undoPrepareOnFailure(run);
  undoCopyOnFailure(run);
  if (hasEnded) throw codedFailure('migration/torn', `its hosts ended it: ${state}`);
  if (run.isCopyRunning) return;
  if (state === 'none' && carried.torn !== undefined) return rest(run, restMsAfter(carried.torn));
  const delayMs = retryDelayMs(run.copyCount);
  if (delayMs > 0) await run.interruptible(() => sleep(delayMs));
}

/** Lets the VM run before the next switchover attempt, and for as long as it is paused. */
function rest(run: MigrationRun, restMs: number): Promise<void> {
  run.waitFor('the next switchover');
  return run.interruptible(async () => {
    await sleep(restMs);
    if (!run.isPaused) return;
    run.waitFor('`resume`');
    if (!await condition(() => !run.isPaused || run.needsNewRun, run.remainingMs)) {
      throw codedFailure('migration/deadline', 'it was paused between two switchover attempts');
    }
    if (run.isPaused) await continueInNewRun(run);
  });
}

/** Runs `attempt` again whenever a restarted or unreachable runner loses its session. */
export async function retryLostSessions(
  run: MigrationRun, attempt: () => Promise<void>,
): Promise<void> {
  let lost: FailureReport | null = null;
  for (let count = 1; ; count += 1) {
    const failure = await attempt().then(() => null, failureOf);
    if (failure === null) return;
    run.forgetCopy();
    const isCancelled = run.cancelledBy !== null;
    // No user cancelled it, so its hosts ended it while the session was lost.
    if (lost !== null && failure.code === 'migration/cancelled' && !isCancelled) {
      throw codedFailure('migration/torn', lost.detail);
    }
    if (failure.code !== 'runner/session-lost' || isCancelled || run.remainingMs === 0) {
      throw new ReportedFailure(failure);
    }
    lost = failure;
    if (count < copiesPerRun && (!run.hasEventLimit || mayRetryWithinLimit())) continue;
    if (run.copyCount >= limits.migrationAttemptCountMax || !patched(patches.carriesOn)) {
      throw new ReportedFailure(failure);
    }
    await run.idle();
    await continueInNewRun(run);
  }
}

/** Continues as new with the run's state. Throws `migration/cancelled` if a cancel came first. */
export async function continueInNewRun(
  run: MigrationRun, torn: InterruptedSwitchovers | undefined = run.status.torn,
): Promise<never> {
  // The SDK may resolve a condition before it delivers a command of the same workflow task.
  if (run.hasCommand && patched(patches.keepsLateCancel)) await condition(() => !run.hasCommand);
  if (run.cancelledBy !== null) throw codedFailure('migration/cancelled', run.cancelledBy);
  return continueAsNew({
    ...run.input, policy: { ...run.status.policy, deadlineMs: run.remainingMs },
    carried: { ...run.carried, torn },
  } satisfies MigrateVmInput);
}
