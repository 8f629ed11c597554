/**
 * Changes of a VMM's block graph beside a migration's mirror. QEMU's main loop waits in such a
 * change until all requests have ended, and those of a mirror wait for the network.
 */
import { CodedError } from '../../../contracts/failures.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { QmpClient } from '../qmp/client.ts';
import { blockJobsReply } from '../qmp/replies.ts';
import { ignoreRefusal } from './mirror-end.ts';

const pauseTimeoutMs = 10_000;
const lastTurns = new WeakMap<QmpClient, Promise<unknown>>();

/** Runs `work` after all earlier work under this VMM's lock. Not reentrant. */
export function withGraphLock<T>(qmp: QmpClient, work: () => Promise<T>): Promise<T> {
  const turn = (lastTurns.get(qmp) ?? Promise.resolve()).then(work, work);
  lastTurns.set(qmp, turn);
  return turn;
}

export const busyMirrors = async (qmp: QmpClient): Promise<string[]> =>
  (await qmp.execute('query-block-jobs', { reply: blockJobsReply }))
    .filter(({ type, status }) => type === 'mirror' && ['running', 'ready'].includes(status))
    .map(({ device }) => device);

/** Runs `work` while no mirror copies or starts. Failure: vmm/timeout if one does not pause. */
export const withMirrorsPaused = (
  qmp: QmpClient, signal: AbortSignal | undefined, work: () => Promise<void>,
): Promise<void> => withGraphLock(qmp, async () => {
  const paused: string[] = [];
  try {
    for (const device of await busyMirrors(qmp)) {
      await ignoreRefusal(qmp.execute('block-job-pause', { arguments: { device } })
        .then(() => paused.push(device)));
    }
    const isQuiet = paused.length === 0 || await pollUntil(
      async () => (await busyMirrors(qmp)).length === 0,
      { timeoutMs: pauseTimeoutMs, intervalMs: 10, signal });
    if (isQuiet === null) throw new CodedError('vmm/timeout', 'a disk mirror is stalled');
    signal?.throwIfAborted();
    await work();
  } finally {
    for (const device of paused) {
      await ignoreRefusal(qmp.execute('block-job-resume', { arguments: { device } }));
    }
  }
});
