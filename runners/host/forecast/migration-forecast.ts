/**
 * Forecasts for one outgoing migration. It measures the path, gives the ETA its range, judges the
 * deadline and delays a switchover that a slower path would push over its budget.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { deadlineFit } from '../../../contracts/forecast/forecast.ts';
import type {
  ForecastRecord, Quantiles, RateForecast, TimeRange,
} from '../../../contracts/forecast/forecast.ts';
import type {
  MigrationPolicy, SessionCommand, SessionOutcome, SessionProgress,
} from '../../../contracts/migration.ts';
import { formatMillis } from '../../../contracts/units.ts';
import type { SourceSnapshot } from '../../data-plane/sessions.ts';
import { closingMs } from '../migration/progress/eta.ts';
import type { PathHistory } from './path-history.ts';

const measureEveryMs = 250;
/** The engine's ETA rests on a mean over this time (native/session/src/source/rates.rs). */
const averageMs = 5_000;
/** The ETA's own error on a constant link, and that of the steps after the copy. */
const [etaErrorShare, closingSlackMs] = [0.15, 1_500];
/** A switchover waits this long for a pass that fits at p10, then for one that fits at all. */
const [cautiousWaitMs, waitMsMax] = [5_000, 15_000];
const passPollMs = 10;

/** The range of an ETA that assumes `rate`, if the path follows the forecast. Pure. */
export const etaRange = (etaMs: number, rate: number, { p10, p90 }: Quantiles): TimeRange => ({
  lowMs: Math.max(0, etaMs - closingMs) * Math.min(1, rate / p90) * (1 - etaErrorShare),
  highMs: etaMs * Math.max(1, rate / p10) * (1 + etaErrorShare) + closingSlackMs,
});

/** Whether the path, and not the hosts, limited the transfer between two samples. Pure. */
export function isPathBusy(before: SessionProgress, now: SessionProgress): boolean {
  if (before.phase !== now.phase || before.paused || now.paused) return false;
  const sent = now.bytesOnWire - before.bytesOnWire;
  if ((now.bytesHeld ?? 0) - (before.bytesHeld ?? 0) > sent) return false;
  if (now.phase === 'memory') return now.bytesPlanned > now.bytesDone && now.bytesDone > 0;
  // A mirror that passes over holes makes progress without sending.
  const passed = now.diskBytesDone - before.diskBytesDone;
  return now.phase === 'disk' && now.diskBytesDone > 0 && now.diskBytesDone < now.diskBytesTotal
    && sent >= passed / 20;
}

export interface FollowedMigration {
  readonly policy: MigrationPolicy;
  /** Both are null once the session is closed. */
  readonly progress: () => SessionProgress | null;
  readonly snapshot: () =>
    Pick<SourceSnapshot, 'bytesLeft' | 'sendBytesPerSecond' | 'stream'> | null;
}

export interface MigrationForecastParts extends FollowedMigration {
  readonly path: PathHistory;
  readonly isOn: () => boolean;
  readonly onError: (error: unknown) => void;
  readonly record: (record: Omit<ForecastRecord, 'atMs' | 'vm' | 'path'>) => ForecastRecord;
}

