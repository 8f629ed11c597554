/** Drives mirror jobs in tests that use the hypervisor without a migration. */
import { CodedError } from '../../contracts/failures.ts';
import {
  expectJobEnd, mirrorJob, removeMirrorNode,
} from '../../runners/hypervisor/disk/mirror-end.ts';
import type { MirrorProgress } from '../../runners/hypervisor/disk/mirror.ts';
import { pollMirror } from '../../runners/hypervisor/disk/mirror.ts';
import type { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { QmpRefusal } from '../../runners/hypervisor/qmp/client.ts';

/**
 * Source: waits until the disk is in sync for the first time. Failures: disk/mirror, vmm/timeout.
 */
export async function waitMirrorReady(
  qmp: QmpClient,
  options: {
    readonly disk: string;
    readonly timeoutMs: number;
    readonly onProgress?: (progress: MirrorProgress) => void;
  },
): Promise<void> {
  await pollMirror(qmp, { ...options, everyMs: 100 }, async (progress) => {
    options.onProgress?.(progress);
    return progress.ready;
  });
}

/**
 * Source: ends a mirror that is in sync with all writes at the target, and cuts the connection.
 * QEMU itself waits for the last block. Failure: disk/mirror, the copy is then worthless.
 */
export async function finishMirror(qmp: QmpClient, disk: string): Promise<void> {
  const done = expectJobEnd(qmp, disk);
  try {
    await qmp.execute('block-job-cancel', { arguments: { device: mirrorJob(disk), force: false } });
    const { name, data } = await done.arrived;
    if (
      name !== 'BLOCK_JOB_COMPLETED' ||
      data['error'] !== undefined ||
      data['len'] !== data['offset']
    ) {
      throw new CodedError('disk/mirror', `${disk}: ${String(data['error'] ?? 'ended too early')}`);
    }
  } catch (error) {
    if (!(error instanceof QmpRefusal)) throw error;
    throw new CodedError('disk/mirror', error.detail, error);
  } finally {
    done.cancel();
  }
  await removeMirrorNode(qmp, disk);
}
