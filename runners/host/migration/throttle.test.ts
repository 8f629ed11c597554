import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { nextThrottle, Throttle, throttleLimit } from './throttle.ts';

const stuck = { state: 'pre-copy', paused: false, round: 5, convergence: 'flat-above-budget' } as const;

test.each([
  ['a round that leads nowhere halves what is left', {}, 75],
  ['once a round', { round: 4 }, 50],
  ['rounds that shrink keep it', { convergence: 'shrinking' }, 50],
  ['it stays as it is until the VM stands', { state: 'converged' }, 50],
  ['a paused move takes nothing', { paused: true }, 0],
  ['nor does one that has failed', { state: 'failed' }, 0],
] as const)('%s', (_, change, percent) => {
  expect(nextThrottle({ percent: 50, round: 4 }, { ...stuck, ...change }, 90).percent).toBe(percent);
});

test.each([-1, 100, 0.5, Number.NaN])('a limit of %d is refused', (percent) => {
  expect(() => throttleLimit(percent)).toThrow(/0 to 99/);
});

function throttleOf(percentMax: number, refused?: number) {
  const applied: number[] = [];
  let round = 0;
  const throttle = new Throttle({
    percentMax, log: pino({ level: 'silent' }), look: () => ({ ...stuck, round: round += 1 }),
    apply: async (percent) => {
      if (percent === refused) throw new Error('refused');
      applied.push(percent);
    },
  });
  return { throttle, applied };
}

test.each([
  ['rises to its limit and no further', 80, undefined, [50, 75, 80, 0]],
  ['touches nothing without consent', 0, undefined, []],
  ['lets the guest go where the kernel refuses a step', 80, 75, [50, 0]],
])('it %s', async (_, percentMax, refused, steps) => {
  const { throttle, applied } = throttleOf(percentMax, refused);
  await vi.waitUntil(() => !throttle.hasRoom, 10_000);
  await throttle.end();
  expect(applied).toEqual(steps);
  expect(throttle).toMatchObject({ percent: 0, peakPercent: Math.max(0, ...steps) });
});
