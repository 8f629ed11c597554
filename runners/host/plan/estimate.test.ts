/** What is made of the measurements before a move; the player itself is tested in native/core. */
import { expect, test } from 'vitest';
import { failureReport } from '../../../contracts/failures.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { MemoryForecast, Probes, GuestReading } from '../../data-plane/probes.ts';
import { armingMs, switchoverMs } from '../migration/progress/prediction.ts';
import { estimateOf, writesOf, type SeenLink } from './estimate.ts';

const reading: GuestReading = {
  dataBytes: 200e6, scanMs: 0, trials: [],
  written: [
    { afterMs: 10, bytes: 1e6 }, { afterMs: 1_250, bytes: 25e6 }, { afterMs: 3_000, bytes: 40e6 },
  ],
};
const link: SeenLink = {
  bytesPerSecond: 100e6, holdsUp: false, openMs: 90, roundTripMs: 30, from: 'measured', ageMs: 0,
};
const memory: MemoryForecast = {
  outlook: 'ends', etaMs: 2_100, estimatedDowntimeMs: 45, sendBytesPerSecond: 100e6,
};
const facts = { policy: defaultPolicy, reading, diskBytes: 0, link, gaps: [] };

test('the rate is told over a second, the working set over all that was watched', () => {
  expect(writesOf(reading)).toEqual({
    watchedMs: 3_000, dirtyBytesPerSecond: 20e6, workingSetBytes: 40e6 });
  expect(writesOf({ ...reading, written: [] })).toBeNull();
});

test('the total is opening the link, disks, memory and the hand-over; downtime has the path in it', () => {
  const withoutDisks = estimateOf(facts, () => memory);
  expect(withoutDisks.prediction).toEqual({
    outlook: 'ends', downtimeMs: 75, totalMs: 90 + 2_100 + armingMs + switchoverMs });
  const { prediction } = estimateOf({ ...facts, diskBytes: 500e6 }, () => memory);
  expect(prediction.totalMs).toBeCloseTo(90 + 5_000 + 2_100 + armingMs + switchoverMs, 3);
  expect(prediction.downtimeMs).toBe(45 + 3 * 30);
});

test('a limit of the move is its link, and pages are encoded for it', () => {
  const asked: Parameters<Probes['forecast']>[1][] = [];
  const forecast: Probes['forecast'] = (_reading, policy) => {
    asked.push(policy);
    return memory;
  };
  const policy = { ...defaultPolicy, bandwidthBytesPerSecond: 10e6 };
  const { prediction } = estimateOf({ ...facts, policy, diskBytes: 100e6 }, forecast);
  estimateOf({ ...facts, policy: { ...policy, bandwidthBytesPerSecond: 900e6 } }, forecast);
  expect(asked).toMatchObject([
    { linkBytesPerSecond: 10e6, linkHoldsUp: true }, { linkBytesPerSecond: 100e6, linkHoldsUp: false },
  ]);
  expect(prediction.totalMs).toBeCloseTo(90 + 10_000 + 2_100 + armingMs + switchoverMs, 3);
});

test('what is not known is said and not guessed', () => {
  const gaps = [failureReport('link/refused', 'a move arrives there')];
  const survey = estimateOf({ ...facts, link: null, gaps }, () => { throw new Error('no link'); });
  expect(survey).toMatchObject({
    memoryBytes: 200e6, link: null, sendBytesPerSecond: null, gaps,
    prediction: { outlook: 'unknown', totalMs: null, downtimeMs: null },
  });
  const endless = { ...memory, outlook: 'not-converging', etaMs: null } as const;
  expect(estimateOf(facts, () => endless).prediction).toEqual({
    outlook: 'not-converging', totalMs: null, downtimeMs: 75 });
});
