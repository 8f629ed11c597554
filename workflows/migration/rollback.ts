/** The end of a migration that the ledger has not committed. Every step is idempotent. */
import { deprecatePatch, patched } from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { MigrationOutcome, Reassignment } from '../../contracts/migration.ts';
import type { VmLocation } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { withInterruption } from '../policy/interrupted-switchover.ts';
import {
  alreadyOnTarget, lossBy, migratedMeanwhile, namingLimit, runsOnAfter, withReboot,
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
): Promise<Reassignment & { readonly isCommitted: boolean }> {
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
  run: MigrationRun, cause: FailureReport, known: Reassignment = {},
): Promise<MigrationOutcome> {
  const undone = await undoOrRetry(run, lossBy(known) ?? cause);
  const { location, ...reassignment } = await readWhereabouts(run, known);
  const { cancelledBy, input } = run;
  const movedTo = location?.host === run.names.source ? null : location;
  const names = withReboot(run.names, run.epochBefore, location);
  const isOvertaken = movedTo !== null && !run.isReserved && !movedTo.inMigration;
  const failure = lossBy(reassignment)
    ?? (isOvertaken && cancelledBy === null ? migratedMeanwhile(names, movedTo.host) : undone);
  const compensationFailures = run.undo.failures;
  const newHost = reassignment.failedOverTo ?? movedTo?.host;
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

/**
 * Where the VM is after the compensations, which wait for unreachable hosts. By then a failover may
 * have reassigned it, another request may have won a race for it, or its QEMU may have died.
 */
async function readWhereabouts(
  run: MigrationRun, known: Reassignment,
): Promise<Reassignment & { readonly location: VmLocation | null }> {
  const asksAgain = lossBy(known) === undefined && run.mayBeReserved
    && patched(patches.asksBehindUndoing);
  const reassignment = asksAgain ? await readReassignment(run) : known;
  if (lossBy(reassignment) !== undefined) return { ...reassignment, location: null };
  const { source, vm } = run.status;
  if (source === null || !patched(patches.readsHostAfterRollback)) return { location: null };
  try {
    return { location: await briefControlSteps.locate({ vm }) };
  } catch (error) {
    const asks = failureOf(error).code === 'vm/unknown' && run.epochBefore !== null
      && patched(patches.asksWhereVmWent);
    return { ...(asks && await readReassignment(run)), location: null };
  }
}

const readReassignment = (run: MigrationRun): Promise<Reassignment> =>
  controlSteps.abortMigration({ ...run.step, reason: 'undone' }).catch(() => ({}));
