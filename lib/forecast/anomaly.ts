/** Finds values that depart from their own past. Pure. */
import type { Anomaly } from '../../contracts/forecast/history.ts';
import { quantile } from '../quantile.ts';

/** Past values that are needed for a judgement. */
const pastCountMin = 12;
/** A departure is at least this share of the usual value, however steady the past was. */
const changeShareMin = 0.3;

/**
 * Judges the last value. It departs if it lies outside the past's p2 to p98 by more than half of
 * that side's width, and differs from the median by at least `changeMin`.
 */
export function anomalyOf(
  measure: Anomaly['measure'], values: readonly number[], changeMin = 0,
): Anomaly | null {
  // Without its latest eighth, or a lasting departure would at once count as usual.
  const past = values.slice(0, -Math.max(1, Math.floor(values.length / 8)));
  const value = values.at(-1) ?? NaN;
  if (past.length < pastCountMin) return null;
  const usual = quantile(past, 0.5);
  const edge = quantile(past, value < usual ? 0.02 : 0.98);
  const allowed = Math.max(1.5 * Math.abs(edge - usual), changeShareMin * usual, changeMin);
  return Math.abs(value - usual) > allowed ? { measure, value, usual } : null;
}

/** Medians of consecutive blocks of samples; the last block ends with the last sample. */
export const blockMedians = (samples: readonly number[], length: number): number[] =>
  Array.from({ length: Math.floor(samples.length / length) }, (_, at) => {
    const start = samples.length % length + at * length;
    return quantile(samples.slice(start, start + length), 0.5);
  });
