/** How many members a load needs. Pure. */
import type { Demand } from '../../../contracts/pools/pool.ts';

/** A load that is this near the target changes nothing. */
export const tolerance = 0.1;

export interface SizeRule {
  readonly min: number;
  readonly max: number;
  /** The load that one member should take. */
  readonly target: number;
  readonly shrinkAfterMs: number;
}

export interface Load {
  /** Of the whole pool, so that members which still boot are not asked for twice. */
  readonly total: number;
  /** If not, the total is a lower bound. */
  readonly isComplete: boolean;
}

export interface Sizing {
  readonly size: number;
  /** Falling in size, so there are never more than sizes, and a steady load changes none. */
  readonly demands: readonly Demand[];
}

/** Grows at once, and shrinks only to the highest demand of the last `shrinkAfterMs`. */
export function nextSize(
  { min, max, target, shrinkAfterMs }: SizeRule, before: Sizing, load: Load, nowMs: number,
): Sizing {
  const withinLimits = (size: number): number => Math.min(max, Math.max(min, size));
  // Rounded, because 2.1 / 0.3 is a little more than 7.
  const need = Number((load.total / target).toPrecision(12));
  const holds = Math.abs(need - before.size) <= tolerance * before.size
    || (!load.isComplete && need < before.size);
  const size = withinLimits(holds ? before.size : Math.ceil(need));
  const higher = before.demands
    .map((one) => ({ size: withinLimits(one.size), untilMs: one.untilMs ?? nowMs }))
    .filter((one) => one.size > size && one.untilMs > nowMs - shrinkAfterMs);
  return { size: higher[0]?.size ?? size, demands: [...higher, { size, untilMs: null }] };
}
