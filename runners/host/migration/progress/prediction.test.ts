/** What a move says of itself at its start, and when it says it. */
import { expect, test } from 'vitest';
import { closingMs } from './eta.ts';
import { armingMs, firstPrediction, switchoverMs, type StartSample } from './prediction.ts';

type Look = Omit<StartSample, 'elapsedMs'>;
const silent: Look = {
  phase: 'memory', etaMs: null, outlook: 'unknown', estimatedDowntimeMs: null,
  sentBytes: 0, leftBytes: 100e6,
};
const at = (sentBytes: number, etaMs: number): Look => ({
  ...silent, sentBytes, leftBytes: 100e6 - sentBytes, etaMs: etaMs + closingMs,
  outlook: 'ends', estimatedDowntimeMs: 30,
});

/** Looks at these, 100 ms between two. */
async function firstOf(looks: readonly Look[]) {
  let index = 0;
  const prediction = await firstPrediction({
    look: () => {
      index += 1;
      return { ...(looks[index - 1] ?? silent), elapsedMs: index * 100 };
    },
    sleep: () => Promise.resolve(),
    isOver: () => index >= looks.length,
  });
  return { prediction, index };
}

test('the estimate after a fifth of memory counts, not the first ones', async () => {
  const { prediction, index } = await firstOf(
    [silent, silent, at(1e6, 99), at(11e6, 500), at(21e6, 900), at(90e6, 1)]);
  expect(index).toBe(5);
  expect(prediction).toEqual({
    outlook: 'ends', downtimeMs: 30, totalMs: 500 + 900 + switchoverMs });
});

test('the total is foreseen while disks are copied, the rest once memory is', async () => {
  const disks = { ...silent, phase: 'disk', etaMs: 60_000 + closingMs } as const;
  const { prediction } = await firstOf([silent, disks, { ...disks, etaMs: 1 }, at(1e6, 1), at(50e6, 1)]);
  expect(prediction).toEqual({
    outlook: 'ends', downtimeMs: 30, totalMs: 200 + 60_000 + armingMs + switchoverMs });
});

test('a move that will not end has no total, one that was over at once no prediction', async () => {
  const endless = { ...at(50e6, 0), outlook: 'not-converging', etaMs: null } as const;
  expect((await firstOf([{ ...at(50e6, 0), outlook: 'unknown' }, endless])).prediction).toEqual({
    outlook: 'not-converging', totalMs: null, downtimeMs: 30 });
  expect((await firstOf([silent, silent])).prediction).toBeNull();
});
