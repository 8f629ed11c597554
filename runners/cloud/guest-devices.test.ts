import { expect, it } from 'vitest';
import { guestDevicePaths } from './guest-devices.ts';

it('gives only the paths that are certain', () => {
  const disks = [{ name: 'old', bus: 'scsi' }, { name: 'data' }] as const;
  expect(guestDevicePaths(disks, 0, '1')).toEqual([]);
  expect(guestDevicePaths(disks, 1, '')).toEqual(['/dev/vda', '/dev/disk/by-id/virtio-data']);
  expect(guestDevicePaths([disks[0]], 0, '2'))
    .toEqual(['/dev/sda2', '/dev/xvda2', '/dev/nvme0n1p2']);
});
