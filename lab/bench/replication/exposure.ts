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

export function writeMsP99(writes: readonly ProbeWrite[], window: Window): number {
  const times = within(writes, window).map(({ sentAtMs, ackedAtMs }) => ackedAtMs - sentAtMs);
  return Number(quantile(times, 0.99).toFixed(1));
}

/** At each write of the window: the age of the oldest acknowledged write that the store lacks. */
export function rpoMsP99(
  writes: readonly ProbeWrite[], arrivals: readonly Arrival[], window: Window,
): number {
  const ages = within(writes, window).map(({ sentAtMs: nowMs }) => {
    const stored = arrivals.reduce((last, { atMs, lastWrite }) =>
      (atMs <= nowMs ? Math.max(last, lastWrite) : last), -1);
    return Math.max(0, nowMs - (writes[stored + 1]?.ackedAtMs ?? nowMs));
  });
  return Math.round(quantile(ages, 0.99));
}
