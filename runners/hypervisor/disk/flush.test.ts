import { expect, test } from 'vitest';
import { flushUntilQuick } from './flush.ts';

test.each([
  ['a clean image once', [1], 1],
  ['until it is quick', [4_000, 300, 15, 1], 3],
  ['no longer when the guest keeps up', [4_000, 900, 950, 1], 3],
  ['five times at most', [900, 800, 700, 600, 500, 400], 5],
])('flushes %s', async (_what, durations, expected) => {
  let [nowMs, count] = [0, 0];
  await flushUntilQuick(() => Promise.resolve(nowMs += durations[count++] ?? 0), () => nowMs);
  expect(count).toBe(expected);
});
