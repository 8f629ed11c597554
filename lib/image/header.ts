/**
 * Identifies a disk image from its content and reads its virtual size. It runs no image parser and
 * follows no reference, so it is safe on any file. It refuses archives, and images that depend on
 * a parent, a data file or a key.
 */
import type { FileHandle } from 'node:fs/promises';
import { has, read, sectorBytes } from './image-file.ts';

/** The formats that a new disk can be made from. */
export type ImageFormat = 'raw' | 'qcow2' | 'vmdk' | 'vhdx' | 'vhd' | 'vdi';

/** One line of a VMDK descriptor. `file` is as written there, and null for an extent of zeros. */
export interface VmdkExtent {
  readonly sectors: number;
  readonly type: string;
  readonly file: string | null;
  readonly offset: number;
}

/** The facts in an image's header. */
export interface ImageHeader {
  readonly format: ImageFormat;
  readonly virtualBytes: number;
  /** Internal snapshots of a qcow2 image. */
  readonly snapshotCount?: number;
  /** The data files of a VMDK descriptor. */
  readonly extents?: readonly VmdkExtent[];
}

/** Covers every header read here, and the longest VMDK descriptor that QEMU accepts. */
export const headBytes = 1 << 20;
const qcow2Magic = 'QFI\xfb';
/** Incompatible features that only change the layout of the same file: compression, extended L2. */
const qcow2FeaturesAllowed = 0b11000n;

const flatten = 'flatten it with `qemu-img convert -O qcow2 IMAGE NEW.qcow2`';
const hasParent = 'it holds only changes to a parent image; merge them in the tool that made it';
const cutOff = 'its header is cut off or damaged; download or copy it again';
const wrongFile = 'check its address and download it again';

/** Offset, signature, name and remedy of files that are often mistaken for disk images. */
const notImages: readonly (readonly [number, string, string, string])[] = [
  [257, 'ustar', 'a tar archive (OVA)', 'use `novacron vm import`, or `tar -xf` for its disk'],
  [0, '\x1f\x8b\x08', 'gzip-compressed', 'unpack it with `gunzip`'],
  [0, '\xfd7zXZ\0', 'xz-compressed', 'unpack it with `unxz`'],
  [0, '\x28\xb5\x2f\xfd', 'zstd-compressed', 'unpack it with `unzstd`'],
  [0, '\x04\x22\x4d\x18', 'lz4-compressed', 'unpack it with `unlz4`'],
  [0, '\x89LZO\0', 'lzo-compressed', 'unpack it with `lzop -d`'],
  [4, '1AY&SY', 'bzip2-compressed', 'unpack it with `bunzip2`'],
  [0, 'PK\x03\x04', 'a zip archive', 'unpack it with `unzip`'],
  [0, '7z\xbc\xaf\x27\x1c', 'a 7z archive', 'unpack it with `7z x`'],
  [0, 'Rar!\x1a\x07', 'a RAR archive', 'unpack it with `unrar x`'],
  [0, 'VMA\0', 'a Proxmox backup (VMA)', 'unpack it with `vma extract`'],
  [0, '<?xml', 'an XML document (OVF, or an error page)', 'for OVF, use `novacron vm import`'],
  [0, '%PDF-', 'a PDF document', wrongFile],
  [0, '\x89PNG\r\n', 'a picture', wrongFile],
  [6, 'JFIF\0', 'a picture', wrongFile],
  [0, 'd8:announce', 'a torrent file', 'download the image that it describes'],
  [0, 'MSWIM\0', 'a Windows file archive (WIM)', 'install Windows from its ISO image'],
  [0, 'QED\0', 'a QED image', flatten],
  [0, 'WithoutFreeSpace', 'a Parallels image', flatten],
  [0, 'WithouFreSpacExt', 'a Parallels image', flatten],
  [0, 'COWD', 'an ESXi snapshot (VMDK)', flatten],
  [0, '\xbe\xba\xfe\xca\0\0\0\0', 'an ESXi snapshot (VMDK)', flatten],
];

/** The kind of file that QEMU would open beside the image, from its first 80 bytes. Pure. */
export function otherFileOfQcow2(head: Buffer): string | null {
  if (head.readBigUInt64BE(8) !== 0n || head.readUInt32BE(16) !== 0) return 'a backing file';
  const hasDataFile = head.readUInt32BE(4) !== 2 && (head.readBigUInt64BE(72) & 4n) !== 0n;
  return hasDataFile ? 'an external data file' : null;
}

