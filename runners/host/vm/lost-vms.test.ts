import { expect, test } from 'vitest';
import { hostName, vmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { exitText, RestartBackoff, stoppedStep } from './lost-vms.ts';

const host = hostName('h1');
const entry = {
  owner: host, desired: 'running', lastStarted: 3, epoch: 3, phase: 'owned',
} as unknown as VmEntry;
const stopped = { entry, host, exit: null, endedHere: false, ranHere: true };
const killed = { code: null, signal: 9 };
const byGuest = { code: 0, signal: null };

test.each([
  ['the host lost its power', {}, 'start'],
  ['its VMM was killed', { exit: killed }, 'start'],
  ['its VMM was killed before this runner came', { exit: killed, ranHere: false }, 'start'],
  ['its VMM failed', { exit: { code: 1, signal: null } }, 'start'],
  ['a restart is recorded, its start failed', { entry: { ...entry, epoch: 4 } }, 'start'],
  ['its guest shut it down', { exit: byGuest }, 'record'],
  ['somebody sent its VMM SIGTERM', { exit: { ...byGuest, toldBySignal: 15 } }, 'start'],
  ['its host went down in order', { exit: { ...byGuest, toldBySignal: 15 }, ranHere: false },
    'start'],
  ['its guest had shut it down before', { exit: byGuest, ranHere: false }, 'leave'],
  ['an operator stopped it here', { exit: killed, endedHere: true }, 'record'],
  ['an operator had stopped it here', { exit: killed, endedHere: true, ranHere: false }, 'leave'],
  ['it is to be stopped', { entry: { ...entry, desired: 'stopped' as const } }, 'leave'],
  ['it never ran', { entry: { ...entry, lastStarted: 0 } }, 'leave'],
  ['it belongs to another host', { entry: { ...entry, owner: hostName('h2') } }, 'leave'],
  ['it is being moved', { entry: { ...entry, phase: 'preparing' as const } }, 'leave'],
  ['its move is committed here', { entry: { ...entry, phase: 'unsettled', epoch: 4 } as VmEntry },
    'leave'],
  ['its guest shut it down before the end of its move', {
    exit: byGuest, ranHere: false, entry: { ...entry, phase: 'unsettled' as const } }, 'record'],
  ['its move has started here', { entry: { ...entry, phase: 'unsettled' as const } }, 'start'],
])('a stopped VM when %s', (_what, change, step) => {
  expect(stoppedStep({ ...stopped, ...change })).toBe(step);
});

test('a VM that keeps crashing is started five times at once, then with growing delays', () => {
  const backoff = new RestartBackoff();
  const vm = vmName('web');
  const startsAt = (from: number, to: number): number[] => Array.from(
    { length: to - from }, (_, index) => from + index).filter((s) => backoff.take(vm, s * 1000));
  expect(startsAt(0, 1_000)).toEqual([0, 1, 2, 3, 4, 14, 34, 74, 154, 314, 614, 914]);
  expect(backoff.take(vmName('db'), 1_000_000)).toBe(true);
  // Ten minutes without a start reset the count, and so does an explicit start.
  expect(startsAt(1_514, 1_520)).toEqual([1_514, 1_515, 1_516, 1_517, 1_518]);
  backoff.forget(vm);
  expect(startsAt(1_520, 1_522)).toEqual([1_520, 1_521]);
});

test('the record says how it ended', () => {
  expect(exitText({ ...byGuest, toldBySignal: 15 }))
    .toBe('its VMM was told to end by signal 15');
  expect([null, killed, { code: 1, signal: null }].map(exitText)).toEqual([
    'its VMM is gone, with its guard or its host', 'its VMM was ended by signal 9',
    'its VMM ended with code 1']);
});
