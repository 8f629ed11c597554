/**
 * The next step of a source whose VM is paused (Quiesced proposed). Pure: its inputs are the
 * ledger's entry, the target's messages and the time waited. The source resumes only on an abort or
 * revert that it read from the ledger, never on a timer; timers only decide what to propose.
 */
import type { HostName, MigrationId } from '../../../../contracts/identity.ts';
import { timing } from '../../../../contracts/limits.ts';
import type { MigrationPolicy } from '../../../../contracts/migration.ts';
import type { TransferRecord, VmEntry } from '../../../../contracts/ownership.ts';
import type { SourceSnapshot } from '../../../data-plane/sessions.ts';

/** Of a path that nobody has looked at. */
const ledgerAnswerMsDefault = 500;
/** What a target needs to get ready: word of Quiesced, Ready with Commit, and one to spare. */
const answersAwaited = 4;

/**
 * Measures the time that a target had to reply. A ledger outage restarts it, because the target
 * could not make progress then either.
 */
export class DecisionTimeout {
  #sinceMs: number;
  readonly #ledgerAnswerMsMax: number;

  /** `ledgerAnswerMsMax`: a read that takes longer has met a ledger that was away. */
  constructor(nowMs: number, ledgerAnswerMsMax: number) {
    this.#sinceMs = nowMs;
    this.#ledgerAnswerMsMax = ledgerAnswerMsMax;
  }

  /** The target could do nothing until now. */
  begin(nowMs: number): void {
    this.#sinceMs = nowMs;
  }

  /** After a read of the ledger, which was asked and answered then. */
  waitedMs({ askedMs, answeredMs }: {
    readonly askedMs: number; readonly answeredMs: number;
  }): number {
    if (answeredMs - askedMs > this.#ledgerAnswerMsMax) this.#sinceMs = answeredMs;
    return answeredMs - this.#sinceMs;
  }
}

export interface SourceView {
  readonly host: HostName;
  readonly migration: MigrationId;
  /** Epoch under which the VM ran when it was stopped. */
  readonly epoch: number;
  /** Last linearizable read; null when the ledger knows no such VM (deleted under our feet). */
  readonly entry: VmEntry | null;
  /** The target reported that its VMM is running. */
  readonly targetRuns: boolean;
  /** The target reported failure, or its link is gone; known before `entry` was read. */
  readonly targetGaveUp: boolean;
  /** Time that the target had for its answer: since Quiesced, and since the ledger was silent. */
  readonly waitedMs: number;
  /** Before this the source proposes nothing by itself, ms. */
  readonly selfDecisionMs: number;
}

/** How long an answer of the ledger may take, by the mode of the path. */
export const ledgerAnswerMs = ({ path }: Pick<SourceSnapshot, 'path'>): number =>
  path?.ledgerAnswerMsMax ?? ledgerAnswerMsDefault;

/**
 * How long a source waits for a Ready: comparing memory in the blackout takes its time, and so does
 * a long way. Never less than the ledger demands.
 */
export const readyTimeoutMs = (
  { exactness }: Pick<MigrationPolicy, 'exactness'>, answerMs: number,
): number => exactness === 'before-resume' ? timing.exactnessCheckMsMax
  : Math.max(timing.blackoutSelfDecisionMs, answersAwaited * answerMs);

export type SourceStep =
  /** The target's start is in the ledger: forward only. */
  | { readonly kind: 'handed-over' }
  /** The ledger gave the VM back: run it under this epoch. */
  | { readonly kind: 'resume'; readonly epoch: number }
  | { readonly kind: 'propose-abort' }
  | { readonly kind: 'propose-revert' }
  | { readonly kind: 'wait' }
  /** The entry can't be ours any more: keep the image, touch nothing. */
  | { readonly kind: 'lost'; readonly reason: string };

/** The one step that follows from `view`. */
export function nextSourceStep(view: SourceView): SourceStep {
  const { entry, host, epoch, migration } = view;
  if (entry === null) return { kind: 'lost', reason: 'the ledger has no entry of the VM' };
  // The word of the target that it runs there comes before that of the group of sites.
  const isFar = entry.far !== undefined && entry.migration === migration;
  if (isFar && (entry.owner === null || (entry.phase === 'preparing' && view.targetRuns))) {
    return { kind: 'handed-over' };
  }
  const impatient = view.targetGaveUp || view.waitedMs >= view.selfDecisionMs;

  if (entry.owner === host && entry.phase === 'owned') {
    return entry.epoch >= epoch
      ? { kind: 'resume', epoch: entry.epoch }
      : { kind: 'lost', reason: `the ledger is at epoch ${entry.epoch}, the image at ${epoch}` };
  }
  if (entry.phase === 'preparing') {
    if (entry.migration !== migration) {
      return { kind: 'lost', reason: `${entry.migration ?? 'another move'} is open` };
    }
    return impatient && entry.ready === null ? { kind: 'propose-abort' } : whileReady(view, entry);
  }
  // Settled without a start, or owned by a third host, it was given away by a failover.
  const isCommitted = entry.migration === migration && entry.epoch === epoch + 1
    && entry.owner === entry.target
    && (entry.phase === 'unsettled' || entry.lastStarted === entry.epoch);
  if (isCommitted) {
    if (entry.lastStarted === entry.epoch) return whileStarted(view, entry);
    return impatient ? { kind: 'propose-revert' } : { kind: 'wait' };
  }
  return { kind: 'lost', reason: `owner is ${entry.owner ?? 'nobody'} at epoch ${entry.epoch}` };
}

/**
 * A start may still be declined until the target says that it runs, or can't be heard. In post-copy
 * nobody waits for that word: the target may need pages before it can say it.
 */
function whileStarted(view: SourceView, entry: VmEntry): SourceStep {
  const mayBeDeclined = entry.phase === 'unsettled' && (entry.ready?.missingPageCount ?? 0) === 0
    && !view.targetRuns && !view.targetGaveUp;
  return { kind: mayBeDeclined ? 'wait' : 'handed-over' };
}

/** Whether the target has recorded an equal image and its start, and only Settle is left. */
export const awaitsSettle = (
  entry: VmEntry | null, own: Pick<TransferRecord, 'migration' | 'epoch' | 'digest'>,
): boolean => entry?.phase === 'unsettled' && entry.migration === own.migration
  && entry.epoch === own.epoch + 1 && entry.lastStarted === entry.epoch
  && entry.ready?.digest === own.digest;

/** Both records are in: only a target that gave up makes the source ask for an abort. */
function whileReady(view: SourceView, entry: VmEntry): SourceStep {
  return view.targetGaveUp && entry.ready !== null ? { kind: 'propose-abort' } : { kind: 'wait' };
}
