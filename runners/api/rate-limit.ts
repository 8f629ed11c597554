/** A token bucket for each caller. It holds two seconds' worth of requests. */
import { CodedError } from '../../contracts/failures.ts';

const burstSeconds = 2;
/** Bounds the memory that requests from many addresses can take. */
const callerCountMax = 100_000;

export function rateLimit(perSecond: number, now: () => number): (caller: string) => void {
  const buckets = new Map<string, { readonly tokens: number; readonly atMs: number }>();
  const size = perSecond * burstSeconds;
  return (caller) => {
    const atMs = now();
    const last = buckets.get(caller) ?? { tokens: size, atMs };
    const tokens = Math.min(size, last.tokens + Math.max(0, atMs - last.atMs) * perSecond / 1_000);
    if (tokens < 1) throw new CodedError('api/rate', `${caller} may send ${perSecond} a second`);
    if (buckets.size >= callerCountMax) buckets.clear();
    buckets.set(caller, { tokens: tokens - 1, atMs });
  };
}
