/** Polling with a deadline, for conditions that no event announces. Not for workflow code. */
import { setTimeout as sleep } from 'node:timers/promises';

export interface PollOptions {
  readonly timeoutMs: number;
  /** Pause between two checks. Default: 100. */
  readonly intervalMs?: number;
  /** Aborting it makes the poll reject with an AbortError. */
  readonly signal?: AbortSignal | undefined;
}

type Pending = null | undefined | false;

/**
 * Calls `check` until it returns something other than null, undefined or false, and returns that.
 * Returns null on timeout; the last check runs after the deadline, so a process that was suspended
 * meanwhile does not time out wrongly. An error from `check` ends the poll.
 */
export async function pollUntil<T>(
  check: () => T | Pending | Promise<T | Pending>,
  { timeoutMs, intervalMs = 100, signal }: PollOptions,
): Promise<T | null> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const isLast = performance.now() >= deadline;
    const result = await check();
    if (result !== null && result !== undefined && result !== false) return result;
    if (isLast) return null;
    await sleep(intervalMs, undefined, { signal });
  }
}