/** Returns the facts of a qcow2 header, or the reason to refuse the image. Pure. */
export function qcow2Header(head: Buffer): ImageHeader | string {
  if (!has(head, 0, qcow2Magic)) return 'it is not a qcow2 image';
  if (head.length < 104) return cutOff;
  const version = head.readUInt32BE(4);
  if (version !== 2 && version !== 3) return `qcow version ${version} is not supported; ${flatten}`;
  const otherFile = otherFileOfQcow2(head);
  if (otherFile !== null) return `it has ${otherFile}; ${flatten}`;
  if (head.readUInt32BE(32) !== 0) return 'it is encrypted';
  const features = version === 2 ? 0n : head.readBigUInt64BE(72);
  if ((features & 1n) !== 0n) return 'it was not closed cleanly; run `qemu-img check -r all`';
  if ((features & 2n) !== 0n) return 'it is marked as corrupt; run `qemu-img check -r all`';
  if ((features & ~qcow2FeaturesAllowed) !== 0n) return 'it uses unknown qcow2 features';
  const virtualBytes = Number(head.readBigUInt64BE(24));
  return { format: 'qcow2', virtualBytes, snapshotCount: head.readUInt32BE(60) };
}

/** A qcow2 image that may lie on another. `header` is a reason if it is refused even so. */
export interface Qcow2Layer {
  readonly header: ImageHeader | string;
  readonly backing: { readonly file: string; readonly format: string | undefined } | null;
}

const backingFormatExtension = 0xe2792aca;

function backingFormat(head: Buffer): string | undefined {
  let at = head.readUInt32BE(4) === 2 ? 72 : head.readUInt32BE(100);
  for (; at + 8 <= head.length && head.readUInt32BE(at) !== 0;) {
    const length = head.readUInt32BE(at + 4);
    if (head.readUInt32BE(at) === backingFormatExtension) {
      return head.toString('latin1', at + 8, at + 8 + length);
    }
    at += 8 + Math.ceil(length / 8) * 8;
  }
  return undefined;
}

/** Null for another format. */
export async function readQcow2Layer(file: FileHandle): Promise<Qcow2Layer | null> {
  const head = await read(file, 0, headBytes);
  if (!has(head, 0, qcow2Magic)) return null;
  if (head.length < 104) return { header: cutOff, backing: null };
  const [start, length] = [Number(head.readBigUInt64BE(8)), head.readUInt32BE(16)];
  const backing = start === 0 ? null : {
    file: head.toString('utf8', start, start + Math.min(length, 1023)), format: backingFormat(head),
  };
  return { header: qcow2Header(head.fill(0, 8, 20)), backing };
}

const namesParent = (descriptor: string): boolean =>
  /parentFileNameHint|parentCID\s*=\s*(?!ffffffff)[0-9a-f]/i.test(descriptor);

function sparseVmdkHeader(head: Buffer): ImageHeader | string {
  const sectors = Number(head.readBigUInt64LE(12));
  // QEMU would open the files that the embedded descriptor names.
  if (sectors === 0) return 'it is a VMDK without data of its own, which refers to other files';
  const start = Number(head.readBigUInt64LE(28)) * sectorBytes;
  const end = start + Number(head.readBigUInt64LE(36)) * sectorBytes;
  if (head.length < Math.min(end, headBytes)) return cutOff;
  const descriptor = head.toString('latin1', start, end);
  if (namesParent(descriptor)) return hasParent;
  if (!descriptor.includes('createType')) {
    return 'it is one part of a split VMDK; use the small descriptor file beside it';
  }
  return { format: 'vmdk', virtualBytes: sectors * sectorBytes };
}

const extentLine =
  /^(?:RW|RDONLY)\s+(\d+)\s+(?:ZERO|(FLAT|VMFS|SPARSE)\s+"([^"]+)"(?:\s+(\d+))?)$/;

function vmdkDescriptor(text: string): ImageHeader | string {
  if (text.length >= headBytes) return `its VMDK descriptor is longer than ${headBytes >> 20} MiB`;
  if (namesParent(text)) return hasParent;
  const extents: VmdkExtent[] = [];
  for (const line of text.split(/[\r\n\0]+/).map((one) => one.trim())) {
    if (!/^(RW|RDONLY|NOACCESS)\s/.test(line)) continue;
    const [, sectors, type = 'ZERO', file = null, offset = 0] = extentLine.exec(line) ?? [];
    if (sectors === undefined) return `the VMDK extent ${line.slice(0, 120)} is not supported`;
    extents.push({ sectors: Number(sectors), type, file, offset: Number(offset) });
  }
  if (extents.length === 0) return 'its VMDK descriptor names no extent';
  const virtualBytes = extents.reduce((sum, { sectors }) => sum + sectors * sectorBytes, 0);
  return { format: 'vmdk', virtualBytes, extents };
}

