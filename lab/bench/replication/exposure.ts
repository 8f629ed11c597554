/** Judges replication from outside: by acknowledged writes, and by what the store held when. */
import { quantile } from '../../../lib/quantile.ts';

/** A write of the probe; its number is its index. */
export interface ProbeWrite {
  readonly sentAtMs: number;
  readonly ackedAtMs: number;
}

/** A point or backup, when it was seen complete in the store, and the last write that it holds. */
export interface Arrival {
  readonly atMs: number;
  readonly lastWrite: number;
}

export interface Window {
  readonly fromMs: number;
  readonly untilMs: number;
}

export const probeKey = (write: number): string => `probe:${write}:`;

/** The highest write whose key is in these disk contents, or -1. */
export const lastWriteIn = (bytes: Buffer): number => [...bytes.toString('latin1')
  .matchAll(/probe:(\d+):/g)].reduce((last, [, write]) => Math.max(last, Number(write)), -1);

/** Throws if the probe has died, which would otherwise look like a perfect result. */
function within(writes: readonly ProbeWrite[], { fromMs, untilMs }: Window): ProbeWrite[] {
  if ((writes.at(-1)?.ackedAtMs ?? 0) < untilMs - 1_000) {
    throw new Error('the guest has stopped answering the probe');
  }
  return writes.filter(({ sentAtMs }) => sentAtMs >= fromMs && sentAtMs < untilMs);
}

/** The p99 of all windows, of each, and the median of those, which one stall cannot move. */
export function writeLatency(writes: readonly ProbeWrite[], windows: readonly Window[]) {
  const times = windows.map((window) =>
    within(writes, window).map(({ sentAtMs, ackedAtMs }) => ackedAtMs - sentAtMs));
  const at = (q: number, some: readonly number[]): number => Number(quantile(some, q).toFixed(1));
  const p99MsByRound = times.map((some) => at(0.99, some));
  return {
    p50Ms: at(0.5, times.flat()), p99Ms: at(0.99, times.flat()), p99MsByRound,
    medianP99Ms: at(0.5, p99MsByRound),
  };
}

/** At each write of the windows: the age of the oldest acknowledged write that the store lacks. */
export function rpoMsP99(
  writes: readonly ProbeWrite[], arrivals: readonly Arrival[], windows: readonly Window[],
): number {
  const ages = windows.flatMap((window) => within(writes, window)).map(({ sentAtMs: nowMs }) => {
    const stored = arrivals.reduce((last, { atMs, lastWrite }) =>
      (atMs <= nowMs ? Math.max(last, lastWrite) : last), -1);
    return Math.max(0, nowMs - (writes[stored + 1]?.ackedAtMs ?? nowMs));
  });
  return Math.round(quantile(ages, 0.99));
}
