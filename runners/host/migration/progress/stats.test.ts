import { expect, test } from 'vitest';
import { transferStats } from './stats.ts';
import type { SwitchoverFacts } from './stats.ts';

const facts: SwitchoverFacts = {
  startedAtMs: 1_000, connectedMs: 1_030, memoryBegunMs: 1_042, stopEventMs: 1_500,
  stoppedMs: 1_501, nowMs: 1_560, clockOffsetMs: 10_000, missingPageCount: 0,
  targetMarks: {
    memoryInMs: 11_505, deviceInMs: 11_510, flushedMs: 11_511, committedMs: 11_513,
    gateRaisedMs: 11_514, startedMs: 11_516, resumeEventMs: 11_520,
  },
  snapshot: {
    round: 2, bytesOnWire: 7, bytesDone: 6, diskBytes: 0, postCopyFaults: 0,
    path: null, rdma: null,
  } as unknown as SwitchoverFacts['snapshot'],
  convergence: 'met-aim', predicted: null,
};

test('the parts of the total are cut at the marks and sum to it', () => {
  const figures = transferStats(facts);
  expect(figures.totalMs).toBe(560);
  expect(figures.totalParts).toEqual({
    connectMs: 30, diskMs: 12, memoryMs: 458, downtimeMs: 20, closingMs: 40 });
  expect(Object.values(figures.totalParts ?? {}).reduce((sum, part) => sum + part, 0)).toBe(560);
  expect(figures.mode).toBe('pre-copy');
});

test('what was foreseen stands beside what came', () => {
  const predicted = { outlook: 'ends', totalMs: 500, downtimeMs: 30 } as const;
  expect(transferStats({ ...facts, predicted }).predicted).toEqual(predicted);
  expect(transferStats(facts)).not.toHaveProperty('predicted');
});

test('pages that were missing at the start make it a post-copy', () => {
  expect(transferStats({ ...facts, missingPageCount: 1 }).mode).toBe('post-copy');
});

test.each([[10_035, 15], [9_000, 60]])('a misjudged clock offset of %i ms gives %i ms of downtime',
  (clockOffsetMs, downtimeMs) => {
    expect(transferStats({ ...facts, clockOffsetMs }).downtimeMs).toBe(downtimeMs);
  });
