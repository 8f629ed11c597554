/**
 * Writes a cloud VM's captured disks to a move's staging branch. A long download commits partial
 * points to resume from; only its last point is ever read.
 */
import { tmpdir } from 'node:os';
import { Readable } from 'node:stream';
import type { CloudActivities } from '../../contracts/cloud/activities.ts';
import type { ByteRange, DiskSource } from '../../contracts/cloud/adapter.ts';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import { CodedError } from '../../contracts/failures.ts';
import { blockBytes } from '../../contracts/recovery/repository.ts';
import type { Appended } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import type { PointWriter } from '../../lib/repository/point-writer.ts';
import type { Ends, Transfer } from './transfer.ts';

const chunkBytes = 4 * mib;
const readCount = 8;
const commitEveryMs = 10_000;

/** The source's ranges from that offset on, as whole repository blocks in chunks. */
export async function* chunksOf(
  source: Pick<DiskSource, 'ranges'>, fromOffset: number,
): AsyncGenerator<ByteRange> {
  let next = fromOffset;
  for await (const { offset, length } of source.ranges()) {
    const end = Math.ceil((offset + length) / blockBytes) * blockBytes;
    next = Math.max(next, offset - offset % blockBytes);
    while (next < end) {
      const chunk = { offset: next, length: Math.min(chunkBytes, end - next) };
      next += chunk.length;
      yield chunk;
    }
  }
}

export function accepted<Result>(
  appended: Appended<Result>,
): Result & { readonly sequence: number } {
  if (appended.outcome === 'accepted') return appended;
  throw new CodedError('cloud/not-yet', 'another attempt writes the staging branch');
}

async function downloadDisk(
  source: DiskSource, { writer, spec, disk }: { writer: PointWriter; spec: VmSpec; disk: string },
  transfer: Transfer,
): Promise<void> {
  const { sizeBytes } = source;
  const before = transfer.cursor.write ?? { offset: 0, blocks: 0, bytesSent: 0 };
  let [offset, committedAtMs] = [before.offset, performance.now()];
  const commit = async (): Promise<void> => {
    const { cursor, bytesAhead } = transfer;
    const { sequence } =
      accepted(await writer.commit({ capturedAtMs: Date.now(), spec, consistency: 'crash' }));
    const bytesSent = (cursor.write?.bytesSent ?? 0) + bytesAhead;
    transfer.cursor = { ...cursor, sequence, write: { offset, blocks: 0, bytesSent } };
    [transfer.bytesAhead, committedAtMs] = [0, performance.now()];
  };
  const chunks = Readable.from(chunksOf(source, offset)).map(async (chunk: ByteRange) => {
    await transfer.pace(chunk.length);
    return { offset: chunk.offset, data: await source.read(chunk.offset, chunk.length) };
  }, { concurrency: readCount }) as AsyncIterable<{ offset: number; data: Uint8Array }>;
  for await (const chunk of chunks) {
    await writer.write({ disk, sizeBytes, ...chunk });
    offset = chunk.offset + chunk.data.length;
    transfer.bytesAhead += chunk.data.length;
    if (performance.now() - committedAtMs >= commitEveryMs) await commit();
  }
  // A disk joins a point with its first write, and an empty one has had none.
  if (offset === 0) {
    await writer.write({ disk, sizeBytes, offset, data: await source.read(0, blockBytes) });
  }
  await commit();
}

export async function downloadDisks(
  { adapter, repository }: Ends,
  { run, spec, disks, since }: Parameters<CloudActivities['downloadDisks']>[0], transfer: Transfer,
): Promise<void> {
  const { writer } = accepted(
    await repository.openWriter({ ...stagingBranch(run), epoch: 1, spoolDirectory: tmpdir() }));
  try {
    const sources =
      await Promise.all(disks.map((disk, index) => adapter.open(disk, since?.[index])));
    for (const source of sources) {
      for await (const { length } of chunksOf(source, 0)) transfer.bytesPlanned += length;
    }
    for (const [index, source] of sources.entries()) {
      if (index < transfer.cursor.diskIndex) continue;
      await downloadDisk(source, { writer, spec, disk: spec.disks[index]!.name }, transfer);
      const { cursor } = transfer;
      const bytesSent = cursor.bytesSent + (cursor.write?.bytesSent ?? 0);
      transfer.cursor =
        { ...cursor, diskIndex: index + 1, write: null, bytesSent, changedBytes: bytesSent };
    }
  } finally {
    await writer.close();
  }
}
