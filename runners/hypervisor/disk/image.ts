/**
 * Creates disk images: empty, or from a source image in any supported format. qemu-img only ever
 * opens private copies that were checked after copying, as the VM's user and with an explicit
 * format, so a source image cannot make it read another file or a URL.
 */
import {
  chown, mkdtemp, open, readFile, rename, rm, stat, truncate, writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { DiskSpec } from '../../../contracts/runner.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { keyArguments, qcow2Encryption } from '../../../lib/image/encrypted.ts';
import { withoutLuks, writeEncryptedQcow2 } from '../encryption/qcow2.ts';
import { keyPathOf, type VaultPaths } from '../encryption/vault.ts';
import type { QemuBinary } from '../qemu-binary.ts';
import { runProgram, type ProgramOptions } from '../run-program.ts';
import { qcow2Header, readImageHeader, type ImageHeader } from '../../../lib/image/header.ts';
import {
  copyGuarded, imageRefused, inspectImage, requireWhole, type CopyControl, type SourceImage,
} from './source-image.ts';

/** Exit code of `qemu-img check` when clusters are only leaked, not corrupt. */
const leaksOnly = 3;
const measureTimeoutMs = 30_000;
/** Of the folder beside a new disk that holds the copy of its source image. */
export const stagingPrefix = 'import-';

/** The qemu-img to use, and the user that it runs as and that owns the images. */
export interface ImageTool extends CopyControl {
  readonly qemu: QemuBinary;
  readonly uid: number;
  readonly gid: number;
  /** The key of the VM's images, if they are encrypted. Source images never are. */
  readonly keyPath?: string | undefined;
}
/** The same, with the directories that source images and kernels must be in. */
export interface ImageContext extends ImageTool {
  readonly imageDirectories: readonly string[];
}

/** For the images of a VM. Failure: vm/locked. */
export const imageContext = (
  { qemu, imageDirectories }: Pick<ImageContext, 'qemu' | 'imageDirectories'>,
  { paths, uid }: { readonly paths: VaultPaths; readonly uid: number },
): ImageContext => ({ qemu, imageDirectories, uid, gid: uid, keyPath: keyPathOf(paths) });

interface NewDisk {
  readonly disk: Pick<DiskSpec, 'format' | 'sizeBytes'>;
  readonly path: string;
}

const runImg = (
  { qemu, uid, gid, signal, keyPath }: ImageTool, [command = '', ...args]: readonly string[],
  options: Partial<ProgramOptions> = {},
): Promise<string> => runProgram([...qemu.imgCommand, command, ...keyArguments(keyPath), ...args], {
  failure: 'vm/image-refused', environment: qemu.environment, uid, gid, signal, timeoutMs: 0,
  ...options,
});

const checkQcow2 = (tool: ImageTool, path: string): Promise<string> =>
  runImg(tool, ['check', '-q', '-f', 'qcow2', path],
    { answerCodes: [leaksOnly], failureText: 'its tables are damaged' });

/** A qemu-img file name that fixes the format and rules out a backing file. */
const explicitly = (format: ImageHeader['format'], filename: string, more = {}): string => `json:${
  JSON.stringify({
    ...more,
    driver: format === 'vhd' ? 'vpc' : format, file: { driver: 'file', filename },
    ...(format === 'qcow2' || format === 'vmdk' ? { backing: null } : {}),
    // By its geometry, a VHD can be a few sectors shorter than its data.
    ...(format === 'vhd' ? { force_size_calc: 'current_size' } : {}),
  })}`;

/** A qemu-img file name for one of the VM's own images. */
const ownImage = ({ keyPath }: ImageTool, path: string): string =>
  (keyPath === undefined ? path : explicitly('qcow2', path, qcow2Encryption));

/** Inspects a disk's source image and checks that it fits. Failure: vm/image-refused. */
export async function sourceOf(
  { sourceImage, sizeBytes }: DiskSpec, imageDirectories: readonly string[],
): Promise<SourceImage | null> {
  if (sourceImage === null) return null;
  const image = await inspectImage(sourceImage, imageDirectories);
  if (image.virtualBytes <= sizeBytes) return image;
  throw imageRefused(sourceImage, `it needs a disk of at least ${image.virtualBytes} bytes `
    + `(${formatBytes(image.virtualBytes)}), but sizeBytes is ${sizeBytes}`);
}

/** Whether the disk is a plain copy of the image. Converting leaves internal snapshots behind. */
export const isCopiedAsIs = (image: ImageHeader, { format }: Pick<DiskSpec, 'format'>): boolean =>
  image.format === format && (image.snapshotCount ?? 0) === 0;

/** Creates the image of a disk at `path`. A failed attempt leaves nothing. */
export async function makeDisk(
  { disk, path }: { readonly disk: DiskSpec; readonly path: string }, context: ImageContext,
): Promise<void> {
  const isEncrypted = context.keyPath !== undefined;
  if (isEncrypted && disk.format !== 'qcow2') {
    throw new CodedError('input/invalid', `disk ${disk.name} of an encrypted VM must be qcow2`);
  }
  const image = await sourceOf(disk, context.imageDirectories);
  if (image === null || disk.sourceImage === null) return makeEmptyDisk({ disk, path }, context);
  await requireWhole(disk.sourceImage, image, context);
  const asIs = !isEncrypted && isCopiedAsIs(image, disk);
  const phase = (from: number, to: number): ImageContext =>
    ({ ...context, onProgress: (part) => context.onProgress?.(from + part * (to - from)) });
  const staging = await mkdtemp(join(dirname(path), stagingPrefix));
  try {
    const copy = join(staging, 'image');
    await stage({ sourcePath: disk.sourceImage, image, copy }, phase(0, asIs ? 1 : 0.5));
    await chown(staging, context.uid, context.gid);
    if (image.format === 'qcow2') await checkQcow2(context, copy);
    if (asIs) {
      await rename(copy, path);
      await (disk.format === 'raw' ? truncate(path, disk.sizeBytes)
        : growDisk({ disk, path }, context));
    } else {
      await convert({ disk, path, from: explicitly(image.format, copy) }, phase(0.5, 1));
    }
    await flush(path);
  } catch (error) {
    await rm(path, { force: true });
    if (!(error instanceof CodedError) || error.detail.startsWith(disk.sourceImage)) throw error;
    const code = /no space left/i.test(error.detail) ? 'disk/full' : error.code;
    const cause = error.detail.replace(/qemu-img: (Could not open '.*?': )?/g, '');
    throw new CodedError(code, `${disk.sourceImage}: ${cause}`, error);
  } finally {
    await rm(staging, { recursive: true, force: true });
  }
}

/** Copies the image's files. A VMDK gets a new descriptor that names only those copies. */
async function stage(
  { sourcePath, image, copy }: {
    readonly sourcePath: string; readonly image: SourceImage; readonly copy: string;
  },
  context: ImageContext,
): Promise<void> {
  const { extents } = image;
  if (extents === undefined) {
    await copyGuarded({ sourcePath, path: copy, bytesMax: Infinity }, context);
    const file = await open(copy);
    const copied = await readImageHeader(file).finally(() => file.close());
    if (typeof copied !== 'string' && copied.format === image.format
      && copied.virtualBytes === image.virtualBytes && copied.extents === undefined) return;
    throw imageRefused(sourcePath, 'it changed while it was copied');
  }
  const lines = ['version=1', 'CID=fffffffe', 'parentCID=ffffffff', 'createType="monolithicFlat"'];
  for (const [index, { sectors, type, file, offset }] of extents.entries()) {
    const path = `${copy}-${index}`;
    const onProgress = (part: number): void =>
      context.onProgress?.((index + part) / extents.length);
    if (file === null) {
      await makeEmptyDisk({ disk: { format: 'raw', sizeBytes: sectors * 512 }, path }, context);
    } else {
      await copyGuarded({ sourcePath: file, path, bytesMax: Infinity }, { ...context, onProgress });
    }
    // QEMU reads an extent without capacity as another descriptor, and opens what that names.
    const head = await readHead(path);
    const holdsData = head.length >= 20 && head.toString('latin1', 0, 4) === 'KDMV'
      && head.readBigUInt64LE(12) === BigInt(sectors) && sectors > 0;
    if (type === 'SPARSE' && !holdsData) {
      throw imageRefused(sourcePath, `its extent ${file} does not match the descriptor`);
    }
    lines.push(type === 'SPARSE' ? `RW ${sectors} SPARSE "image-${index}"`
      : `RW ${sectors} FLAT "image-${index}" ${offset}`);
  }
  await writeFile(copy, `${lines.join('\n')}\n`, { mode: 0o600 });
  await chown(copy, context.uid, context.gid);
}

/** Raises an image to the disk's size. qemu-img refuses to shrink one. */
export async function growDisk({ disk, path }: NewDisk, tool: ImageTool): Promise<void> {
  await runImg(tool, ['resize', '-q', '-f', disk.format, ownImage(tool, path),
    String(disk.sizeBytes)]);
}

/** Copies an image that is not encrypted into a new disk. */
export const copyImage = (
  source: Pick<DiskSpec, 'format'> & { readonly path: string }, target: NewDisk, tool: ImageTool,
): Promise<void> => convert({ ...target, from: explicitly(source.format, source.path) }, tool);

/** Converts into an existing disk, so qemu-img itself refuses an image that does not fit. */
async function convert(
  { disk, path, from }: NewDisk & { readonly from: string }, tool: ImageTool,
): Promise<void> {
  await makeEmptyDisk({ disk, path }, tool);
  const to = ownImage(tool, path);
  // After a crash of the runner it would go on filling a deleted file, and keep the source locked.
  const imgCommand = ['setpriv', '--pdeathsig=KILL', ...tool.qemu.imgCommand];
  const words = ['convert', '-p', '-n', '--target-is-zero', '-O', disk.format, from, to];
  await runImg({ ...tool, qemu: { ...tool.qemu, imgCommand } }, words, {
    failureText: 'it cannot be converted',
    onOutput: (text) => {
      const percent = [...text.matchAll(/\(([\d.]+)\/100%\)/g)].at(-1)?.[1];
      if (percent !== undefined) tool.onProgress?.(Number(percent) / 100);
    },
  });
}

/** Creates an empty image of the disk's virtual size and format, owned by the VM's user. */
export async function makeEmptyDisk({ disk, path }: NewDisk, tool: ImageTool): Promise<void> {
  const handle = await open(path, 'wx', 0o600);
  try {
    if (disk.format === 'raw') await handle.truncate(disk.sizeBytes);
    else if (tool.keyPath !== undefined) {
      await writeEncryptedQcow2(handle, disk.sizeBytes, await readFile(tool.keyPath, 'utf8'));
    }
    await handle.chown(tool.uid, tool.gid);
  } finally {
    await handle.close();
  }
  if (disk.format === 'raw' || tool.keyPath !== undefined) return;
  await runImg(tool, ['create', '-q', '-f', 'qcow2', path, String(disk.sizeBytes)]);
}

/**
 * Checks an image that the same disk had on this host before: its size, and for qcow2 the header
 * and all tables, because two clusters at one offset would change together. The guest's data is
 * not checked. Failure: vm/image-refused.
 */
export async function checkLeftImage({ disk, path }: NewDisk, tool: ImageTool): Promise<void> {
  const head = await readHead(path);
  const header = disk.format === 'qcow2'
    ? qcow2Header(tool.keyPath === undefined ? head : withoutLuks(head))
    : { virtualBytes: (await stat(path)).size };
  if (typeof header === 'string') throw imageRefused(path, header);
  if (header.virtualBytes !== disk.sizeBytes) {
    throw imageRefused(path, `it has ${header.virtualBytes} bytes`);
  }
  if (disk.format === 'qcow2') await checkQcow2(tool, ownImage(tool, path));
}

/** Of a qcow2 image, which may be in use. */
export const snapshotCountOf = async (path: string): Promise<number> =>
  (await readHead(path)).readUInt32BE(60);

/** Returns the space that an uncompressed copy of a qcow2 image takes. The image may be in use. */
export async function measureQcow2(path: string, tool: ImageTool): Promise<number> {
  const image = explicitly('qcow2', path, tool.keyPath === undefined ? {} : qcow2Encryption);
  const text = await runImg(tool, ['measure', '-U', '--output=json', '-O', 'qcow2', image],
    { timeoutMs: measureTimeoutMs });
  return (JSON.parse(text) as { readonly required: number }).required;
}

async function readHead(path: string): Promise<Buffer> {
  const handle = await open(path, 'r');
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(4096), 0, 4096, 0)
    .finally(() => handle.close());
  return buffer.subarray(0, bytesRead);
}

/** Neither cp nor qemu-img flushes, and the VM must not exist before its disk is durable. */
async function flush(path: string): Promise<void> {
  const handle = await open(path, 'r');
  await handle.sync().finally(() => handle.close());
}
