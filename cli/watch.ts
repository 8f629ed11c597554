/**
 * Progress display of a watched migration. A terminal gets one redrawn line; other outputs get a
 * line per significant change.
 */
import { adviceLines, convergenceAdvice } from '../client/diagnosis/convergence-advice.ts';
import type { ConvergenceAdvice } from '../client/diagnosis/convergence-advice.ts';
import type { MigrationView } from '../client/temporal/migration.ts';
import { printable, type TextSink } from './output.ts';
import { nextView, progressLine, type ProgressView } from './progress.ts';

/** Plain lines: one at each change of phase, and one this often. */
export const plainLineEveryMs = 5_000;
/** Guests have busy moments, so advice appears only after this many polls in a row. */
const adviseAfterPolls = 4;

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
