/**
 * Follows a migration until it ends. A terminal gets one redrawn line; other outputs get a line per
 * significant change. Ctrl-C stops watching, never the migration.
 */
import { CodedError } from '../contracts/failures.ts';
import type { FailureCode } from '../contracts/failures.ts';
import type { MigrationId } from '../contracts/identity.ts';
import type { MigrationOutcome } from '../contracts/migration.ts';
import type { MigrationView, Workflows } from '../client/backend.ts';
import { failureOfError } from '../client/failure-of-error.ts';
import type { TextSink } from './output.ts';
import { printable } from './output.ts';
import {
  adviceLines, convergenceAdvice, type ConvergenceAdvice,
} from '../client/convergence-advice.ts';
import { nextView, progressLine } from './progress.ts';
import type { ProgressView } from './progress.ts';

/** Fast enough to read; a query costs the worker a few milliseconds. */
const pollEveryMs = 500;
/** Plain lines: one at each change of phase, and one this often. */
export const plainLineEveryMs = 5_000;
/** Polling survives an outage of Temporal or the worker for this long. */
const silenceMsMax = 120_000;
/** Guests have busy moments, so advice appears only after this many polls in a row. */
const adviseAfterPolls = 4;
/** Failure codes that indicate an outage. */
const silentCodes: readonly FailureCode[] = [
  'temporal/unreachable', 'control/unreachable', 'host/unreachable', 'internal'];

/** The clock, replaceable in tests. */
export interface WatchClock {
  readonly now: () => number;
  readonly sleep: (ms: number) => Promise<void>;
}

/** Draws views on a sink. */
export class ProgressDisplay {
  readonly #sink: TextSink;
  readonly #now: () => number;
  #shown: ProgressView | null = null;
  #lastLineAtMs = -Infinity;
  #lastPhase = '';
  #drawn = false;
  #badPolls = 0;

  constructor(sink: TextSink, now: () => number) {
    this.#sink = sink;
    this.#now = now;
  }

  /** The snapshot last shown. */
  get view(): ProgressView | null {
    return this.#shown;
  }

  /** Draws a migration. `migration` is its name in advice. */
  show(view: MigrationView, migration: string): void {
    this.#shown = nextView(
      this.#shown, { status: view.status, heartbeat: null, check: view.check });
    this.#advise(convergenceAdvice({ migration, status: view.status }));
    const line = printable(progressLine(this.#shown, this.#sink.columns));
    if (this.#sink.columns !== null) {
      this.#sink.write(`\r\u001b[2K${line}`);
      this.#drawn = true;
      return;
    }
    const due = this.#now() - this.#lastLineAtMs >= plainLineEveryMs;
    if (!due && this.#lastPhase === this.#shown.phase) return;
    this.#lastLineAtMs = this.#now();
    this.#lastPhase = this.#shown.phase;
    this.#sink.write(`${line}\n`);
  }

  /** Warns once that the migration will not converge, and again if it had recovered between. */
  #advise(advice: ConvergenceAdvice | null): void {
    this.#badPolls = advice === null ? 0 : this.#badPolls + 1;
    if (advice === null || this.#badPolls !== adviseAfterPolls) return;
    this.end();
    for (const line of adviceLines(advice)) this.#sink.write(`${printable(line)}\n`);
  }

  /** Ends the redrawn line. */
  end(): void {
    if (this.#drawn) this.#sink.write('\r\u001b[2K');
    this.#drawn = false;
  }
}

/** Rethrows unless the error is an outage within the time limit; returns when that began. */
export function silenceSince(
  { error, sinceMs, clock }: { error: unknown; sinceMs: number | null; clock: WatchClock },
): number {
  const { code, detail } = failureOfError(error);
  if (!silentCodes.includes(code)) throw error;
  const since = sinceMs ?? clock.now();
  if (clock.now() - since <= silenceMsMax) return since;
  throw new CodedError('temporal/unreachable', `${detail}; the operation continues`, error);
}

/** Waits for the end, through restarts of Temporal. */
async function outcomeThroughSilence(
  { workflows, migration, clock }:
    { workflows: Workflows; migration: MigrationId; clock: WatchClock },
): Promise<MigrationOutcome> {
  let sinceMs: number | null = null;
  for (;;) {
    const askedAtMs = clock.now();
    try {
      return await workflows.outcomeOf(migration);
    } catch (error) {
      // A long poll that stayed open shows that Temporal was reachable meanwhile.
      if (clock.now() - askedAtMs > silenceMsMax / 2) sinceMs = null;
      sinceMs = silenceSince({ error, sinceMs, clock });
      await clock.sleep(pollEveryMs);
    }
  }
}

/**
 * Watches until the migration ends. Throws migration/unknown, migration/cancelled (terminated
 * externally), or temporal/unreachable after a two-minute outage, which does not stop the
 * migration.
 */
export async function watchMigration({ workflows, migration, sink, clock }: {
  readonly workflows: Workflows; readonly migration: MigrationId; readonly sink: TextSink;
  readonly clock: WatchClock;
}): Promise<MigrationOutcome> {
  const display = new ProgressDisplay(sink, clock.now);
  const ended = outcomeThroughSilence({ workflows, migration, clock }).then(
    (outcome) => ({ outcome }), (error: unknown) => ({ error }));
  let sinceMs: number | null = null;
  try {
    for (;;) {
      const seen = await Promise.race([ended, workflows.viewMigration(migration).then(
        (view) => ({ view }), (failure: unknown) => ({ failure }))]);
      if ('outcome' in seen) return seen.outcome;
      if ('error' in seen) throw seen.error;
      if ('view' in seen) {
        sinceMs = null;
        display.show(seen.view, migration);
      } else {
        sinceMs = silenceSince({ error: seen.failure, sinceMs, clock });
      }
      await Promise.race([clock.sleep(pollEveryMs), ended]);
    }
  } finally {
    display.end();
  }
}
