/** The block backends of a guest's disks, and the limits on their I/O. */
import type { VmSpec } from '../../../contracts/runner.ts';
import type { QmpClient } from '../qmp/client.ts';
import { textReply } from '../qmp/replies.ts';
import { diskDevice } from './devices.ts';

/** QOM path of the device that holds a disk's block backend. */
export async function diskBackendPath(qmp: QmpClient, disk: string): Promise<string> {
  const path = `/machine/peripheral/${diskDevice(disk)}`;
  const type = await qmp.execute(
    'qom-get', { arguments: { path, property: 'type' }, reply: textReply });
  return type === 'virtio-blk-pci' ? `${path}/virtio-backend` : path;
}

/** Set on the guest's devices, so migration and replication are not slowed by them. */
export async function applyDiskLimits(
  qmp: QmpClient, { disks }: Pick<VmSpec, 'disks'>,
): Promise<void> {
  for (const disk of disks) {
    if (disk.limits === undefined) continue;
    const { iops = 0, bytesPerSecond = 0 } = disk.limits;
    await qmp.execute('block_set_io_throttle', { arguments: {
      id: await diskBackendPath(qmp, disk.name), iops, iops_rd: 0, iops_wr: 0,
      bps: bytesPerSecond, bps_rd: 0, bps_wr: 0,
    } });
  }
}