export class MigrationForecast {
  readonly #parts: MigrationForecastParts;
  readonly #startedAtMs = Date.now();
  readonly #timer = setInterval(() => {
    try {
      this.#measure();
    } catch (error) {
      this.#stopMeasuring();
      this.#parts.onError(error);
    }
  }, measureEveryMs).unref();
  readonly #records: Partial<Record<'eta' | 'deadline' | 'switchover', ForecastRecord>> = {};
  #limit: number;
  #budgetMs: number;
  #deadlineAtMs: number;
  #last: { readonly atMs: number; readonly progress: SessionProgress } | null = null;
  #recent = { bytes: 0, ms: 0 };

  constructor(parts: MigrationForecastParts) {
    this.#parts = parts;
    this.#limit = parts.policy.bandwidthBytesPerSecond;
    this.#budgetMs = parts.policy.downtimeBudgetMs;
    this.#deadlineAtMs = this.#startedAtMs + parts.policy.deadlineMs;
  }

  /** Follows a command that the session has accepted. */
  commanded(command: SessionCommand): void {
    if (command.kind === 'set-downtime-budget') this.#budgetMs = command.downtimeBudgetMs;
    if (command.kind === 'set-deadline') this.#deadlineAtMs = Date.now() + command.deadlineMs;
    if (command.kind !== 'set-bandwidth') return;
    [this.#limit, this.#recent] = [command.bandwidthBytesPerSecond, { bytes: 0, ms: 0 }];
  }

  #measure(): void {
    const { path, policy } = this.#parts;
    const [progress, atMs, before] = [this.#parts.progress(), Date.now(), this.#last];
    path.senders.delete(this);
    if (progress === null) return this.#stopMeasuring();
    this.#last = { atMs, progress };
    if (before === null || !isPathBusy(before.progress, progress)) return;
    const [bytes, ms] = [progress.bytesOnWire - before.progress.bytesOnWire, atMs - before.atMs];
    const fade = Math.exp(-ms / averageMs);
    this.#recent = { bytes: this.#recent.bytes * fade + bytes, ms: this.#recent.ms * fade + ms };
    // A limited migration would measure its limit.
    if (this.#limit === 0 && policy.sharePercent === undefined) {
      void path.carried(bytes, ms / path.senders.add(this).size);
    }
    this.#recordRange(this.annotate(progress));
  }

  #stopMeasuring(): void {
    clearInterval(this.#timer);
    this.#parts.path.senders.delete(this);
  }

  /** This migration's present rate, and the forecast of its share of the path. */
  #outlook(ms: number): (RateForecast & { readonly rate: number }) | null {
    const { path, policy: { sharePercent = 100 } } = this.#parts;
    const forecast = path.forecast(ms);
    if (forecast === null || this.#recent.bytes <= 0) return null;
    const own = (rate: number): number => Math.min(
      rate * sharePercent / 100 / Math.max(1, path.senders.size), this.#limit || Infinity);
    return {
      ...forecast, p10: own(forecast.p10), p50: own(forecast.p50), p90: own(forecast.p90),
      rate: this.#recent.bytes / this.#recent.ms * 1e3,
    };
  }

  /** Adds the ETA's range and what it means for the deadline. */
  annotate(progress: SessionProgress): SessionProgress {
    const { etaMs, phase } = progress;
    if (etaMs === null || (phase !== 'disk' && phase !== 'memory')) return progress;
    const outlook = this.#outlook(etaMs);
    if (outlook === null) return progress;
    const range = etaRange(etaMs, outlook.rate, outlook);
    return { ...progress, etaRange: {
      ...range, by: outlook.by, deadline: deadlineFit(range, this.#deadlineAtMs - Date.now()) } };
  }

  /** Records the first range, and the first that does not fit the deadline, as total times. */
  #recordRange({ etaRange: range }: SessionProgress): void {
    if (range === undefined) return;
    const elapsedMs = Date.now() - this.#startedAtMs;
    const total = {
      by: range.by, lowMs: elapsedMs + range.lowMs, highMs: elapsedMs + range.highMs,
      limitMs: this.#deadlineAtMs - this.#startedAtMs, actualMs: null,
    };
    this.#records.eta ??= this.#parts.record({ ...total, decision: 'eta', action: 'shown' });
    if (range.deadline === 'fits') return;
    this.#records.deadline ??=
      this.#parts.record({ ...total, decision: 'deadline', action: `warned: ${range.deadline}` });
  }

  /** Time for the largest remainder seen within `ms`; the remainder falls during each round. */
  async #longestPassMs(ms: number): Promise<number> {
    let longestMs = 0;
    for (const untilMs = Date.now() + ms; ; await sleep(passPollMs)) {
      const { bytesLeft = 0, sendBytesPerSecond: rate = 0 } = this.#parts.snapshot() ?? {};
      if (rate > 0) longestMs = Math.max(longestMs, bytesLeft / rate * 1e3);
      if (Date.now() >= untilMs) return longestMs;
    }
  }

  /**
   * Called when the engine is ready to switch over. Its rounds go on meanwhile, and the wait is
   * bounded, so a wrong forecast costs time and never the migration.
   */
  async awaitSwitchover(): Promise<void> {
    // The remaining rounds do not fill the path.
    this.#stopMeasuring();
    const outlook = this.#outlook(0);
    if (outlook === null || !this.#parts.isOn() || this.#parts.snapshot()?.stream) return;
    const slowdown = Math.max(1, outlook.rate / outlook.p10);
    const beganMs = Date.now();
    const firstMs = await this.#longestPassMs(0);
    let [passMs, waitedMs] = [firstMs, 0];
    const fits = (): boolean => (waitedMs < cautiousWaitMs
      ? passMs * slowdown <= this.#budgetMs || slowdown === 1
      : passMs <= Math.max(firstMs, this.#budgetMs));
    while (!fits() && waitedMs < waitMsMax && Date.now() + waitMsMax < this.#deadlineAtMs) {
      passMs = await this.#longestPassMs(Math.min(1_000, this.#budgetMs));
      waitedMs = Date.now() - beganMs;
    }
    this.#records.switchover = this.#parts.record({
      decision: 'switchover', by: outlook.by, limitMs: this.#budgetMs, actualMs: null,
      // Rounds go on until the VM stops, and may leave next to nothing.
      lowMs: 0, highMs: passMs * slowdown,
      action: waitedMs === 0 ? 'at once' : `waited ${formatMillis(waitedMs)}`,
    });
  }

  /** Completes the records, and returns the outcome with the first range in its prediction. */
  ended(outcome: SessionOutcome): SessionOutcome {
    this.#stopMeasuring();
    if (outcome.kind !== 'handed-over') return outcome;
    const { figures } = outcome;
    const { eta, deadline, switchover } = this.#records;
    for (const record of [eta, deadline]) if (record) record.actualMs = figures.totalMs;
    if (switchover) switchover.actualMs = figures.downtimeParts.lastPassMs;
    if (eta === undefined || figures.predicted === undefined) return outcome;
    const totalRange = { lowMs: eta.lowMs, highMs: eta.highMs };
    return { ...outcome, figures: { ...figures, predicted: { ...figures.predicted, totalRange } } };
  }
}
