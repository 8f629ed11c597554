/** Writes a point of a repository to a cloud, whole or as the changes since an earlier point. */
import type { CloudActivities } from '../../contracts/cloud/activities.ts';
import type { DiskSource } from '../../contracts/cloud/adapter.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { withDisksOf } from '../../contracts/guest/spec-versions.ts';
import type { PointId } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { ExtentQuery, PointReader } from '../../lib/repository/point-reader.ts';
import type { Ends, Transfer } from './transfer.ts';

/** Retention must keep a round's point until the next round has been compared with it. */
const pinMs = 7 * 86_400_000;

const idOf = ({ vm, branch, sequence }: PointId): PointId => ({ vm, branch, sequence });

async function extentBytes(reader: PointReader, query: ExtentQuery): Promise<number> {
  let bytes = 0;
  for await (const { length } of reader.extents(query)) bytes += length;
  return bytes;
}

async function specAt(repository: Ends['repository'], point: PointId): Promise<VmSpec> {
  const reader = await repository.openPoint(idOf(point));
  await reader.close();
  return reader.point.spec;
}

export async function uploadDisks(
  { adapter, repository }: Ends,
  { run, round, point, ...input }: Parameters<CloudActivities['uploadDisks']>[0],
  transfer: Transfer,
): Promise<void> {
  const pin = () => repository.pin({ point: idOf(point), holder: run, ttlMs: pinMs });
  await pin();
  const reader = await repository.openPoint(idOf(point));
  try {
    const { spec, disks: sizes } = reader.point;
    // A cloud's disk point continues only a parent of its own size.
    const isChild = input.parent !== null
      && withDisksOf(spec, await specAt(repository, input.parent.point)) === null;
    const parent = isChild ? input.parent : null;
    const since = parent && idOf(parent.point);
    const alignBytes = cloudTraits[adapter.provider].blockBytes;
    for (const { name: disk } of spec.disks) {
      transfer.bytesPlanned += await extentBytes(reader, { disk, since, alignBytes });
    }
    for (const [index, { name: disk }] of spec.disks.entries()) {
      if (index < transfer.cursor.diskIndex) continue;
      const source: DiskSource = {
        sizeBytes: sizes[disk]!,
        ranges: () => reader.extents({ disk, since }),
        read: async (offset, length) => {
          await transfer.pace(length);
          return reader.read({ disk, offset, length });
        },
      };
      const changedBytes = await extentBytes(reader, { disk, since });
      const written = await adapter.write({
        key: { run, name: `${spec.name}/${disk}/round-${round}` }, source,
        parent: parent?.disks[index], resume: transfer.cursor.write ?? undefined,
        onProgress: (write) => { transfer.cursor = { ...transfer.cursor, write }; },
      });
      const { cursor } = transfer;
      transfer.cursor = {
        ...cursor, diskIndex: index + 1, write: null, disks: [...cursor.disks, written],
        bytesSent: cursor.bytesSent + (cursor.write?.bytesSent ?? 0),
        changedBytes: cursor.changedBytes + changedBytes,
      };
    }
  } finally {
    await reader.close();
  }
  // Only this point is needed from now on.
  await repository.unpin({ vm: point.vm, holder: run });
  await pin();
}
