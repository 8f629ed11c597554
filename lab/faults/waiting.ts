/** A time limit for a promise. */
import { setTimeout as sleep } from 'node:timers/promises';

/** What comes of `work`; null when it takes longer than `msMax` or fails. */
export async function within<T>(work: Promise<T>, msMax: number): Promise<T | null> {
  const limit = new AbortController();
  const timer = sleep(msMax, null, { signal: limit.signal }).catch(() => null);
  try {
    return await Promise.race([work.catch(() => null), timer]);
  } finally {
    limit.abort();
  }
}
