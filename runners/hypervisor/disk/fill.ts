/** Fills the images of a running VM from their backing nodes, with one `block-stream` job each. */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { fillNode, pointNode } from '../command-line.ts';
import type { QmpClient } from '../qmp/client.ts';
import { blockJobsReply, blockNodesReply } from '../qmp/replies.ts';
import { diskPath, type VmPaths } from '../vm-directory.ts';

const jobOf = (disk: string): string => `stream-${disk}`;
const flushMsMax = 60_000;
/** The disks whose jobs were seen on each connection: one that ends unfinished has failed. */
const streaming = new WeakMap<QmpClient, Set<string>>();

/**
 * Starts the missing jobs and returns the percentage done. 100 means that the images are complete
 * and durable. A failed job throws, and the next call starts it again; it then skips what is there.
 *
 * A disk is complete when its job has dropped the backing node. Jobs must dismiss themselves:
 * while a concluded stream job exists, `query-named-block-nodes` crashes QEMU 7.2.
 */
export async function advanceFill(
  qmp: QmpClient, paths: VmPaths, disks: readonly string[],
): Promise<number> {
  const jobs = await qmp.execute('query-block-jobs', { reply: blockJobsReply });
  const nodes = await qmp.execute(
    'query-named-block-nodes', { arguments: { flat: true }, reply: blockNodesReply });
  const sizeOf = (name: string): number | undefined =>
    nodes.find((node) => node['node-name'] === name)?.image['virtual-size'];
  const seen = streaming.get(qmp) ?? new Set();
  streaming.set(qmp, seen);
  const unfilled = disks.filter((disk) => sizeOf(pointNode(disk)) !== undefined);
  let leftBytes = 0;
  for (const disk of unfilled) {
    const job = jobs.find(({ device }) => device === jobOf(disk));
    if (job === undefined && seen.delete(disk)) throw failureOf(qmp, disk);
    if (job === undefined) {
      await qmp.execute(
        'block-stream', { arguments: { 'job-id': jobOf(disk), device: fillNode(disk) } });
    }
    seen.add(disk);
    leftBytes += (sizeOf(fillNode(disk)) ?? 0) - (job?.offset ?? 0);
  }
  if (unfilled.length > 0) {
    const totalBytes = disks.reduce((sum, disk) => sum + (sizeOf(fillNode(disk)) ?? 0), 0);
    return Math.min(99, Math.floor(100 * (1 - leftBytes / totalBytes)));
  }
  for (const disk of disks) await flush(qmp, paths, disk);
  return 100;
}

function failureOf(qmp: QmpClient, disk: string): CodedError {
  const error = qmp.seenSince('BLOCK_JOB_COMPLETED', 0)
    .findLast(({ data }) => data['device'] === jobOf(disk))?.data['error'];
  return new CodedError('restore/fill', `disk ${disk}: ${error ?? 'its stream job has ended'}`);
}

/**
 * A stream leaves its qcow2 metadata in QEMU's cache, and QMP has no flush command. QEMU's flush
 * stalls guest I/O, so the bulk is synced first. The second sync reports errors, which it does not.
 */
async function flush(qmp: QmpClient, paths: VmPaths, disk: string): Promise<void> {
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const file = await open(diskPath(paths, disk), flags);
  try {
    await file.datasync();
    const said = await qmp.execute('human-monitor-command', {
      arguments: { 'command-line': `qemu-io ${fillNode(disk)} flush` },
      reply: z.string(), timeoutMs: flushMsMax,
    });
    if (said !== '') throw new CodedError('restore/fill', `flush of ${disk}: ${said.trim()}`);
    await file.datasync();
  } finally {
    await file.close();
  }
}
