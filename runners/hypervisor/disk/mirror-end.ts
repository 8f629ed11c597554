/** Ends a mirror job at the source without residue. */
import { CodedError } from '../../../contracts/failures.ts';
import type { QmpClient } from '../qmp/client.ts';
import { QmpRefusal } from '../qmp/client.ts';
import { blockJobsReply } from '../qmp/replies.ts';
import { VmMonitor } from '../vm-monitor.ts';

/** Ending a mirror that is in sync takes 1-2 ms; a hanging link is cut by its owner before this. */
const endTimeoutMs = 10_000;
/** Longest pause of a VM for cancelling a mirror. */
const pauseMsMax = 500;

export const mirrorJob = (disk: string): string => `mirror-${disk}`;
export const mirrorNode = (disk: string): string => `remote-${disk}`;

/**
 * Source: cuts a mirror's connection at once, even while the VMM hangs on a silent peer (a guest
 * write that waits for it blocks the main loop at the next drain). The job then fails and the guest
 * continues. No effect without a mirror.
 */
export async function cutMirror(qmp: QmpClient, disk: string): Promise<void> {
  await ignoreRefusal(
    qmp.execute('yank', {
      arguments: { instances: [{ type: 'block-node', 'node-name': mirrorNode(disk) }] },
      outOfBand: true,
    }),
  );
}

/**
 * Source: cancels a mirror in any state, also when the target is gone or stalls. A new mirror can
 * be started afterwards. No effect without a mirror.
 *
 * A running VM is paused for a few ms: up to at least QEMU 10.0, an ending job frees memory that
 * guest writes to the target still use, which sometimes crashes the VMM.
 */
export async function cancelMirror(qmp: QmpClient, disk: string): Promise<void> {
  await cutMirror(qmp, disk);
  const jobs = await qmp.execute('query-block-jobs', { reply: blockJobsReply });
  if (jobs.some(({ device }) => device === mirrorJob(disk))) {
    const monitor = new VmMonitor(qmp);
    const isRunning = (await monitor.runState()) === 'running';
    if (isRunning) await monitor.stopVcpus();
    try {
      await endJob(qmp, disk, isRunning ? pauseMsMax : endTimeoutMs);
    } finally {
      if (isRunning) await monitor.cont();
    }
  }
  await removeMirrorNode(qmp, disk);
}

/** Ends the job; one that does not end in time does so later. */
async function endJob(qmp: QmpClient, disk: string, timeoutMs: number): Promise<void> {
  const ended = expectJobEnd(qmp, disk, timeoutMs);
  try {
    await qmp.execute('block-job-cancel', { arguments: { device: mirrorJob(disk), force: true } });
    await ended.arrived;
  } catch (error) {
    // No such job: it ended by itself.
    const isLate = error instanceof CodedError && error.code === 'vmm/timeout';
    if (!(error instanceof QmpRefusal) && !isLate) throw error;
  } finally {
    ended.cancel();
  }
}

export function expectJobEnd(
  qmp: QmpClient,
  disk: string,
  timeoutMs = endTimeoutMs,
): {
  readonly arrived: Promise<{
    readonly name: string;
    readonly data: Readonly<Record<string, unknown>>;
  }>;
  readonly cancel: () => void;
} {
  const wish = {
    timeoutMs,
    match: (event: { readonly data: Readonly<Record<string, unknown>> }): boolean =>
      event.data['device'] === mirrorJob(disk),
  };
  const completed = qmp.expectEvent('BLOCK_JOB_COMPLETED', wish);
  const cancelled = qmp.expectEvent('BLOCK_JOB_CANCELLED', wish);
  const arrived = Promise.race([completed.arrived, cancelled.arrived]);
  arrived.catch(() => undefined);
  return {
    arrived,
    cancel: () => {
      completed.cancel();
      cancelled.cancel();
    },
  };
}

/** The job lets go of its node a moment after its last event. */
export async function removeMirrorNode(qmp: QmpClient, disk: string): Promise<void> {
  const until = performance.now() + endTimeoutMs;
  for (;;) {
    try {
      await qmp.execute('blockdev-del', { arguments: { 'node-name': mirrorNode(disk) } });
      return;
    } catch (error) {
      if (!(error instanceof QmpRefusal)) throw error;
      if (/fail(ed)? to find|cannot find/i.test(error.description)) return;
      if (performance.now() > until) throw new CodedError('disk/mirror', error.detail, error);
    }
    await new Promise((resolve) => {
      setTimeout(resolve, 5);
    });
  }
}

export async function ignoreRefusal(command: Promise<unknown>): Promise<void> {
  try {
    await command;
  } catch (error) {
    if (!(error instanceof QmpRefusal)) throw error;
  }
}
