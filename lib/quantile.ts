/** Quantiles of measurements. The result is always one of the values; nothing is interpolated. */

/**
 * The value at quantile `q` (0 to 1) by nearest rank, or 0 without values. Where `q` falls exactly
 * between two values, as the median of an even count does, `tie` chooses.
 */
export function quantile(
  values: readonly number[], q: number, tie: 'lower' | 'upper' = 'lower',
): number {
  const position = q * values.length;
  const rank = tie === 'lower' ? Math.ceil(position) - 1 : Math.floor(position);
  return values.toSorted((a, b) => a - b)[Math.min(Math.max(0, rank), values.length - 1)] ?? 0;
}

/** The median of the values that were measured; null when none was. */
export function medianOfKnown(
  values: readonly (number | null | undefined)[], tie?: 'lower' | 'upper',
): number | null {
  const known = values.filter((value) => typeof value === 'number');
  return known.length === 0 ? null : quantile(known, 0.5, tie);
}
