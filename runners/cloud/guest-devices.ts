/** The paths under which a guest has seen its disks. Pure. */
import type { DiskSpec } from '../../contracts/runner.ts';

const serialLengthMax = 20;

/**
 * Only those that are certain: Linux numbers several SCSI disks in no fixed order, and a cloud VM
 * may have had a local disk under any name. A wrong UUID would mount the wrong data.
 * `partition` is empty for the whole disk.
 */
export function guestDevicePaths(
  disks: readonly Pick<DiskSpec, 'name' | 'bus' | 'serial'>[], index: number, partition: string,
): string[] {
  const disk = disks[index];
  if (disk === undefined) return [];
  const part = (path: string, separator = ''): string =>
    `/dev/${path}${partition && separator}${partition}`;
  if (disk.bus !== undefined) return disks.length === 1 ? [part('sda')] : [];
  const position = disks.slice(0, index).filter(({ bus }) => bus === undefined).length;
  const serial = (disk.serial ?? disk.name).slice(0, serialLengthMax);
  return [
    part(`vd${String.fromCharCode('a'.charCodeAt(0) + position)}`),
    part(`disk/by-id/virtio-${serial}`, '-part'),
  ];
}
