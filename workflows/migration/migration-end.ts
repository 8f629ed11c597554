/**
 * The two ends of a move: forward after the ledger's Commit, back otherwise. Both are idempotent
 * and run in a scope that nothing cancels.
 */
import { ApplicationFailure, patched } from '@temporalio/workflow';
import type { VerificationReport } from '../../contracts/migration/verification.ts';
import { failureFields, failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { migrationId } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import type {
  LateStats, MigrationOutcome, SinceStart, StepInput, TransferStats,
} from '../../contracts/migration.ts';
import type { PostCopyStalls } from '../../contracts/migration/post-copy.ts';
import type { Compensations } from '../compensation.ts';
import { failureOf } from '../failure-of.ts';
import { carryOn } from './lost-sessions.ts';
import type { MigrationRun } from './migration-run.ts';
import { patches } from '../patches.ts';
import { runsOnAfter, withLateStats } from '../policy/outcome.ts';
import { withInterruption } from '../policy/interrupted-switchover.ts';
import {
  controlSteps, decidingSteps, firstForwardSteps, forwardSteps, hostSteps, targetQueueHost,
} from '../step-options.ts';
import { notifySwitchover } from './notify-evacuation.ts';

/** How the ledger has ended a move that did not hand over. */
export interface Decided {
  readonly isCommitted: boolean;
  readonly failedOverTo?: HostName;
}

/**
 * Asks the ledger to abort what did not hand over, unless the Commit was first. Without an answer
 * nothing is committed as far as the hosts know: each of them asks the ledger itself.
 */
export async function decide(
  run: MigrationRun,
  undo: Compensations,
  failure: FailureReport,
): Promise<Decided> {
  const { step } = run;
  if (step === null || !run.mayBeReserved) return { isCommitted: false };
  run.enter('compensating', 'the ledger');
  try {
    const reason = `${failure.code}: ${failure.detail}`.slice(0, 200);
    const { end, ...given } = await decidingSteps.abortMigration({ ...step, reason });
    return { isCommitted: end === 'committed', ...given };
  } catch (error) {
    undo.note('abortMigration', error);
    return { isCommitted: false };
  }
}

const lostWithHost = (to: HostName): FailureReport =>
  failureReport('vm/memory-lost', `its host was lost, and the ledger gave it to ${to}`);

/** What the ledger and the target say of a move that has started. */
interface Verified {
  readonly digest: string;
  readonly epochAfter: number;
  /** Absent where nobody could be asked any more. */
  readonly exactness?: VerificationReport;
  readonly stalls?: PostCopyStalls | null;
  readonly since?: SinceStart;
  readonly failedOverTo?: HostName;
}

/**
 * Every page at the target and the ledger's records equal, then Settle. Not while the target stands
 * damaged: the source's image is needed then. A silent target is waited for longer only once the
 * ledger has said again that the VM is still there.
 */
export async function verifyAndSettle(
  step: StepInput, enterSettle: () => void, wasSilent = false,
): Promise<Verified> {
  const ledger = await decidingSteps.verifyMigration(step);
  if (ledger.settled) return ledger;
  const isFirst = !wasSilent && patched(patches.asksBehindSilence);
  const seat = targetQueueHost(step);
  const steps = isFirst ? firstForwardSteps(seat) : forwardSteps(seat);
  const told = await steps.verifyTarget(step).catch((error: unknown) => {
    if (isFirst && failureOf(error).code === 'host/unreachable') return null;
    throw error;
  });
  if (told === null) return verifyAndSettle(step, enterSettle, true);
  const { digest, exactness, since, stalls = null } = told;
  const { epochAfter } = ledger;
  // The ledger has ended it in another way than by Settle, or will.
  if (since !== undefined && since.code !== 'vm/stopped-itself') {
    return { digest, epochAfter, since };
  }
  if (digest !== ledger.digest) {
    throw ApplicationFailure.create(failureFields(
      'migration/digest', `target ${digest.slice(0, 16)}, ledger ${ledger.digest.slice(0, 16)}`,
    ));
  }
  const verified = {
    digest, epochAfter, stalls, ...(exactness === undefined ? {} : { exactness }) };
  if (exactness?.kind === 'damaged') return verified;
  enterSettle();
  const settled = await decidingSteps.settleMigration(step);
  const known = settled?.since ?? since;
  return known === undefined ? verified : { ...verified, ...settled, since: known };
}

/** What a look at the target behind Settle found. */
interface FinalPoll {
  readonly since?: SinceStart;
  readonly failedOverTo?: HostName;
  /** Lost, and nothing has started it again. */
  readonly isDown?: boolean;
  readonly warnings: readonly FailureReport[];
}

/**
 * Whether the VM was still the one that was moved when Settle was recorded: its VMM may have died
 * after the target's last look before it. Only a look behind Settle can tell; what dies after that
 * is no part of the move. A target that does not answer is a warning, unless the ledger knows more.
 */
async function pollAfterSettle(step: StepInput): Promise<FinalPoll> {
  const askLedger = async (warnings: FinalPoll['warnings']): Promise<FinalPoll> => {
    const known = await decidingSteps.settleMigration(step);
    return known?.since?.code === 'vm/memory-lost' ? { ...known, warnings: [] } : { warnings };
  };
  try {
    const { since } = await hostSteps(targetQueueHost(step)).verifyTarget(step);
    const isGivenAway = since?.code === 'migration/taken-back' && patched(patches.asksBehindSettle);
    if (isGivenAway) return await askLedger([]);
    return since?.code === 'vm/memory-lost' ? { since, warnings: [] } : { warnings: [] };
  } catch (error) {
    const failure = failureOf(error);
    if (failure.code === 'migration/not-here') {
      return { since: failureReport('vm/memory-lost', failure.detail), isDown: true, warnings: [] };
    }
    return askLedger(failure.code === 'host/unreachable' ? [failure] : []);
  }
}

/** What the source had counted when it let go, or why it did not. */
const releasedBy = (step: StepInput): Promise<{
  readonly late: LateStats | null | undefined; readonly refused: readonly FailureReport[];
}> => hostSteps(step.source).releaseSource(step).then(
  (late) => ({ late, refused: [] }),
  (error: unknown) => ({ late: null, refused: [failureOf(error)] }),
);

/**
 * Verify, settle, release. Only the target can hold this up; the VM runs there already. A start
 * that was taken back leads to the source all the same.
 */
export async function goForward(
  run: MigrationRun,
  undo: Compensations,
  figures: TransferStats,
): Promise<MigrationOutcome> {
  const { step } = run;
  if (step === null) throw new TypeError('forward without a step');
  const { vm, source, target, epoch } = step;
  const migration = migrationId(vm, run.input.request);
  const named = { version: 1, migration, vm, source, target } as const;
  run.status.pointOfNoReturnPassed = true;
  run.enter('verify', `host ${target}: every page there, both images compared`);
  notifySwitchover(run.input.vm);
  try {
    const { digest, epochAfter, exactness, ...told } = await verifyAndSettle(
      step, () => run.enter('settle', 'the ledger'),
    );
    let { failedOverTo } = told;
    if (told.since?.code === 'migration/taken-back') {
      const decided = await decide(run, undo, told.since);
      if (!decided.isCommitted) return await goBack(run, undo, told.since, decided.failedOverTo);
      failedOverTo = decided.failedOverTo;
    }
    const known = failedOverTo === undefined ? told.since : lostWithHost(failedOverTo);
    if (exactness?.kind === 'damaged') return { ...named, kind: 'damaged', figures, exactness };
    run.enter('release', `host ${source}`);
    const isAsked = known === undefined && patched(patches.looksBehindSettle);
    const nothing: FinalPoll = { warnings: [] };
    const [{ late, refused }, look] = await Promise.all([
      // It has the VM again, and boots it.
      failedOverTo === source ? { late: null, refused: [] } : releasedBy(step),
      isAsked ? pollAfterSettle(step) : nothing,
    ]);
    failedOverTo ??= look.failedOverTo;
    const warnings = [...(failedOverTo === source ? [] : refused), ...look.warnings];
    const since = known ?? look.since;
    if (since !== undefined && since.code !== 'vm/stopped-itself') {
      const runsOn = look.isDown === true ? null : failedOverTo ?? target;
      return { ...named, kind: 'failed', failure: since, runsOn, compensationFailures: warnings };
    }
    return {
      ...named, kind: 'completed', figures: withLateStats(figures, late, told.stalls), digest,
      epochBefore: epoch, epochAfter,
      warnings: since === undefined ? warnings : [since, ...warnings],
      ...(exactness === undefined ? {} : { exactness }),
    };
  } catch (error) {
    const failure = failureOf(error);
    return { ...named, kind: 'failed', failure, runsOn: target, compensationFailures: [] };
  }
}

/**
 * Undoes a torn hand-over and begins the next one, in a new run, where another is to follow.
 * Answers how the move ends here: nothing is kept for it then.
 */
async function undoOrGoOn(
  run: MigrationRun, undo: Compensations, failure: FailureReport,
): Promise<{ readonly failure: FailureReport; readonly left: readonly FailureReport[] }> {
  const { step, copyCount, remainingMs, cancelledBy } = run;
  const torn = withInterruption(failure, {
    torn: run.status.torn, copyCount, remainingMs, isCancelled: cancelledBy !== null });
  run.isForNext = step !== null && torn !== null && patched(patches.handsOverAgain)
    && (failure.code === 'migration/torn' || patched(patches.replacesTarget));
  if (run.mayBeReserved) {
    run.waitFor(run.isForNext
      ? `the hosts, to retry the switchover: ${failure.detail}` : 'the hosts');
  }
  const left = await undo.run();
  if (step === null || torn === null || !run.isForNext || left.length > 0) return { failure, left };
  const back = await carryOn(run, torn);
  undo.push('discardTarget', () => hostSteps(targetQueueHost(step)).discardTarget(step));
  return { failure: back.failure, left: await undo.run() };
}

/** Undoing waits for hosts that are cut off; a failover may have given their VM away by then. */
async function givenMeanwhile({ step, mayBeReserved }: MigrationRun): Promise<HostName | null> {
  if (step === null || !mayBeReserved || !patched(patches.asksBehindUndoing)) return null;
  try {
    const { failedOverTo } = await controlSteps.abortMigration({ ...step, reason: 'undone' });
    return failedOverTo ?? null;
  } catch {
    return null;
  }
}

/** Undoes what was done, last first; what could not be undone is part of the outcome. */
export async function goBack(
  run: MigrationRun,
  undo: Compensations,
  first: FailureReport,
  failedOverTo?: HostName,
): Promise<MigrationOutcome> {
  const why = failedOverTo === undefined ? first : lostWithHost(failedOverTo);
  const { vm, target, request } = run.input;
  const source = run.step?.source ?? null;
  const undone = await undoOrGoOn(run, undo, why);
  const compensationFailures = undone.left;
  const givenTo = failedOverTo ?? await givenMeanwhile(run);
  const failure = givenTo === null ? undone.failure : lostWithHost(givenTo);
  const named = { version: 1, migration: migrationId(vm, request), vm, source, target } as const;
  const isTakenBack = failure.code === 'migration/taken-back' || failure.code === 'migration/torn';
  const isAfterCancel = isTakenBack && run.cancelledBy !== null;
  if (failure.code === 'migration/cancelled' || isAfterCancel) {
    const by = run.cancelledBy ?? failure.detail;
    return { ...named, kind: 'cancelled', by, compensationFailures };
  }
  const overdue = run.remainingMs === 0 && failure.code === 'host/unreachable';
  const told = overdue ? failureReport('migration/deadline', failure.detail) : failure;
  const runsOn = givenTo ?? runsOnAfter(failure, source);
  return { ...named, kind: 'failed', failure: told, runsOn, compensationFailures };
}