function vhdFooter(footer: Buffer): ImageHeader | string {
  // QEMU ignores the parent of a differencing VHD and would read its blocks as zeros.
  if (footer.readUInt32BE(60) === 4) return hasParent;
  return { format: 'vhd', virtualBytes: Number(footer.readBigUInt64BE(48)) };
}

/** GUIDs of the VHDX specification, in their byte order on disk. */
const vhdx = {
  regionTableOffset: 192 << 10,
  metadataRegion: Buffer.from('06a27c8b90479a4bb8fe575f050f886e', 'hex'),
  tableRegion: Buffer.from('6677c22d23f600429d64115e9bfd4a08', 'hex'),
  logicalSectorSize: Buffer.from('1dbf41816fa90947ba47f233a8faab5f', 'hex'),
  fileParameters: Buffer.from('3767a1ca36fa434db3b633f0aa44e76b', 'hex'),
  virtualSize: Buffer.from('2442a52f1bcd7648b2115dbed83bf4b8', 'hex'),
};

/** Throws a RangeError if a part is missing. */
export async function readVhdxLayout(
  head: Buffer, readAt: (position: number, length: number) => Promise<Buffer>,
) {
  const after = (id: Buffer, table: Buffer): Buffer =>
    table.subarray(table.includes(id) ? table.indexOf(id) + id.length : table.length);
  const region = (id: Buffer): number =>
    Number(after(id, head.subarray(vhdx.regionTableOffset)).readBigUInt64LE());
  const metadata = await readAt(region(vhdx.metadataRegion), headBytes);
  const item = (id: Buffer): Buffer => metadata.subarray(after(id, metadata).readUInt32LE());
  return {
    tableOffset: region(vhdx.tableRegion), blockBytes: item(vhdx.fileParameters).readUInt32LE(),
    isDifferencing: (item(vhdx.fileParameters).readUInt32LE(4) & 2) !== 0,
    virtualBytes: Number(item(vhdx.virtualSize).readBigUInt64LE()),
    logicalSectorBytes: item(vhdx.logicalSectorSize).readUInt32LE(),
  };
}

async function vhdxHeader(file: FileHandle, head: Buffer): Promise<ImageHeader | string> {
  const { isDifferencing, virtualBytes } =
    await readVhdxLayout(head, (position, length) => read(file, position, length));
  return isDifferencing ? hasParent : { format: 'vhdx', virtualBytes };
}

async function identify(file: FileHandle): Promise<ImageHeader | string> {
  const [{ size }, head] = await Promise.all([file.stat(), read(file, 0, headBytes)]);
  if (has(head, 0, qcow2Magic)) return qcow2Header(head);
  if (has(head, 0, 'KDMV')) return sparseVmdkHeader(head);
  if (has(head, 0, 'vhdxfile')) return vhdxHeader(file, head);
  if (has(head, 0, 'conectix')) return vhdFooter(head);
  if (has(head, 64, '\x7f\x10\xda\xbe')) {
    return head.readUInt32LE(76) > 2 ? hasParent
      : { format: 'vdi', virtualBytes: Number(head.readBigUInt64LE(368)) };
  }
  const text = head.toString('utf8');
  if (/^(\s*#.*\n)*\s*(version|encoding)\s*=/.test(text.slice(0, 1024).replaceAll('\r', ''))
    && text.includes('createType')) return vmdkDescriptor(text);
  const other = notImages.find(([offset, signature]) => has(head, offset, signature));
  if (other !== undefined) return `it is ${other[2]}, not a usable disk image; ${other[3]}`;
  // A fixed VHD is a raw disk followed by a footer.
  const footer = await read(file, Math.max(0, size - sectorBytes), sectorBytes);
  const isFixedVhd = has(footer, 0, 'conectix') && footer.readUInt32BE(60) === 2;
  return isFixedVhd ? vhdFooter(footer) : { format: 'raw', virtualBytes: size };
}

/** Returns the facts of an open image, or the reason to refuse it with what to do. */
export async function readImageHeader(file: FileHandle): Promise<ImageHeader | string> {
  try {
    return await identify(file);
  } catch (error) {
    if (error instanceof RangeError) return cutOff;
    throw error;
  }
}
