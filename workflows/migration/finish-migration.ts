/**
 * Finishes an orphaned migration: one that is open in the ledger but has no running workflow, for
 * example after a termination. Aborts it if the ledger still can, otherwise completes it.
 * Idempotent, and safe to run twice at once.
 */
import { CancellationScope, setWorkflowOptions } from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { StepInput } from '../../contracts/migration.ts';
import type { OpenMigration } from '../../contracts/migration/vm-location.ts';
import { Compensations } from '../compensation.ts';
import { settleTransfer, verifyTransfer } from './completion.ts';
import { decidingSteps, hostSteps, targetQueueHost } from '../step-options.ts';

/** How the migration ended. Failures are of unreachable hosts, whose runners clean up later. */
export interface FinishedMigration {
  readonly end: 'committed' | 'aborted' | 'reverted' | 'none';
  readonly failures: readonly FailureReport[];
}

/** Aborts or completes it. Throws if the target of a committed migration cannot be verified. */
export async function endOpenMigration(
  open: OpenMigration,
  reason: string,
): Promise<FinishedMigration> {
  const { migration, vm, source, target, far } = open;
  const epoch = open.started ? open.epoch - 1 : open.epoch;
  const step: StepInput = {
    version: 1, migration, vm, source, target, epoch, ...(far === undefined ? {} : { far }) };
  const { end } = await decidingSteps.abortMigration({ ...step, reason });
  const tidy = new Compensations();
  if (end === 'committed') {
    const { exactness, since } = await settleTransfer(step, await verifyTransfer(step));
    if (since?.code === 'migration/taken-back') return { end: 'none', failures: [since] };
    if (exactness?.kind === 'damaged') {
      return { end, failures: [failureReport('migration/damaged', exactness.detail)] };
    }
    tidy.push('releaseSource', async () => { await hostSteps(source).releaseSource(step); });
  } else {
    tidy.push('discardTarget', () => hostSteps(targetQueueHost(step)).discardTarget(step));
    tidy.push('abortSource', () => hostSteps(source).abortSource(step));
  }
  return { end, failures: await tidy.run() };
}

/** Workflow `finishMigration`, id `finish/<migration id>`, started by the sweep. */
export async function finishMigration(open: OpenMigration): Promise<FinishedMigration> {
  return CancellationScope.nonCancellable(
    () => endOpenMigration(open, 'its workflow is gone'),
  );
}
setWorkflowOptions({ versioningBehavior: 'PINNED' }, finishMigration);
