/**
 * The steps after the ledger's Commit: verify, settle, release. They are idempotent and cannot be
 * cancelled. The VM already runs on the target, and only the target can delay them.
 */
import { deprecatePatch, patched } from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type {
  LateStats, MigrationOutcome, Reassignment, SinceStart, StepInput,
} from '../../contracts/migration.ts';
import type { PostCopyStalls } from '../../contracts/migration/post-copy.ts';
import type { VerificationReport } from '../../contracts/migration/verification.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { lossBy, runsOnAfter, withLateStats } from '../policy/outcome.ts';
import {
  controlSteps, decidingSteps, firstForwardSteps, forwardSteps, hostSteps, targetQueueHost,
} from '../step-options.ts';
import type { MigrationRun } from './migration-run.ts';
import { notifySwitchover } from './notify-evacuation.ts';
import { abortInLedger, rollBack } from './rollback.ts';

/** The state of a committed migration, according to the ledger and the target. */
interface Verified extends Reassignment {
  readonly digest: string;
  readonly epochAfter: number;
  /** False if the ledger has ended it, or if the VM is damaged and needs the source's image. */
  readonly needsSettle: boolean;
  /** Absent if the migration had already ended. */
  readonly exactness?: VerificationReport;
  readonly stalls?: PostCopyStalls | null;
  readonly since?: SinceStart;
}

/** Waits until every page is on the target and the images are compared. */
export function verify(run: MigrationRun): Promise<Verified> {
  run.status.pointOfNoReturnPassed = true;
  run.enter('verify', `host ${run.step.target}: all pages present and both images compared`);
  notifySwitchover(run);
  const { step, confirmedDigest: digest } = run;
  return digest === null ? verifyTransfer(step)
    : verifyTarget(step, { digest, epochAfter: step.epoch + 1 });
}

/** Closes the migration in the ledger. */
export async function settle(run: MigrationRun, verified: Verified): Promise<Verified> {
  if (verified.needsSettle) run.enter('settle', 'the ledger');
  return settleTransfer(run.step, verified);
}

/** Frees the source and returns the outcome. A damaged or reverted VM keeps its source. */
export async function release(run: MigrationRun, settled: Verified): Promise<MigrationOutcome> {
  const { step, stats } = run;
  const { source, target } = step;
  const { digest, epochAfter, exactness, stalls } = settled;
  const names = { ...run.names, source };
  let reassignment: Reassignment = settled;
  if (settled.since?.code === 'migration/taken-back') {
    const decided = await abortInLedger(run, settled.since);
    if (!decided.isCommitted) return rollBack(run, settled.since, decided);
    // The Commit stands, so the VM went elsewhere. This ledger knows where only within its site.
    reassignment = step.far === undefined
      ? decided : { leftSite: failureReport('vm/at-other-site', settled.since.detail) };
  }
  let { failedOverTo } = reassignment;
  const known = lossBy(reassignment) ?? settled.since;
  if (exactness?.kind === 'damaged') {
    return { ...names, kind: 'damaged', figures: stats, exactness };
  }
  run.enter('release', `host ${source}`);
  const needsPoll = known === undefined && patched(patches.looksBehindSettle);
  const [{ late, failures }, poll] = await Promise.all([
    // After a failover to the source, that host boots the VM and has nothing to release.
    failedOverTo === source ? { late: null, failures: [] } : releaseSource(step),
    needsPoll ? pollAfterSettle(step) : notPolled,
  ]);
  failedOverTo ??= poll.failedOverTo;
  const warnings = [...(failedOverTo === source ? [] : failures), ...poll.warnings];
  const since = known ?? poll.since;
  if (since !== undefined && since.code !== 'vm/stopped-itself') {
    const runsOn = poll.isDown === true ? null : failedOverTo ?? runsOnAfter(since, target);
    return { ...names, kind: 'failed', failure: since, runsOn, compensationFailures: warnings };
  }
  return {
    ...names, kind: 'completed', figures: withLateStats(stats, late, stalls), digest,
    epochBefore: step.epoch, epochAfter,
    warnings: [...(since === undefined ? [] : [since]), ...warnings, ...run.leftBehind],
    ...(exactness === undefined ? {} : { exactness }),
  };
}

