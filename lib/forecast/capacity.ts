/** When a growing resource runs full, if its use is a random walk with drift. Pure. */
import { dayMs, hourMs } from '../../contracts/forecast/history.ts';
import { mean } from './forecaster.ts';

/** Hourly values needed for any forecast; days needed before daily peaks replace them. */
export const hoursMin = 6;
const daysMin = 5;
/** Nothing is forecast further ahead. */
const aheadMsMax = 5 * 365 * dayMs;
/** The normal distribution's p90. */
const z = 1.2816;

export type Observation = readonly [atMs: number, used: number];

export interface Exhaustion {
  readonly growthPerDay: number;
  /** The p10, p50 and p90 of the time until it is full; null for more than five years. */
  readonly earliestMs: number | null;
  readonly likelyMs: number | null;
  readonly latestMs: number | null;
}

/** Peaks of the 24-hour periods that end with the last value; they hide the daily cycle. */
function dailyPeaks(hourly: readonly Observation[]): Observation[] {
  const endMs = hourly.at(-1)![0];
  const peaks = new Map<number, number>();
  for (const [atMs, used] of hourly) {
    const dayEndMs = endMs - Math.floor((endMs - atMs) / dayMs) * dayMs;
    peaks.set(dayEndMs, Math.max(used, peaks.get(dayEndMs) ?? 0));
  }
  // The first period is incomplete.
  return [...peaks].slice(1);
}

/** `hourly` is in order of time and may have gaps. Null if it is too short. */
export function exhaustionOf(hourly: readonly Observation[], free: number): Exhaustion | null {
  const known = hourly.filter(([, used]) => Number.isFinite(used));
  if (known.length < hoursMin) return null;
  const peaks = dailyPeaks(known);
  const series = peaks.length >= daysMin ? peaks : known;
  const [first, last] = [series[0]!, series.at(-1)!];
  const spanMs = last[0] - first[0];
  const drift = (last[1] - first[1]) / spanMs;
  const variance = mean(series.slice(1).map(([atMs, used], at) => {
    const [beforeMs, before] = series[at]!;
    return (used - before - drift * (atMs - beforeMs)) ** 2 / (atMs - beforeMs);
  })) * (series.length - 1) / (series.length - 2);
  const headroom = free - (series === peaks ? last[1] - known.at(-1)![1] : 0);
  const fullIn = (deviations: number): number | null => {
    for (let ms = 0; ms <= aheadMsMax; ms += Math.max(hourMs, ms / 200)) {
      // The second term is the uncertainty of the drift itself.
      const spread = Math.sqrt(variance * (ms + ms * ms / spanMs));
      if (drift * ms + deviations * spread >= headroom) return ms;
    }
    return null;
  };
  return {
    growthPerDay: drift * dayMs, earliestMs: fullIn(z), likelyMs: fullIn(0), latestMs: fullIn(-z),
  };
}
