/**
 * QEMU has neither AWS's NIC nor Hyper-V's devices, so a test cloud reads from the boot disk
 * whether the kernel of GRUB's first entry could drive them.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { gunzipSync, zstdDecompressSync } from 'node:zlib';
import { readAt } from '../disk-files.ts';

function partitionOffsets(disk: string): number[] {
  const head = readAt(disk, 0, 34 * 512);
  const isGpt = head.toString('latin1', 512, 520) === 'EFI PART';
  return Array.from({ length: isGpt ? 128 : 4 }, (_, index) =>
    512 * head.readUInt32LE(isGpt ? 1024 + index * 128 + 32 : 446 + index * 16 + 8))
    .filter((offset) => offset > 0 && readAt(disk, offset + 1080, 2).readUInt16LE() === 0xef53);
}

/** Empty if no ext4 partition has the file. */
async function guestFile(disk: string, path: string): Promise<Buffer> {
  for (const offset of partitionOffsets(disk)) {
    const { stdout } = await promisify(execFile)('/usr/sbin/debugfs',
      ['-c', '-R', `cat ${path}`, `${disk}?offset=${offset}`],
      { encoding: 'buffer', maxBuffer: 1 << 29 });
    if (stdout.length > 0) return stdout;
  }
  return Buffer.alloc(0);
}

/** The file names of an initramfs: cpio archives in a row, of which the last may be compressed. */
function archiveNames(image: Buffer): string[] {
  const names: string[] = [];
  const aligned = (offset: number): number => Math.ceil(offset / 4) * 4;
  for (let at = 0; at < image.length;) {
    const magic = image.toString('hex', at, at + 2);
    const unpack = { '1f8b': gunzipSync, '28b5': zstdDecompressSync }[magic];
    if (unpack !== undefined) return [...names, ...archiveNames(unpack(image.subarray(at)))];
    if (magic !== '3037') {
      at += 4;
      continue;
    }
    const field = (offset: number): number =>
      parseInt(image.toString('latin1', at + offset, at + offset + 8), 16);
    names.push(image.toString('latin1', at + 110, at + 109 + field(94)));
    at = aligned(aligned(at + 110 + field(94)) + field(54));
  }
  return names;
}

export interface Drivers {
  readonly disk: readonly string[];
  readonly network: readonly string[];
}

/** Those of `needed` that the guest lacks. Null if the disk has no GRUB that boots Linux. */
export async function missingDrivers(disk: string, needed: Drivers): Promise<Drivers | null> {
  const menu = (await guestFile(disk, '/boot/grub/grub.cfg')).toString();
  const release = /^\s*linux\s+\S*vmlinuz-(\S+)/m.exec(menu)?.[1];
  if (release === undefined) return null;
  const list = async (name: string): Promise<string> =>
    (await guestFile(disk, `/lib/modules/${release}/${name}`)).toString();
  const early = [await list('modules.builtin')];
  for (const path of /^\s*initrd\s+(.+)/m.exec(menu)?.[1]?.trim().split(/\s+/) ?? []) {
    early.push(...archiveNames(await guestFile(disk, path)));
  }
  const absent = (modules: readonly string[], texts: string[]): string[] => modules.filter((name) =>
    !new RegExp(`(^|/)${name.replaceAll('_', '[_-]')}\\.ko`, 'm').test(texts.join('\n')));
  return {
    disk: absent(needed.disk, early),
    network: absent(needed.network, [...early, await list('modules.dep')]),
  };
}
