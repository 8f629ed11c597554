/**
 * Finds an image that is cut off, or is none. QEMU reads what lies past the end of a file as zeros,
 * and takes any file for a raw disk. This reads an image's tables, but not its data.
 */
import { open, type FileHandle } from 'node:fs/promises';
import { checkSparseVmdk, checkVdi, checkVhd, checkVhdx } from './block-tables.ts';
import { headBytes, readImageHeader, type ImageFormat } from './header.ts';
import { Damage, has, ImageFile, invalidTables } from './image-file.ts';
import { checkQcow2 } from './qcow2-tables.ts';
import { checkRaw } from './raw-content.ts';

type Check = (file: ImageFile, head: Buffer, name: string) => Promise<void>;

const checks: Readonly<Record<ImageFormat, Check>> = {
  raw: checkRaw, qcow2: checkQcow2, vhd: checkVhd, vhdx: checkVhdx, vdi: checkVdi,
  // A descriptor has no tables.
  vmdk: async (file, head) => (has(head, 0, 'KDMV') ? checkSparseVmdk(file, head) : undefined),
};

interface Inspection {
  /** The file's name, if its suffix is to match its content. */
  readonly name?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Returns the reason to refuse one file of an image, with what to do, or null. */
export async function findDamage(
  handle: FileHandle, format: ImageFormat, { name = '', signal }: Inspection,
): Promise<string | null> {
  const file = new ImageFile(handle, (await handle.stat()).size, signal);
  try {
    await checks[format](file, await file.read(0, headBytes), name);
    return null;
  } catch (error) {
    if (error instanceof RangeError) return invalidTables().message;
    if (error instanceof Damage) return error.message;
    throw error;
  }
}

/** The same for a file of any format, whose header may be the reason, too. */
export async function findImageProblem(path: string, options: Inspection): Promise<string | null> {
  const file = await open(path);
  try {
    const header = await readImageHeader(file);
    return typeof header === 'string' ? header : await findDamage(file, header.format, options);
  } finally {
    await file.close();
  }
}
