import { expect, it } from 'vitest';
import { guestDevicePaths } from './guest-devices.ts';

it('gives only the paths that are certain', () => {
  const disks = [{ name: 'old', bus: 'scsi' }, { name: 'data' }] as const;
  expect(guestDevicePaths(disks, 0, '1')).toEqual([]);
  expect(guestDevicePaths(disks, 1, '')).toEqual(['/dev/vda', '/dev/disk/by-id/virtio-data']);
  expect(guestDevicePaths([disks[0]], 0, '2')).toEqual(['/dev/sda2']);
  expect(guestDevicePaths([disks[1]], 0, '1')).toEqual(['/dev/vda1', '/dev/disk/by-id/virtio-data-part1']);
});
