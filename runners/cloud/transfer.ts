/** The state of one upload or download: its cursor, its progress and its bandwidth limit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Context } from '@temporalio/activity';
import type { CopyCursor, CopyResult, CopyStep } from '../../contracts/cloud/activities.ts';
import type { CloudAdapter } from '../../contracts/cloud/adapter.ts';
import { timing } from '../../contracts/limits.ts';
import type { SessionProgress } from '../../contracts/migration.ts';
import type { Repository } from '../../lib/repository/repository.ts';

export interface Ends {
  readonly adapter: CloudAdapter;
  readonly repository: Repository;
}

const start: CopyCursor =
  { diskIndex: 0, write: null, bytesSent: 0, changedBytes: 0, disks: [], sequence: 0 };

export class Transfer {
  readonly signal: AbortSignal;
  cursor: CopyCursor;
  /** Payload of the whole round, once it is known. */
  bytesPlanned = 0;
  /** Payload that was moved but is not yet behind the cursor. */
  bytesAhead = 0;
  readonly #step: CopyStep;
  readonly #startedAtMs = performance.now();
  readonly #bytesAtStart: number;
  #nextFreeMs = 0;

  constructor(step: CopyStep, cursor: CopyCursor, signal: AbortSignal) {
    this.#step = step;
    this.cursor = cursor;
    this.signal = signal;
    this.#bytesAtStart = this.#bytesDone;
  }

  get #bytesDone(): number {
    return this.cursor.bytesSent + (this.cursor.write?.bytesSent ?? 0) + this.bytesAhead;
  }

  /** Waits until the bandwidth limit has room for so many bytes. */
  async pace(bytes: number): Promise<void> {
    this.signal.throwIfAborted();
    const { bandwidthBytesPerSecond: limit } = this.#step;
    if (limit === 0) return;
    const nowMs = performance.now();
    const turnMs = Math.max(nowMs, this.#nextFreeMs);
    this.#nextFreeMs = turnMs + bytes / limit * 1_000;
    await sleep(turnMs - nowMs, null, { signal: this.signal });
  }

  progress(): SessionProgress {
    const { round, bytesBefore } = this.#step;
    const bytesDone = this.#bytesDone;
    const bytesPlanned = Math.max(this.bytesPlanned, bytesDone);
    const rate = (bytesDone - this.#bytesAtStart) / (performance.now() - this.#startedAtMs) * 1_000;
    return {
      version: 1, phase: 'disk', paused: false, round, bytesPlanned, bytesDone,
      bytesOnWire: bytesBefore + bytesDone, diskBytesTotal: bytesPlanned, diskBytesDone: bytesDone,
      dirtyBytesPerSecond: 0, sendBytesPerSecond: rate, estimatedDowntimeMs: null,
      etaMs: rate > 0 ? (bytesPlanned - bytesDone) / rate * 1_000 : null,
      convergence: '', mirrorMode: 'none',
    };
  }
}

/**
 * Runs a transfer as an activity. A retry resumes at the last heartbeat's cursor; a cancellation
 * returns the cursor, so that a paused migration resumes there too.
 */
export async function runTransfer(
  step: CopyStep, copy: (transfer: Transfer) => Promise<void>,
): Promise<CopyResult> {
  const context = Context.current();
  const { cancellationSignal: signal } = context;
  const last = context.info.heartbeatDetails as { readonly cursor: CopyCursor } | undefined;
  const transfer = new Transfer(step, last?.cursor ?? step.cursor ?? start, signal);
  const beat = (): void => context.heartbeat({ ...transfer.progress(), cursor: transfer.cursor });
  const timer = setInterval(beat, timing.heartbeatEveryMs);
  const isDone = await copy(transfer).then(() => true, (error: unknown) => {
    if (signal.aborted) return false;
    beat();
    throw error;
  }).finally(() => clearInterval(timer));
  return { isDone, cursor: transfer.cursor, progress: transfer.progress() };
}
