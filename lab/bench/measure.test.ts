import { expect, it } from 'vitest';
import { timelineOf } from './measure.ts';

const request = { orderedAtMs: 10_000, wholeMs: 3_000 };
const totalPartsMs = { connectMs: 50, diskMs: 0, memoryMs: 950, downtimeMs: 30, closingMs: 10 };
const move = { beganAtMs: 11_800, downtimeMs: 30, totalPartsMs };

it('splits the whole time into parts that add up', () => {
  expect(timelineOf(request, move, undefined).wholePartsMs)
    .toEqual({ setupMs: 800, copyMs: 1_000, downtimeMs: 30, completionMs: 1_170 });
});

it.each([
  ['spans the resume', 11_790, 1_890],
  ['ended before it', 11_000, 1_830],
  ['began after it', 12_500, 1_830],
])('finds when the guest serves if the longest gap %s', (_when, gapMaxBeganMs, serviceMs) => {
  expect(timelineOf(request, move, { gapMaxBeganMs, gapMsMax: 100 })).toMatchObject({ serviceMs });
});
