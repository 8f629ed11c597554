import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { SourceSnapshot } from '../../../data-plane/sessions.ts';
import { cutIfTargetStalls } from './stalled-stop.ts';

beforeEach(() => { vi.useFakeTimers(); });
afterEach(() => { vi.useRealTimers(); });

test.each([
  ['a slow flush at the source cuts nothing', [false, false, false, true, false, false], 0],
  ['a stalled target is cut off once', [false, true, true, true, true, true], 1],
])('%s', async (_what, polls, cutCount) => {
  const [stop, cut] = [Promise.withResolvers<string>(), vi.fn<() => void>()];
  const snapshot = () => ({ disksAwaitTarget: polls.shift() }) as SourceSnapshot;
  const stopped = cutIfTargetStalls(stop.promise, { snapshot, isClosed: false }, cut);
  await vi.advanceTimersByTimeAsync(1_500);
  stop.resolve('stopped');
  expect([await stopped, cut.mock.calls.length, vi.getTimerCount()])
    .toEqual(['stopped', cutCount, 0]);
});
