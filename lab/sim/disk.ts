/** The simulated disk of one member: what was written is durable a while later, in order. */
import type { Shell } from '../../runners/group/engine-driver.ts';
import type { Random } from './random.ts';
import type { Timeline } from './timeline.ts';

type Changes<Entry> = Parameters<Shell<never, Entry, never>['write']>[0];

interface Write<Entry> {
  readonly changes: Changes<Entry>;
  readonly whenDurable: () => void;
}

export class SimulatedDisk<Entry> {
  private durable: Entry[] = [];
  private underway: Write<Entry>[] = [];
  private readonly random: Random;
  private readonly timeline: Timeline;
  /** When the last of the writes under way ends. */
  private busyUntilMs = 0;

  constructor(random: Random, timeline: Timeline) {
    this.random = random;
    this.timeline = timeline;
  }

  write(
    changes: Changes<Entry>, whenDurable: () => void, writeMs: readonly [number, number],
  ): void {
    const { timeline } = this;
    const write = { changes, whenDurable };
    this.underway.push(write);
    const startMs = Math.max(timeline.nowMs, this.busyUntilMs);
    this.busyUntilMs = startMs + this.random.between(...writeMs);
    timeline.in(this.busyUntilMs - timeline.nowMs, () => {
      // A crash has taken it away, or kept it without telling.
      if (this.underway[0] !== write) return;
      this.underway.shift();
      this.keep(changes);
      whenDurable();
    });
  }

  private keep(changes: Changes<Entry>): void {
    for (const change of changes) {
      if (change.kind === 'persist') this.durable.push(change.entry);
      else this.durable = [...change.entries];
    }
  }

  /**
   * Power is gone: some of the changes under way were durable already, perhaps not all of one
   * write; the rest never will be.
   */
  losePower(): { readonly lostCount: number } {
    const changes = this.underway.flatMap((write) => write.changes);
    const keptCount = this.random.below(changes.length + 1);
    this.keep(changes.slice(0, keptCount));
    this.underway = [];
    this.busyUntilMs = 0;
    return { lostCount: changes.length - keptCount };
  }

  read(): readonly Entry[] {
    return this.durable;
  }
}
