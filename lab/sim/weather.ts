/**
 * Which faults a simulated group meets and how often: drawn from the seed, so that some runs are
 * calm but for one thing and others have everything at once.
 */
import type { Random } from './random.ts';

/** Faults of the surroundings. Each must have hit in a run, or the run proves nothing about it. */
export const surroundingFaults = [
  'loss', 'duplication', 'reordering', 'one-way', 'partial', 'split', 'crash', 'power-cut',
  'lost-writes', 'clock',
] as const;
export type SurroundingFault = typeof surroundingFaults[number];

export interface Weather {
  readonly lossRate: number;
  readonly duplicationRate: number;
  /** Delay of most messages; far apart means much reordering. */
  readonly delayMs: readonly [number, number];
  /** One message in a hundred takes up to so long. */
  readonly lateMs: number;
  readonly writeMs: readonly [number, number];
  /** Mean time between faults of each kind. */
  readonly everyMs: Readonly<Record<'one-way' | 'partial' | 'split' | 'crash' | 'clock', number>>;
  /** Mean length of a cut or of a member's absence. */
  readonly lastsMs: number;
  /** Clocks run up to so many times too fast or too slow; default 2. */
  readonly clockRateMax?: number;
}

export function drawWeather(random: Random): Weather {
  const rate = (max: number): number => (random.isHit(0.3) ? 0.002 : random.between(0.002, max));
  const every = (): number => random.pick([500, 2_000, 8_000]);
  const delayMs = random.between(0.5, 20);
  return {
    lossRate: rate(0.1), duplicationRate: rate(0.1),
    delayMs: [delayMs, delayMs * random.between(1.2, 6)], lateMs: random.between(50, 1_000),
    writeMs: [0.1, random.pick([1, 5, 40])],
    everyMs: {
      'one-way': every(), partial: every(), split: every(), crash: every(), clock: every(),
    },
    lastsMs: random.pick([100, 500, 3_000]),
  };
}

/** After the healing: nothing is lost and nobody falls. Clocks go on at their rates. */
export const calmWeather = (weather: Weather): Weather => ({
  ...weather, lossRate: 0, duplicationRate: 0, lateMs: 50,
  everyMs: {
    'one-way': Infinity, partial: Infinity, split: Infinity, crash: Infinity, clock: Infinity },
});
