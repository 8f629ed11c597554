/** Writes a point of a repository to a cloud, whole or as the changes since an earlier point. */
import type { CloudActivities } from '../../contracts/cloud/activities.ts';
import type { CloudAdapter, CloudKey, DiskSource } from '../../contracts/cloud/adapter.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { readFailure } from '../../contracts/failures.ts';
import { withDisksOf } from '../../contracts/guest/spec-versions.ts';
import type { PointId } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { ExtentQuery, PointReader } from '../../lib/repository/point-reader.ts';
import type { Ends, Transfer } from './transfer.ts';

/** Retention must keep a round's point until the next round has been compared with it. */
const pinMs = 7 * 86_400_000;

export const idOf = ({ vm, branch, sequence }: PointId): PointId => ({ vm, branch, sequence });

async function extentBytes(reader: PointReader, query: ExtentQuery): Promise<number> {
  let bytes = 0;
  for await (const { length } of reader.extents(query)) bytes += length;
  return bytes;
}

const keyOf = (
  { run, vm, round }: { readonly run: string; readonly vm: string; readonly round: number },
  disk: string,
): CloudKey => ({ run, name: `${vm}/${disk}/round-${round}` });

/** A cloud's disk point continues only a parent of its own size, which retention has kept. */
async function canFollow(
  repository: Ends['repository'], parent: PointId, spec: VmSpec,
): Promise<boolean> {
  try {
    const reader = await repository.openPoint(idOf(parent));
    await reader.close();
    return withDisksOf(spec, reader.point.spec) === null;
  } catch (error) {
    if (readFailure(error)?.code === 'repository/no-point') return false;
    throw error;
  }
}

export async function discardUpload(
  adapter: CloudAdapter, upload: Parameters<CloudActivities['discardUpload']>[0],
): Promise<void> {
  for (const [index, disk] of upload.disks.entries()) {
    await adapter.discardWrite(keyOf(upload, disk), upload.parents[index]);
  }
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
    const isChild = input.parent !== null && await canFollow(repository, input.parent.point, spec);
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
        key: keyOf({ run, vm: spec.name, round }, disk), source,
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
