/**
 * Keeps the qcow2 images of VMs that migrated away, if they hold internal snapshots. A migration
 * copies only a disk's current state, so these files are the only copy of the snapshots. They stay
 * until an operator deletes them.
 */
import { constants } from 'node:fs';
import { mkdir, open, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { snapshotFolder } from '../../../contracts/migration/warnings.ts';
import { flushDirectory } from '../durable-file.ts';
import type { VmRemains } from '../vm-directory.ts';

/** Offset of the snapshot count in a qcow2 header. */
const snapshotCountOffset = 60;

/** Moves such images out of the directory of a VM whose VMM is gone; returns their new paths. */
export async function keepSnapshotDisks(
  vmsDirectory: string, { vm, disks }: VmRemains,
): Promise<readonly string[]> {
  const folder = join(vmsDirectory, snapshotFolder);
  const kept: string[] = [];
  for (const { name, format, path } of disks) {
    if (format !== 'qcow2') continue;
    const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
      .catch(() => null);
    if (file === null) continue;
    const count = Buffer.alloc(4);
    await file.read(count, 0, 4, snapshotCountOffset).catch(() => null).finally(() => file.close());
    if (count.readUInt32BE() === 0) continue;
    const keptPath = join(folder, `${vm}.${name}.${Date.now()}.qcow2`);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await rename(path, keptPath);
    await flushDirectory(folder);
    kept.push(keptPath);
  }
  return kept;
}
