/**
 * Flushes a running VM's images ahead of a pause. QEMU's `stop` returns only after it has flushed
 * them, so whatever is still in the host's cache by then is downtime.
 */
import { constants, open } from 'node:fs/promises';

/** A flush this short leaves little for the next one, ms. */
const quickMs = 20;
/** A guest that writes as fast as its disk never gets there. */
const flushCountMax = 5;

/** Repeats `flush` until it is quick or stops getting quicker. */
export async function flushUntilQuick(
  flush: () => Promise<unknown>, nowMs = (): number => performance.now(),
): Promise<void> {
  let beforeMs = Infinity;
  for (let count = 0; count < flushCountMax; count += 1) {
    const beganMs = nowMs();
    await flush();
    const tookMs = nowMs() - beganMs;
    if (tookMs <= quickMs || tookMs >= beforeMs) return;
    beforeMs = tookMs;
  }
}

/** Uses its own descriptor, because a flush through the monitor would block QEMU's main loop. */
export async function flushImage(path: string): Promise<void> {
  // The directory belongs to the VM's user, who could have put a link or a pipe there.
  const image = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  await image.datasync().finally(() => image.close());
}

export const flushImages = (paths: readonly string[]): Promise<void> =>
  flushUntilQuick(() => Promise.all(paths.map(flushImage)));
