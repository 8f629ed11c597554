/** The size rule, and its replay in the benchmark. */
import { expect, it } from 'vitest';
import { bestFixed, replayRule } from '../../lab/bench/pool/replay.ts';
import { sumOfRows } from '../../lab/bench/pool/trace.ts';
import { nextSize, type Sizing } from '../../runners/control/pools/size-rule.ts';

const rule = { min: 1, max: 20, target: 60, shrinkAfterMs: 0 };

it.each([
  [655, true, 10], [545, true, 10], [665, true, 12], [535, true, 9], [0, true, 1], [1e308, true, 20], [0, false, 10], [900, false, 15],
])('ten members under a load of %d (complete: %s) become %d', (total, isComplete, size) => {
  expect(nextSize(rule, { size: 10, demands: [] }, { total, isComplete }, 0).size).toBe(size);
});

it('covers the peak of the window with a bounded memory, and obeys a lower max at once', () => {
  const slow = { ...rule, shrinkAfterMs: 60 };
  const totals = Array.from({ length: 2_000 }, (_, step) => 1_200 * Math.abs(Math.sin(step / 99) * Math.sin(step)));
  let sizing: Sizing = { size: 1, demands: [] };
  for (const [step, total] of totals.entries()) {
    sizing = nextSize(slow, sizing, { total, isComplete: true }, step);
    expect(66 * sizing.size).toBeGreaterThanOrEqual(Math.max(...totals.slice(Math.max(0, step - 60), step + 1)));
    expect(sizing.demands.length).toBeLessThanOrEqual(rule.max);
  }
  expect(nextSize({ ...slow, max: 2 }, sizing, { total: 0, isComplete: false }, totals.length).size).toBe(2);
});

it('replays merged rows of a trace, and charges the rule for the time of a boot', () => {
  const loads = sumOfRows([[50, 50, 60], [50, 40, 60]], 10);
  expect(loads).toEqual([60, 120, 120, 120, 120]);
  expect(replayRule(loads, { ...rule, stepMs: 10, bootMs: 10, warmUpMs: 0 })).toEqual({ meanSize: 1.6, overloadedPercent: 40 });
  expect(bestFixed(loads, 40)).toEqual({ meanSize: 2, overloadedPercent: 0 });
});
