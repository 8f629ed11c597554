/** The volumes that the helper guest finds: disks, partitions, logical volumes and subvolumes. */
import { orElse, type Guestfish } from './guestfish.ts';
import { textOf, type Raw } from './names.ts';

export interface GuestVolume {
  /** `DISK`, `DISK:PARTITION` or `GROUP/VOLUME`; a Btrfs subvolume adds `/PATH`. */
  readonly name: string;
  /** As blkid names it. */
  readonly type: string;
  readonly state: 'readable' | 'encrypted' | 'unknown';
}

export interface Volume extends GuestVolume {
  /** Its name in libguestfs. */
  readonly device: Raw;
}

/** These hold no files themselves. */
const withoutFiles = ['swap', 'LVM2_member', 'linux_raid_member'];

function stateOf(type: Raw): Volume['state'] {
  if (/^(crypto_LUKS|BitLocker)$/.test(type)) return 'encrypted';
  return /^unknown$|_member$/.test(type) ? 'unknown' : 'readable';
}

function nameOf(device: Raw, diskNames: ReadonlyMap<Raw, string | undefined>): string {
  const plain = device.replace(/^btrfsvol:/, '');
  const [, disk = '', partition, rest] = /^(\/dev\/[a-z]+)(\d*)(\/.*|)$/.exec(plain) ?? [];
  const name = diskNames.get(disk);
  return textOf(name === undefined ? plain.replace(/^\/dev\//, '')
    : `${name}${partition ? `:${partition}` : ''}${rest}`);
}

async function listSubvolumes(fish: Guestfish, device: Raw): Promise<Raw[]> {
  const listing = await fish.call('btrfs-subvolume-list', device).catch(orElse(''));
  return [...listing.matchAll(/^ +btrfssubvolume_path: (.+)$/gm)]
    .map(([, path]) => `btrfsvol:${device}/${path}`);
}

/** In the order in which they were added. */
export const listDisks = async (fish: Guestfish): Promise<Raw[]> =>
  (await fish.lines('list-devices'))
    .sort((a, b) => a.length - b.length || a.localeCompare(b, 'en'));

/**
 * `disks` are the names of the helper's disks, in their order. `list-filesystems` does not serve:
 * it omits encrypted volumes, and Debian's versions put subvolumes on the wrong disk whenever the
 * kernel has found the disks in another order.
 */
export async function listVolumes(fish: Guestfish, disks: readonly string[]): Promise<Volume[]> {
  const whole = await listDisks(fish);
  const diskNames = new Map(whole.map((device, at) => [device, disks[at]]));
  const partitions = await fish.lines('list-partitions');
  const partitioned = new Set(partitions.map((one) => one.replace(/(?<!\d)\d+$/, '')));
  const types = new Map<Raw, Raw>();
  for (const device of [
    ...whole.filter((one) => !partitioned.has(one)), ...partitions, ...await fish.lines('lvs'),
    ...await fish.lines('list-md-devices'),
    // Windows' dynamic disks, which not every build supports.
    ...await fish.lines('list-ldm-volumes').catch(orElse([])),
  ]) {
    const type = await fish.call('vfs-type', device).catch(orElse('')) || 'unknown';
    const subvolumes = type === 'btrfs' ? await listSubvolumes(fish, device) : [];
    for (const one of [device, ...subvolumes]) types.set(one, type);
  }
  return [...types].filter(([, type]) => !withoutFiles.includes(type))
    .map(([device, type]) =>
      ({ device, name: nameOf(device, diskNames), type: textOf(type), state: stateOf(type) }))
    .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
}

export function describeVolumes(volumes: readonly GuestVolume[]): string {
  const shown = volumes.slice(0, 20).map(({ name, type, state }) =>
    `${name} (${state === 'encrypted' ? 'encrypted' : type})`);
  const more = volumes.length - shown.length;
  return `${shown.join(', ') || 'no volumes'}${more > 0 ? ` and ${more} more` : ''}`;
}
