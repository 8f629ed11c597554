/** What reaches the store, and when: NovaCron's points, and a loop of QEMU's own backups. */
import { chownSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { BranchId, RepositoryAccess } from '../../../contracts/recovery/repository.ts';
import { ReplicaProcess } from '../../../lib/repository/replica-process.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import { imageNode } from '../../../runners/hypervisor/command-line.ts';
import { QmpClient } from '../../../runners/hypervisor/qmp/client.ts';
import { nowMs } from '../../client/gaps.ts';
import { runCommand } from '../../command.ts';
import { lastWriteIn } from './exposure.ts';
import type { Arrival } from './exposure.ts';

const pollEveryMs = 200;
const readBytes = 8 << 20;

/** When each sequence number of a branch was first seen, until `signal`. */
export async function watchBranch(
  access: RepositoryAccess, branch: BranchId, signal: AbortSignal,
): Promise<{ sequence: number; atMs: number }[]> {
  const [process, seen] = [new ReplicaProcess(access), [{ sequence: 1, atMs: 0 }]];
  try {
    for (; !signal.aborted; await sleep(pollEveryMs)) {
      const { sequence } = await process.call<{ sequence: number }>(
        'find-seal', { ...branch, fromSequence: seen.at(-1)?.sequence });
      seen.push({ sequence, atMs: nowMs() });
    }
    return seen;
  } finally {
    await process.close();
  }
}

/** Reads what each point changed, for the probe's last write in it and for its changed bytes. */
export async function pointArrivals(
  access: RepositoryAccess, branch: BranchId, seen: Awaited<ReturnType<typeof watchBranch>>,
): Promise<(Arrival & { changedBytes: number })[]> {
  const repository = new Repository(access);
  const points = (await repository.listPoints({ ...branch, countMax: 100_000 })).toReversed();
  const arrivals = [];
  for (const [at, point] of points.entries()) {
    const atMs = seen.find(({ sequence }) => sequence >= point.sequence)?.atMs;
    const since = points[at - 1];
    if (atMs === undefined || since === undefined) continue;
    const reader = await repository.openPoint(point);
    let [lastWrite, changedBytes] = [-1, 0];
    try {
      for await (const { offset, length } of reader.extents({ disk: 'data', since })) {
        changedBytes += length;
        for (let done = 0; done < length; done += readBytes) {
          lastWrite = Math.max(lastWrite, lastWriteIn(await reader.read(
            { disk: 'data', offset: offset + done, length: Math.min(readBytes, length - done) })));
        }
      }
    } finally {
      await reader.close();
    }
    arrivals.push({ atMs, lastWrite, changedBytes });
  }
  return arrivals;
}

/** QEMU writes each increment to a local qcow2 file, so that the guest never waits for the link. */
export async function loopIncrementalBackups({ monitorPath, sizeBytes, everyMs, upload, signal }: {
  readonly monitorPath: string; readonly sizeBytes: number; readonly everyMs: number;
  readonly upload: (path: string) => Promise<unknown>; readonly signal: AbortSignal;
}): Promise<Arrival[]> {
  const qmp = await QmpClient.connect({ socketPath: monitorPath });
  const ask = (command: string, input: Record<string, unknown>) =>
    qmp.execute(command, { arguments: input, timeoutMs: 60_000 });
  const [node, uploaded] = [imageNode('data'), new Array<{ atMs: number; path: string }>()];
  try {
    await ask('block-dirty-bitmap-add', { node, name: 'peer' });
    while (!signal.aborted) {
      const due = sleep(everyMs);
      const path = join(dirname(monitorPath), `increment-${uploaded.length}`);
      await runCommand(['qemu-img', 'create', '-f', 'qcow2', path, `${sizeBytes}`]);
      chownSync(path, statSync(monitorPath).uid, 0);
      await ask('blockdev-add',
        { driver: 'qcow2', 'node-name': 'peer', file: { driver: 'file', filename: path } });
      const { arrived } = qmp.expectEvent('BLOCK_JOB_COMPLETED', { timeoutMs: 120_000 });
      const [{ data }] = await Promise.all([arrived, ask('blockdev-backup',
        { 'job-id': 'peer', device: node, target: 'peer', sync: 'incremental', bitmap: 'peer' })]);
      if (data['error'] !== undefined) throw new CodedError('internal', JSON.stringify(data));
      await ask('blockdev-del', { 'node-name': 'peer' });
      await upload(path);
      uploaded.push({ atMs: nowMs(), path });
      await due;
    }
    await ask('block-dirty-bitmap-remove', { node, name: 'peer' });
  } finally {
    qmp.close();
  }
  return uploaded.map(({ atMs, path }) => {
    const lastWrite = lastWriteIn(readFileSync(path));
    rmSync(path);
    return { atMs, lastWrite };
  });
}
