/**
 * Watches the pause of a VM with mirrored disks. QEMU's `stop` waits for the target's answers,
 * which may never come, and for the source's own disks, which are no reason to end the copy.
 */
import type { SourceSession } from '../../../data-plane/sessions.ts';

/** A target that owes an answer at two polls in a row has stalled, ms. */
const pollEveryMs = 250;

/** Returns the result of `stopping`; calls `cut` once if the target holds it up. */
export function cutIfTargetStalls<T>(
  stopping: Promise<T>, session: Pick<SourceSession, 'snapshot' | 'isClosed'>, cut: () => void,
): Promise<T> {
  let wasAwaited = false;
  const timer = setInterval(() => {
    if (session.isClosed) return;
    const { disksAwaitTarget = true } = session.snapshot();
    if (disksAwaitTarget && wasAwaited) {
      clearInterval(timer);
      cut();
    }
    wasAwaited = disksAwaitTarget;
  }, pollEveryMs);
  return stopping.finally(() => clearInterval(timer));
}
