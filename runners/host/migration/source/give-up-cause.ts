/** Which of several reasons a move that is given up before STOP is called by. */
import { CodedError, failureReport, type FailureReport } from '../../../../contracts/failures.ts';
import { codedErrorOf } from '../../../../contracts/foreign-errors.ts';
import type { MigrationPolicy, SessionOutcome } from '../../../../contracts/migration.ts';
import type { ConvergenceDecision } from '../../../data-plane/sessions.ts';

/** A target that gives up ends its VMM before it says why, ms. */
export const targetReasonMs = 2_000;

/** A VMM is missed so long after its sockets are closed, ms. */
const vmmMissedMs = 200;

const isLink = ({ code }: FailureReport | CodedError): boolean => code.startsWith('link/');
/** What a source sees of a target that went: a lane, a disk or the device state's tunnel breaks. */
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
 * The failure to report for `error`. A target that gives up lets go of the lanes first, so what
 * broke here may be only what was seen of it: its own reason is then waited for, and says more,
 * unless that is again only a broken link.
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

/** Why a target gives up. The end of the VMM that waits there is not the end of the VM. */
export function ofTarget(error: unknown): CodedError {
  const coded = codedErrorOf(error);
  if (coded.code !== 'vmm/gone' && coded.code !== 'vm/stopped-itself') return coded;
  return new CodedError('migration/target-gone', coded.detail, coded);
}

/** The same at once: a VMM that ends takes its disks along, which is seen before it is missed. */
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

/** How a move ended whose VM was never stopped: it runs on, unless it ended by itself. */
export function outcomeBeforeStop({ code, detail }: CodedError): SessionOutcome {
  if (code === 'migration/cancelled') return { kind: 'cancelled', by: detail.replace(/^by /, '') };
  return {
    kind: 'failed',
    failure: failureReport(code, detail),
    resumed: code !== 'vm/stopped-itself' && code !== 'vmm/gone',
  };
}

/**
 * Why a VM that stood goes on at its source. `migration/torn` where something was away that may be
 * back: the ledger has ended the migration, and the move begins again under another id.
 */
export function whyTakenBack(
  /** By the target, or seen of its end. */
  told: FailureReport | null,
  { isLinked, exactness }: Pick<MigrationPolicy, 'exactness'> & { readonly isLinked: boolean },
): FailureReport {
  if (told?.code === 'runner/session-lost') return failureReport('migration/torn', told.detail);
  if (told !== null && (isLinked || !isEcho(told))) return told;
  if (!isLinked) return failureReport('migration/torn', 'the link to the target was lost');
  // One that compares memory first and took a minute would take it again, while the VM stands.
  const isHopeless = exactness === 'before-resume';
  return failureReport(
    isHopeless ? 'migration/deadline' : 'migration/torn', 'the target did not get ready in time');
}

/**
 * A session whose runner took the move over from one that died: a target that refuses it has given
 * up when the lanes of the dead one broke. That is no matter of certificates, and a fresh attempt
 * helps.
 */
export function lostWithRunner(error: unknown, isSuccessor: boolean): unknown {
  const isLost = isSuccessor && error instanceof CodedError && error.code === 'link/refused';
  return isLost ? new CodedError('runner/session-lost', error.detail, error) : error;
}

/**
 * What broke together with the way to the target, and of which the target said nothing: no matter
 * of disks or engines, and a fresh attempt helps.
 */
export function lostWithLink(cause: CodedError, isCut: boolean): CodedError {
  const isBreak = cause.code === 'link/lost' || cause.code === 'disk/mirror'
    || cause.code === 'engine/failed';
  return isCut && isBreak ? new CodedError('runner/session-lost', cause.detail, cause) : cause;
}
