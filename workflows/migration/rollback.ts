/** The end of a migration that the ledger has not committed. Every step is idempotent. */
import { deprecatePatch, patched } from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import type { VmLocation } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { withInterruption } from '../policy/interrupted-switchover.ts';
import {
  alreadyOnTarget, lostWithHost, migratedMeanwhile, namingLimit, runsOnAfter, withReboot,
} from '../policy/outcome.ts';
import { briefControlSteps, controlSteps, decidingSteps } from '../step-options.ts';
import type { MigrationRun } from './migration-run.ts';
import { continueInNewRun } from './resume.ts';
import { undoPrepareOnFailure } from './undo.ts';

/**
 * Asks the ledger to abort, and returns whether the Commit came first. If the request fails,
 * the migration counts as not committed: each host asks the ledger itself before it acts.
 */
export async function abortInLedger(
  run: MigrationRun, failure: FailureReport,
): Promise<{ readonly isCommitted: boolean; readonly failedOverTo?: HostName }> {
  run.forgetCopy();
  if (!run.mayBeReserved) return { isCommitted: false };
  run.enter('compensating', 'the ledger');
  try {
    const reason = `${failure.code}: ${failure.detail}`.slice(0, 200);
    const { end, ...failover } = await decidingSteps.abortMigration({ ...run.step, reason });
    return { isCommitted: end === 'committed', ...failover };
  } catch (error) {
    run.undo.note('abortMigration', error);
    return { isCommitted: false };
  }
}

/** Runs the compensations and returns the outcome, which names the VM's current host. */
export async function rollBack(
  run: MigrationRun, cause: FailureReport, failedOverTo?: HostName,
): Promise<MigrationOutcome> {
  const undone = await undoOrRetry(
    run, failedOverTo === undefined ? cause : lostWithHost(failedOverTo));
  const givenTo = failedOverTo ?? await readFailover(run);
  const location = givenTo === null ? await readLocation(run) : null;
  const { cancelledBy, input } = run;
  const movedTo = location?.host === run.names.source ? null : location;
  const names = withReboot(run.names, run.epochBefore, location);
  const isOvertaken = movedTo !== null && !run.isReserved && !movedTo.inMigration;
  const failure = givenTo !== null ? lostWithHost(givenTo)
    : isOvertaken && cancelledBy === null ? migratedMeanwhile(names, movedTo.host) : undone;
  const compensationFailures = run.undo.failures;
  const newHost = givenTo ?? movedTo?.host;
  if (failure.code === 'migration/same-host' && input.sameHost === 'succeed') {
    return alreadyOnTarget(names, (movedTo ?? run.step).epoch);
  }
  const isTakenBack = failure.code === 'migration/taken-back' || failure.code === 'migration/torn';
  if (failure.code === 'migration/cancelled' || (isTakenBack && cancelledBy !== null)) {
    return {
      ...names, kind: 'cancelled', by: cancelledBy ?? failure.detail, compensationFailures,
      ...(newHost === undefined ? {} : { runsOn: newHost }),
    };
  }
  const isOverdue = run.remainingMs === 0 && failure.code === 'host/unreachable';
  return {
    ...names, kind: 'failed', compensationFailures,
    failure: isOverdue ? failureReport('migration/deadline', failure.detail)
      : namingLimit(failure, run.status.policy.bandwidthBytesPerSecond),
    runsOn: newHost ?? runsOnAfter(failure, names.source),
  };
}

/**
 * Runs the compensations. After an interrupted switchover it then continues as new for another
 * attempt; otherwise it returns the failure that ends the migration.
 */
async function undoOrRetry(run: MigrationRun, failure: FailureReport): Promise<FailureReport> {
  const { copyCount, remainingMs, cancelledBy, status } = run;
  const torn = withInterruption(failure, {
    torn: status.torn, copyCount, remainingMs, isCancelled: cancelledBy !== null });
  run.willRetry = status.source !== null && torn !== null;
  if (run.willRetry) {
    deprecatePatch(patches.handsOverAgain);
    if (failure.code !== 'migration/torn') deprecatePatch(patches.replacesTarget);
  }
  if (run.mayBeReserved) {
    run.waitFor(`the hosts${run.willRetry ? `, to retry the switchover: ${failure.detail}` : ''}`);
  }
  const failed = await run.undo.run();
  if (torn === null || !run.willRetry || failed.length > 0) return failure;
  await run.idle();
  const cancellation = await continueInNewRun(run, torn).catch(failureOf);
  // The target must now delete what it kept for the next attempt.
  run.willRetry = false;
  undoPrepareOnFailure(run);
  await run.undo.run();
  return cancellation;
}

/** Compensations wait for unreachable hosts; a failover may have reassigned the VM by then. */
async function readFailover(run: MigrationRun): Promise<HostName | null> {
  if (!run.mayBeReserved || !patched(patches.asksBehindUndoing)) return null;
  return controlSteps.abortMigration({ ...run.step, reason: 'undone' })
    .then(({ failedOverTo }) => failedOverTo ?? null, () => null);
}

/** Another request may have won a race for the VM, or its QEMU may have died. */
async function readLocation({ status }: MigrationRun): Promise<VmLocation | null> {
  if (status.source === null || !patched(patches.readsHostAfterRollback)) return null;
  return briefControlSteps.locate({ vm: status.vm }).catch(() => null);
}
