import { expect, test } from 'vitest';
import { mib } from '../../../../contracts/units.ts';
import { inFlightBytes, isLeaving, jobCap, passFreely } from './mirror-limit.ts';
import type { MirrorSituation } from './mirror-limit.ts';

const copying: MirrorSituation = {
  bytesPerSecond: 16e6, blocksFromStart: false, isLeaving: true, copyingCount: 1, heldBackCount: 0,
  isTight: false,
};

test.each([
  ['the data plane keeps the limit of a copy', copying, false, 0, false],
  ['a copy that the guest outran leaves half to its writes', { ...copying, heldBackCount: 1 },
    true, 8e6, false],
  ['two of them share their half', { ...copying, heldBackCount: 2 }, true, 4e6, false],
  ['the other disks go on as before', { ...copying, heldBackCount: 1 }, false, 0, false],
  ['writes that always wait for the target pass at once, the job has the limit',
    { ...copying, blocksFromStart: true }, false, 16e6, true],
  ['two such jobs share it', { ...copying, blocksFromStart: true, copyingCount: 2 }, false, 8e6,
    true],
  ['in sync, all that comes is the guest\'s', {
    ...copying, blocksFromStart: true, isLeaving: false, copyingCount: 0,
  }, false, 0, true],
  ['but not while it passes what need not be sent',
    { ...copying, blocksFromStart: true, isLeaving: false }, false, 0, false],
  ['nothing waits before STOP', { ...copying, heldBackCount: 1, isTight: true }, true, 0, true],
  ['no limit is none for anybody', { ...copying, bytesPerSecond: 0, heldBackCount: 1 }, true, 0,
    false],
] as const)('%s', (_what, situation, isHeldBack, cap, free) => {
  expect(jobCap(situation, isHeldBack)).toBe(cap);
  expect(passFreely(situation)).toBe(free);
});

test('what is in flight is an eighth of a second of the limit, within bounds', () => {
  expect([0, 1e5, 32e6, 1e9].map(inFlightBytes)).toEqual([16 * mib, 2 * mib, 4e6, 16 * mib]);
});

test('what is passed has to be sent, or was a hole or at the target already', () => {
  const before = { passed: 50e6, sent: 10e6 };
  expect(isLeaving(before, { passed: 60e6, sent: 20e6 })).toBe(true);
  expect(isLeaving(before, { passed: 60e6, sent: 11e6 })).toBe(false);
  expect(isLeaving(before, { passed: 51e6, sent: 10e6 }), 'one request of a job').toBeNull();
});
