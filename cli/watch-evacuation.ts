/** Progress display of an evacuation: one overall line, and one for each finished VM. */
import type { EvacuationRow } from '../contracts/evacuation.ts';
import { formatMillis } from '../contracts/units.ts';
import type { EvacuationView } from '../client/temporal/evacuation.ts';
import { printable } from './output.ts';
import type { TextSink } from './output.ts';
import { percentBar } from './progress.ts';
import { plainLineEveryMs } from './watch.ts';

const hasEnded = ({ state }: EvacuationRow): boolean =>
  state === 'moved' || state === 'left' || state === 'skipped';

/** A VM's row as text. */
export function rowText(row: EvacuationRow, view: EvacuationView): string {
  const { vm, state, target, startedAtMs, endedAtMs, failure, migration } = row;
  if (state === 'moved') {
    return `${vm} → ${target ?? '?'} in ${formatMillis((endedAtMs ?? 0) - (startedAtMs ?? 0))}`;
  }
  if (state === 'moving') {
    const move = migration === null ? undefined : view.moves.get(migration);
    const etaMs = move?.progress?.etaMs ?? null;
    return `${vm} → ${target ?? '?'} ${move === undefined ? 'starting'
      : `${move.percent.toFixed(1)} % ${move.phase}`}`
      + (etaMs === null ? '' : `, ETA ${formatMillis(etaMs)}`);
  }
  return failure === null ? `${vm} ${state}`
    : `${vm} ${state}: ${failure.message} (${failure.code}): ${failure.detail}`;
}

/** Overall progress in one line. `percent` is the highest shown so far. */
export function evacuationLine({ status, progress }: EvacuationView, percent: number): string {
  const { counts, etaMs } = progress;
  const label = status.paused ? 'paused'
    : status.opensAtMs === null ? status.phase
      : `window opens ${new Date(status.opensAtMs).toISOString().replace(/:\d+\.\d+Z$/, 'Z')}`;
  return [
    percentBar(percent), label, `${counts.moved} of ${status.rows.length} moved`,
    ...(['moving', 'waiting', 'busy', 'left', 'skipped'] as const)
      .flatMap((state) => (counts[state] === 0 ? [] : [`${counts[state]} ${state}`])),
    ...(etaMs === null ? ['ETA: estimating'] : [`ETA ${formatMillis(etaMs)}`]),
  ].join('  ');
}

export class EvacuationDisplay {
  readonly #sink: TextSink;
  readonly #now: () => number;
  readonly #printed = new Set<string>();
  #percent = 0;
  #lastLineAtMs = -Infinity;

  constructor(sink: TextSink, now: () => number) {
    this.#sink = sink;
    this.#now = now;
  }

  show(view: EvacuationView): void {
    this.#percent = Math.max(this.#percent, view.progress.percent);
    const { columns } = this.#sink;
    for (const row of view.status.rows.filter(hasEnded)) {
      const key = `${row.vm} ${row.state} ${row.attempts}`;
      if (this.#printed.has(key)) continue;
      this.#printed.add(key);
      this.end();
      this.#sink.write(`${printable(rowText(row, view))}\n`);
    }
    const line = printable(evacuationLine(view, this.#percent));
    if (columns !== null) {
      this.#sink.write(`\r\u001b[2K${line.slice(0, Math.max(0, columns - 1))}`);
    } else if (this.#now() - this.#lastLineAtMs >= plainLineEveryMs) {
      this.#lastLineAtMs = this.#now();
      this.#sink.write(`${line}\n`);
    }
  }

  /** Ends the redrawn line. */
  end(): void {
    if (this.#sink.columns !== null) this.#sink.write('\r\u001b[2K');
  }
}
