import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { CheckTimeout } from './check-timeout.ts';

beforeEach(() => { vi.useFakeTimers(); });
afterEach(() => { vi.useRealTimers(); });

test.each([[0, 1], [10, 20]])(
  'a verification that advances for %i minutes is given up after %i', async (workMinutes, end) => {
    const never = new Promise<object>(() => undefined);
    const timeout = new CheckTimeout({
      sourceGone: never, progress: () => Math.min(performance.now(), workMinutes * 60_000) });
    const ended = vi.fn<(why: unknown) => void>();
    void timeout.wait(never).then(ended);
    await vi.advanceTimersByTimeAsync(end * 60_000 - 2_000);
    expect(ended).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(4_000);
    expect(ended).toHaveBeenCalledWith(expect.stringContaining('no progress'));
    timeout.end();
  });
