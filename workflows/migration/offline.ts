/**
 * The steps that migrate a stopped VM. Its Commit, inside `copyStoppedVm`, also ends the migration
 * in the ledger: the files were compared before it, so nothing remains to verify or settle.
 */
import { isLossWarning, type LossConsent } from '../../contracts/placement/connectivity.ts';
import type { MigrationOutcome, StepInput } from '../../contracts/migration.ts';
import type { MigrationPlan } from '../../contracts/migration/plan.ts';
import { plainReport } from '../../contracts/migration/verification.ts';
import { failureOf, ReportedFailure } from '../failure-of.ts';
import { unknownStats } from '../policy/outcome.ts';
import { copySteps, decidingSteps, hostSteps } from '../step-options.ts';
import { attendCopy } from './attend-copy.ts';
import type { MigrationRun } from './migration-run.ts';
import { retryLostSessions } from './resume.ts';
import { reserve } from './transfer.ts';

/** Preflight, reserve and copy; returns once the ledger has committed. */
export async function transferOffline(run: MigrationRun): Promise<void> {
  const { step } = run;
  run.waitFor(`host ${step.source}`);
  const stopped = await run.interruptible(() => hostSteps(step.source).inspectStoppedVm(step));
  run.status.size = { memoryBytes: 0, diskBytes: stopped.dataBytes };
  if (!run.isReserved) {
    run.waitFor(`host ${step.target}`);
    const found = await run.interruptible(
      () => hostSteps(step.target).checkStoppedVm({ ...step, ...run.consent, stopped }));
    const obstacle = found.find((one) => !isLossWarning(one));
    if (obstacle !== undefined) throw new ReportedFailure(obstacle);
    run.checked(found);
    await reserve(run);
  }
  await retryLostSessions(run, async () => {
    run.copyCount += 1;
    run.enter('copy-disk', `the disks of ${step.vm}`);
    const stats = await attendCopy(run, () => copySteps(step.source, run.remainingMs)
      .copyStoppedVm(run.copyInput));
    if (stats !== null) run.stats = { ...unknownStats, ...stats, convergence: 'the VM is stopped' };
  });
}

/** Frees the source and returns the outcome. */
export async function completeOffline(run: MigrationRun): Promise<MigrationOutcome> {
  const { step } = run;
  run.status.pointOfNoReturnPassed = true;
  run.enter('release', `host ${step.source}`);
  const { digest, since } = await decidingSteps.verifyMigration(step);
  const warnings = await hostSteps(step.source).releaseSource(step)
    .then(() => [], (error: unknown) => [failureOf(error)]);
  if (since?.code === 'vm/at-other-site') {
    return {
      ...run.names, kind: 'failed', failure: since, runsOn: null, compensationFailures: warnings };
  }
  return {
    ...run.names, kind: 'completed', source: step.source, figures: run.stats, digest,
    warnings: [...warnings, ...run.leftBehind], epochBefore: step.epoch, epochAfter: step.epoch + 1,
    exactness: plainReport('exact', 'the files were read back on the target and compared'),
  };
}

/** The dry run. It does not estimate the duration, which depends on the hosts' disks. */
export async function planOffline(step: StepInput, consent: LossConsent): Promise<MigrationPlan> {
  const { vm, source, target } = step;
  const stopped = await hostSteps(source).inspectStoppedVm(step);
  const found = await hostSteps(target).checkStoppedVm({ ...step, ...consent, stopped });
  return {
    version: 1, kind: 'planned', vm, source, target, offline: true, keptBytes: 0,
    obstacles: found.filter((one) => !isLossWarning(one)), warnings: found.filter(isLossWarning),
    survey: {
      memoryBytes: 0, diskBytes: stopped.dataBytes, writes: null, link: null, gaps: [],
      sendBytesPerSecond: null, prediction: { outlook: 'ends', totalMs: null, downtimeMs: null },
    },
  };
}