/** The outcome when a step fails after the Commit: the VM stays on the target. */
export const failedOnTarget = ({ names }: MigrationRun, failure: FailureReport): MigrationOutcome =>
  ({ ...names, kind: 'failed', failure, runsOn: names.target, compensationFailures: [] });

/** Asks the ledger, and then the target unless the migration has ended. */
export async function verifyTransfer(step: StepInput, wasSilent = false): Promise<Verified> {
  const ledger = await decidingSteps.verifyMigration(step);
  return ledger.settled ? { ...ledger, needsSettle: false } : verifyTarget(step, ledger, wasSilent);
}

/**
 * Compares the target's digest with the ledger's records. A silent target gets the long timeout
 * only after the ledger has confirmed that it still owns the VM.
 */
async function verifyTarget(
  step: StepInput, ledger: Pick<Verified, 'digest' | 'epochAfter'>, wasSilent = false,
): Promise<Verified> {
  const isFirst = !wasSilent && patched(patches.asksBehindSilence);
  const steps = (isFirst ? firstForwardSteps : forwardSteps)(targetQueueHost(step));
  const target = await steps.verifyTarget(step).catch((error: unknown) => {
    if (isFirst && failureOf(error).code === 'host/unreachable') return null;
    if (!patched(patches.asksAfterFailedVerify)) throw error;
    return rethrowUnlessLost(step, error);
  });
  if (target === null) return verifyTransfer(step, true);
  const { digest, since } = target;
  const { epochAfter } = ledger;
  // The ledger has ended the migration without Settle, or will.
  if (since !== undefined && since.code !== 'vm/stopped-itself') {
    return { digest, epochAfter, since, needsSettle: false };
  }
  if (digest !== ledger.digest) {
    throw codedFailure(
      'migration/digest', `target ${digest.slice(0, 16)}, ledger ${ledger.digest.slice(0, 16)}`);
  }
  return { ...target, epochAfter, needsSettle: target.exactness?.kind !== 'damaged' };
}

/** The target's failure is not the outcome if the ledger knows that the VM was lost or has left. */
async function rethrowUnlessLost(step: StepInput, error: unknown): Promise<null> {
  const ledger = await controlSteps.verifyMigration(step).catch(() => null);
  if (ledger?.since === undefined && ledger?.failedOverTo === undefined) throw error;
  return null;
}

/** Proposes Settle if it is needed, and adds what the ledger knows about the VM by then. */
export async function settleTransfer(step: StepInput, verified: Verified): Promise<Verified> {
  if (!verified.needsSettle) return verified;
  return { ...verified, ...await decidingSteps.settleMigration(step) };
}

/** The source's final counters, or the failure of its clean-up. */
const releaseSource = (step: StepInput): Promise<{
  readonly late: LateStats | null | undefined; readonly failures: readonly FailureReport[];
}> => hostSteps(step.source).releaseSource(step).then(
  (late) => ({ late, failures: [] }),
  (error: unknown) => ({ late: null, failures: [failureOf(error)] }),
);

interface FinalPoll {
  readonly since?: SinceStart;
  readonly failedOverTo?: HostName;
  /** The VMM is gone and has not been restarted. */
  readonly isDown?: boolean;
  readonly warnings: readonly FailureReport[];
}
const notPolled: FinalPoll = { warnings: [] };

/**
 * Checks that the migrated VMM was alive at Settle: it may have died after the verification. A
 * later death is no part of the migration. A silent target is a warning, unless the ledger knows
 * that the VM was lost.
 */
async function pollAfterSettle(step: StepInput): Promise<FinalPoll> {
  const askLedger = async (warnings: FinalPoll['warnings']): Promise<FinalPoll> => {
    const known = await decidingSteps.settleMigration(step);
    return known?.since?.code === 'vm/memory-lost' ? { ...known, warnings: [] } : { warnings };
  };
  try {
    const { since } = await hostSteps(targetQueueHost(step)).verifyTarget(step);
    if (since?.code === 'migration/taken-back') {
      deprecatePatch(patches.asksBehindSettle);
      return await askLedger([]);
    }
    return since?.code === 'vm/memory-lost' ? { since, warnings: [] } : { warnings: [] };
  } catch (error) {
    const failure = failureOf(error);
    if (failure.code === 'migration/not-here') {
      return { since: failureReport('vm/memory-lost', failure.detail), isDown: true, warnings: [] };
    }
    return askLedger(failure.code === 'host/unreachable' ? [failure] : []);
  }
}
