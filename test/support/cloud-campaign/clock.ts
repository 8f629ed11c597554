/** Stands in for `node:timers/promises`: a pause moves the clocks and takes no time. */
const realNow = performance.now.bind(performance);
let skippedMs = 0;

export const clock = {
  now: (): number => realNow() + skippedMs,
  pauseMsMin: 0,
  onSkip: (_byMs: number): void => undefined,
};

const hasChildProcess = (): boolean => process.getActiveResourcesInfo().includes('ProcessWrap');
/** A child may itself wait for the caller. */
const childWaitMsMax = 2_000;

async function skip<T>(ms = 0, value?: T, { signal }: { signal?: AbortSignal } = {}): Promise<T> {
  const [untilMs, giveUpMs] = [clock.now() + Math.max(ms, clock.pauseMsMin), realNow() + childWaitMsMax];
  await new Promise(setImmediate);
  // A test cloud copies disks in real time, which must not use up an adapter's deadline.
  while (hasChildProcess() && realNow() < giveUpMs) {
    await new Promise((resolve) => { globalThis.setTimeout(resolve, 3); });
  }
  signal?.throwIfAborted();
  const byMs = Math.max(0, Math.ceil(untilMs - clock.now()));
  skippedMs += byMs;
  clock.onSkip(byMs);
  return value as T;
}

export { skip as setTimeout };
