/** Picks the failure to report when a migration is given up before STOP for several reasons. */
import { CodedError, failureReport, type FailureReport } from '../../../../contracts/failures.ts';
import { codedErrorOf } from '../../../../contracts/foreign-errors.ts';
import type { MigrationPolicy, SessionOutcome } from '../../../../contracts/migration.ts';
import type { ConvergenceDecision } from '../../../data-plane/sessions.ts';
import { SilentGuard } from '../../fencing/lease-keeper.ts';

/** A target that gives up ends its VMM before it says why, ms. */
export const targetReasonMs = 2_000;

/** A VMM is missed so long after its sockets are closed, ms. */
const vmmMissedMs = 200;

const isLink = ({ code }: FailureReport | CodedError): boolean => code.startsWith('link/');
/** Whether an error is a symptom of a lost target: a broken lane, disk or device state tunnel. */
export const isEcho = (error: FailureReport | CodedError): boolean =>
  isLink(error) || error.code === 'engine/failed' || error.code === 'disk/mirror'
  || error.code === 'runner/session-lost';

/** Failures: migration/deadline, migration/not-converging. */
export function requireConverged(decision: ConvergenceDecision): void {
  if (decision.decision !== 'give-up') return;
  const isLate = decision.cause === 'deadline';
  throw new CodedError(isLate ? 'migration/deadline' : 'migration/not-converging', decision.reason);
}

/**
 * Returns the failure to report for `error`. A target that gives up closes its lanes first, so the
 * local error may be only a symptom. The target's own reason is then awaited and preferred, unless
 * it too is only a broken link.
 */
export async function giveUpCause(error: unknown, target: {
  /** Rejects when the target has said why; null when it can't any more. */
  readonly lost: (() => Promise<never>) | null;
  readonly told: () => FailureReport | null;
  readonly sleep: (ms: number) => Promise<void>;
}): Promise<CodedError> {
  const coded = codedErrorOf(error);
  if (!isEcho(coded)) return coded;
  if (target.lost !== null && target.told() === null) {
    await Promise.race([target.lost().catch(() => undefined), target.sleep(targetReasonMs)]);
  }
  const told = target.told();
  return told === null || (isLink(told) && !isLink(coded))
    ? coded : new CodedError(told.code, told.detail, coded);
}

/** Maps an error at the target: the exit of its waiting VMM is not the end of the VM. */
export function ofTarget(error: unknown): CodedError {
  const coded = codedErrorOf(error);
  // A new VMM gets a new guard, so a retry helps against a stalled one too.
  const isGone = coded.code === 'vmm/gone' || coded.code === 'vm/stopped-itself'
    || coded instanceof SilentGuard;
  return isGone ? new CodedError('migration/target-gone', coded.detail, coded) : coded;
}

/** Like `ofTarget`, but checks the VMM first: its disks fail before its exit is noticed. */
export async function targetCause(error: unknown, { vmm, world }: {
  readonly vmm: { readonly ended: Promise<CodedError> };
  readonly world: { sleep(ms: number): Promise<void> };
}): Promise<CodedError> {
  const coded = ofTarget(error);
  if (coded.code !== 'disk/mirror' && coded.code !== 'engine/failed') return coded;
  return Promise.race([vmm.ended.then(ofTarget), world.sleep(vmmMissedMs).then(() => coded)]);
}

/** A source's VMM that ends breaks tracking and mirrors, which may be seen before it is missed. */
export async function unlessVmmEnded(
  cause: CodedError, ended: Promise<CodedError>,
): Promise<CodedError> {
  return isEcho(cause) ? Promise.race([ended, Promise.resolve(cause)]) : cause;
}

/** The outcome of a migration that never stopped its VM: it keeps running, unless it exited. */
export function outcomeBeforeStop({ code, detail }: CodedError): SessionOutcome {
  if (code === 'migration/cancelled') return { kind: 'cancelled', by: detail.replace(/^by /, '') };
  return {
    kind: 'failed',
    failure: failureReport(code, detail),
    resumed: code !== 'vm/stopped-itself' && code !== 'vmm/gone',
  };
}

/**
 * Returns why a paused VM resumes at its source. `migration/torn` means a temporary outage: the
 * ledger has ended the migration, and it starts again under another id.
 */
export function whyTakenBack(
  /** By the target, or seen of its end. */
  told: FailureReport | null,
  { isLinked, exactness }: Pick<MigrationPolicy, 'exactness'> & { readonly isLinked: boolean },
): FailureReport {
  if (told?.code === 'runner/session-lost') return failureReport('migration/torn', told.detail);
  if (told !== null && (isLinked || !isEcho(told))) return told;
  if (!isLinked) return failureReport('migration/torn', 'the link to the target was lost');
  // A target that compares memory first and took a minute would pause the VM that long again.
  const isHopeless = exactness === 'before-resume';
  return failureReport(
    isHopeless ? 'migration/deadline' : 'migration/torn', 'the target did not get ready in time');
}

/**
 * Maps the refusal of a successor session: the target gave up when the dead runner's lanes broke.
 * Certificates are not the cause, and a fresh attempt helps.
 */
export function lostWithRunner(error: unknown, isSuccessor: boolean): unknown {
  const isLost = isSuccessor && error instanceof CodedError && error.code === 'link/refused';
  return isLost ? new CodedError('runner/session-lost', error.detail, error) : error;
}

/**
 * Maps an error that coincided with the loss of the link and that the target did not explain. Disks
 * and engines are not the cause, and a fresh attempt helps.
 */
export function lostWithLink(cause: CodedError, isCut: boolean): CodedError {
  const isBreak = cause.code === 'link/lost' || cause.code === 'disk/mirror'
    || cause.code === 'engine/failed';
  return isCut && isBreak ? new CodedError('runner/session-lost', cause.detail, cause) : cause;
}
