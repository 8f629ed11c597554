/** Any bytes make a raw image, so only its content and name can show that it is none, or short. */
import { crc32 } from 'node:zlib';
import { headBytes } from './header.ts';
import { cutOff, Damage, has, sectorBytes, type ImageFile } from './image-file.ts';

interface Partition {
  readonly start: number;
  readonly end: number;
}

/** The backup table is not required: images are often trimmed after their last partition. */
function gptPartitions(head: Buffer): Partition[] {
  const unit = [512, 4096].find((offset) => has(head, offset, 'EFI PART'));
  if (unit === undefined) return [];
  const [count, entryBytes] = [head.readUInt32LE(unit + 80), head.readUInt32LE(unit + 84)];
  const table =
    head.subarray(Number(head.readBigUInt64LE(unit + 72)) * unit).subarray(0, count * entryBytes);
  if (entryBytes < 128 || crc32(table) !== head.readUInt32LE(unit + 88)) return [];
  return Array.from({ length: table.length / entryBytes }, (_, at) => at * entryBytes)
    .filter((at) => table.readBigUInt64LE(at) !== 0n)
    .map((at) => ({ start: Number(table.readBigUInt64LE(at + 32)) * unit,
      end: (Number(table.readBigUInt64LE(at + 40)) + 1) * unit }));
}

const hasBootSector = (head: Buffer): boolean => has(head, 510, '\x55\xaa');

function partitionsOf(head: Buffer): Partition[] {
  const entries = [446, 462, 478, 494].map((at) => head.subarray(at, at + 16));
  // The boot sector of a file system or a kernel has code or text in the table's place.
  if (!hasBootSector(head) || entries.some((one) => (one.readUInt8(0) & 0x7f) !== 0)) return [];
  if (entries.some((one) => one[4] === 0xee)) return gptPartitions(head);
  return entries.filter((one) => one[4] !== 0 && one.readUInt32LE(8) > 0).map((one) => ({
    start: one.readUInt32LE(8) * sectorBytes,
    end: (one.readUInt32LE(8) + one.readUInt32LE(12)) * sectorBytes,
  }));
}

/** The size of an ext2 to ext4 or XFS file system that starts the disk. */
function fileSystemBytes(head: Buffer): number | null {
  if (has(head, 0, 'XFSB')) return head.readUInt32BE(4) * Number(head.readBigUInt64BE(8));
  const isExt = has(head, 1080, '\x53\xef') && head.readUInt32LE(1048) <= 6;
  return isExt ? head.readUInt32LE(1028) * (1024 << head.readUInt32LE(1048)) : null;
}

const isoVolumeAt = 32_768;
/** A copy from a drive may lack the blank sectors that end a CD. */
const isoPaddingBytes = 152 * 2048;

/** The length that the content needs; null if it is of no known kind. */
async function neededBytes(file: ImageFile, head: Buffer): Promise<number | null> {
  if (has(head, isoVolumeAt, '\x01CD001')) {
    const mayLackPadding = file.size % 2048 === 0 && await file.endsLikeDisk();
    return head.readUInt32LE(isoVolumeAt + 80) * head.readUInt16LE(isoVolumeAt + 128)
      - (mayLackPadding ? isoPaddingBytes : 0);
  }
  const [last] = partitionsOf(head).sort((a, b) => b.end - a.end);
  if (last === undefined) return hasBootSector(head) ? sectorBytes : fileSystemBytes(head);
  // Router images end with their SquashFS, and format the rest of its partition when they boot.
  const first = await file.read(last.start, 48);
  return first.length === 48 && has(first, 0, 'hsqs')
    ? last.start + Number(first.readBigUInt64LE(40)) : last.end;
}

/** A member of a Linux RAID with its superblock at the end starts as the whole array does. */
async function isRaidMember(file: ImageFile): Promise<boolean> {
  const { size } = file;
  const marks = await Promise.all(
    [size - size % 65_536 - 65_536, size - size % 4096 - 8192].map((at) => file.read(at, 4)));
  return marks.some((mark) => has(mark, 0, '\xfc\x4e\x2b\xa9'));
}

function textKind(head: Buffer, size: number): string | null {
  const text = head.toString(has(head, 0, '\xff\xfe') ? 'utf16le' : 'utf8');
  if (/[^\P{Cc}\t\n\r]/u.test(text)) return null;
  if (/^\s*</.test(text) && /<(!doctype html|html|head|body)\b/i.test(text)) return 'a web page';
  if (text.startsWith('version https://git-lfs')) return 'a Git LFS pointer';
  return size % sectorBytes === 0 ? null : 'text';
}

/** The flat extents of a VMDK are raw. */
const formatSuffix = /\.(qcow2?|vhdx?|vdi)$|(?<!-flat|-f\d{3,})\.vmdk$/i;

export async function checkRaw(file: ImageFile, head: Buffer, name: string): Promise<void> {
  const kind = file.size === 0 ? 'an empty file' : textKind(head, file.size);
  if (kind !== null) {
    throw new Damage(`it is ${kind}, not a disk image; check its address and download it again`);
  }
  const needed = await neededBytes(file, Buffer.concat([head], headBytes));
  if (needed !== null && needed > file.size && !await isRaidMember(file)) {
    const { message } =
      cutOff(`it has ${file.size} bytes, but its partitions or file system need ${needed}`);
    throw new Damage(`${message}. If it is complete, run \`truncate -s ${needed}\` on a copy`);
  }
  const [suffix] = formatSuffix.exec(name) ?? [];
  if (needed !== null || suffix === undefined) return;
  throw new Damage(`it is named ${suffix} but is no such image, or is cut off; download or copy it `
    + 'again. If it is a raw disk, name it .raw');
}
