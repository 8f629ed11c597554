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
 * Returns null on timeout, after at least one check. An error from `check` ends the poll.
 */
export async function pollUntil<T>(
  check: () => T | Pending | Promise<T | Pending>,
  { timeoutMs, intervalMs = 100, signal }: PollOptions,
): Promise<T | null> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const result = await check();
    if (result !== null && result !== undefined && result !== false) return result;
    if (performance.now() >= deadline) return null;
    await sleep(intervalMs, undefined, { signal });
  }
}

/**
 * Calls `action` until it no longer throws, and returns its result. Throws its last error on
 * timeout, and at once an error for which `isTransient` returns false.
 */
export async function retryOnError<T>(
  action: () => Promise<T>,
  options: PollOptions & { readonly isTransient?: (error: unknown) => boolean },
): Promise<T> {
  let lastError: unknown;
  const done = await pollUntil(async () => {
    try {
      return { result: await action() };
    } catch (error) {
      if (options.isTransient?.(error) === false) throw error;
      lastError = error;
      return null;
    }
  }, options);
  if (done === null) throw lastError;
  return done.result;
}
