/** The simulated network: loses, repeats, delays and reorders messages, and has cuts that end. */
import type { MemberId } from '../../runners/group/engine-driver.ts';
import type { Random } from './random.ts';
import type { Timeline } from './timeline.ts';
import type { SurroundingFault, Weather } from './weather.ts';

export interface NetworkOptions {
  readonly memberCount: number;
  readonly random: Random;
  readonly timeline: Timeline;
  readonly onHit: (fault: SurroundingFault) => void;
}

export class Network {
  weather: Weather;
  private readonly options: NetworkOptions;
  /** What has cut the way from one member to another, and until when; by `from * count + to`. */
  private readonly cuts: ({ readonly untilMs: number; readonly by: SurroundingFault } | undefined)[]
    = [];
  /** When the newest message on each way arrives: one that arrives earlier overtakes it. */
  private readonly newestMs: number[] = [];

  constructor(options: NetworkOptions, weather: Weather) {
    this.options = options;
    this.weather = weather;
  }

  private way(from: MemberId, to: MemberId): number {
    return from * this.options.memberCount + to;
  }

  /** Calls `deliver` for each time that the message arrives. */
  carry(from: MemberId, to: MemberId, deliver: () => void): void {
    const { random, timeline, onHit } = this.options;
    const { lossRate, duplicationRate, delayMs, lateMs } = this.weather;
    const way = this.way(from, to);
    const cut = this.cuts[way];
    if (cut !== undefined && cut.untilMs > timeline.nowMs) return onHit(cut.by);
    if (random.isHit(lossRate)) return onHit('loss');
    const copies = random.isHit(duplicationRate) ? 2 : 1;
    if (copies === 2) onHit('duplication');
    for (let copy = 0; copy < copies; copy += 1) {
      const late = random.isHit(0.01) ? random.between(0, lateMs) : 0;
      const delay = random.between(...delayMs) + late;
      const atMs = timeline.nowMs + delay;
      if (atMs < (this.newestMs[way] ?? 0)) onHit('reordering');
      else this.newestMs[way] = atMs;
      timeline.in(delay, deliver);
    }
  }

  /** Cuts ways of its kind between members chosen by chance. */
  cut(by: 'one-way' | 'partial' | 'split', lastsMs: number): void {
    const { random, timeline, memberCount } = this.options;
    const untilMs = timeline.nowMs + lastsMs;
    const side = Array.from({ length: memberCount }, () => random.isHit(0.5));
    const one = random.below(memberCount);
    for (let from = 0; from < memberCount; from += 1) {
      for (let to = 0; to < memberCount; to += 1) {
        const isCut = {
          // One is not heard by some, but hears them.
          'one-way': () => from === one && side[to] === true,
          // Some don't reach one of the others, though third ones reach both.
          partial: () => (from === one && side[to] === true) || (to === one && side[from] === true),
          split: () => side[from] !== side[to],
        }[by]();
        if (isCut && from !== to) this.cuts[this.way(from, to)] = { untilMs, by };
      }
    }
  }

  heal(): void {
    this.cuts.length = 0;
  }
}
