/** Replays a load through the pools' size rule, and through fixed sizes. Pure. */
import { nextSize, type SizeRule, type Sizing } from '../../../runners/control/pools/size-rule.ts';

export interface Replay extends SizeRule {
  readonly stepMs: number;
  readonly bootMs: number;
  readonly warmUpMs: number;
}

export interface Score {
  readonly meanSize: number;
  /** The share of the time in which the load is above 100 % of the members that serve. */
  readonly overloadedPercent: number;
}

/** `loads` are in percent of one member, one for each step. */
export function replayRule(loads: readonly number[], replay: Replay): Score {
  const { stepMs, bootMs, warmUpMs, min } = replay;
  let sizing: Sizing = { size: min, demands: [] };
  let servesFromMs = Array<number>(min).fill(-Infinity);
  let [sizeSum, overloadedCount] = [0, 0];
  for (const [step, load] of loads.entries()) {
    const [startMs, endMs] = [step * stepMs, (step + 1) * stepMs];
    const servingCount = servesFromMs.filter((atMs) => atMs <= startMs).length;
    const warmCount = servesFromMs.filter((atMs) => atMs + warmUpMs <= startMs).length;
    sizeSum += sizing.size;
    if (load > 100 * servingCount) overloadedCount += 1;
    // The rule sees a step only after it, and cannot see the load beyond a full CPU.
    const total = warmCount * Math.min(100, load / servingCount);
    sizing = nextSize(replay, sizing, { total, isComplete: warmCount === servingCount }, endMs);
    servesFromMs =
      Array.from({ length: sizing.size }, (_, at) => servesFromMs[at] ?? endMs + bootMs);
  }
  return {
    meanSize: sizeSum / loads.length, overloadedPercent: 100 * overloadedCount / loads.length,
  };
}

export const replayFixed = (loads: readonly number[], size: number): Score => ({
  meanSize: size,
  overloadedPercent: 100 * loads.filter((load) => load > 100 * size).length / loads.length,
});

/** The smallest fixed size that is overloaded no more than that, chosen with hindsight. */
export function bestFixed(loads: readonly number[], overloadedPercent: number): Score {
  for (let size = 1; ; size += 1) {
    const score = replayFixed(loads, size);
    if (score.overloadedPercent <= overloadedPercent) return score;
  }
}
