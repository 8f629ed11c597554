/**
 * Access to the files that a spec names: source images, their extents, kernels. Each must be a
 * regular file below one of the host's image directories, reached by no symbolic link.
 */
import { constants } from 'node:fs';
import { chmod, chown, open, readlink, stat, type FileHandle } from 'node:fs/promises';
import { basename, dirname, resolve } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { stagedImageName } from '../../../contracts/input/vm-defaults.ts';
import { runProgram } from '../run-program.ts';
import { findDamage } from '../../../lib/image/damage.ts';
import { readImageHeader, type ImageHeader, type VmdkExtent } from '../../../lib/image/header.ts';

const progressEveryMs = 500;

/** A file that the requester named. */
interface NamedSource {
  readonly sourcePath: string;
  readonly bytesMax: number;
}

/** Cancellation and progress of a long copy. */
export interface CopyControl {
  readonly signal?: AbortSignal | undefined;
  /** Called with the part that is done, 0 to 1. */
  readonly onProgress?: ((part: number) => void) | undefined;
}

/** The failure vm/image-refused for a file. */
export const imageRefused = (path: string, why: string): CodedError =>
  new CodedError('vm/image-refused', `${path}: ${why}`);

/** Returns the resolved path if it is below an image directory. Failure: vm/image-refused. */
export function requireImagePath(sourcePath: string, imageDirectories: readonly string[]): string {
  const path = resolve(sourcePath);
  if (!imageDirectories.some((root) => path.startsWith(`${root.replace(/\/+$/, '')}/`))) {
    throw imageRefused(sourcePath, 'there is no such file in the image directories of this host '
      + `(${imageDirectories.join(', ') || 'none'}). Check the path; if the file is outside the `
      + 'image directories, move it there, or add its folder to "imageDirectories" in the host\'s '
      + 'configuration');
  }
  return path;
}

/** Opens an allowed file of at most `bytesMax` for `use`. Failure: vm/image-refused. */
export async function withSource<T>(
  { sourcePath, bytesMax }: NamedSource, imageDirectories: readonly string[],
  use: (handle: FileHandle) => Promise<T>,
): Promise<T> {
  const path = requireImagePath(sourcePath, imageDirectories);
  const handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    .catch((error: NodeJS.ErrnoException) => {
      throw imageRefused(sourcePath, error.code === 'ENOENT' ? 'there is no such file on this host'
        : error.code === 'ELOOP' ? 'it is a symbolic link; name the file itself' : error.message);
    });
  try {
    const fact = await handle.stat();
    if (!fact.isFile()) throw imageRefused(sourcePath, 'it is not a regular file');
    if (await readlink(`/proc/self/fd/${handle.fd}`) !== path) {
      throw imageRefused(sourcePath, 'it is reached through a symbolic link; name the file itself');
    }
    if (fact.size > bytesMax) {
      throw imageRefused(sourcePath, `it has ${fact.size} bytes, more than ${bytesMax}`);
    }
    return await use(handle);
  } finally {
    await handle.close();
  }
}

/** Copies an allowed file sparsely and gives it to `uid`. Failures: vm/image-refused, disk/full. */
export async function copyGuarded(
  { path, ...source }: NamedSource & { readonly path: string },
  context: CopyControl & {
    readonly imageDirectories: readonly string[]; readonly uid: number; readonly gid: number;
  },
): Promise<void> {
  const { imageDirectories, signal, onProgress } = context;
  await withSource(source, imageDirectories, async (file) => {
    const { size, nlink } = await file.stat();
    const from = `/proc/${process.pid}/fd/${file.fd}`;
    // A link leaves the source in place for a retry. It fails across file systems.
    const isLinked = basename(source.sourcePath) === stagedImageName && nlink === 1
      && await runProgram(['ln', '--logical', '--', from, path], { failure: 'disk/full' })
        .then(() => true, () => false);
    if (isLinked) return;
    // cp writes from front to back, so the length of the copy is its position.
    const timer = setInterval(() => {
      stat(path).then((copy) => onProgress?.(Math.min(1, copy.size / size)), () => undefined);
    }, progressEveryMs);
    await runProgram(['cp', '--sparse=always', '--reflink=auto', '--', from, path],
      { failure: 'disk/full', timeoutMs: 0, signal }).finally(() => clearInterval(timer));
  });
  await chown(path, context.uid, context.gid);
  await chmod(path, 0o600);
}

/** An image whose files are all allowed. The `file` of each extent is an absolute path. */
export interface SourceImage extends ImageHeader {
  /** Space that its files take on disk. */
  readonly allocatedBytes: number;
}

async function checkedExtent(
  imagePath: string, extent: VmdkExtent, imageDirectories: readonly string[],
): Promise<{ readonly extent: VmdkExtent; readonly allocatedBytes: number }> {
  if (extent.file === null) return { extent, allocatedBytes: 0 };
  if (/^[^/]*:/.test(extent.file)) {
    throw imageRefused(imagePath, `its extent ${extent.file} is a URL; only files are allowed`);
  }
  const file = resolve(dirname(imagePath), extent.file);
  const { size, blocks } = await withSource(
    { sourcePath: file, bytesMax: Infinity }, imageDirectories, (handle) => handle.stat(),
  ).catch((error: unknown) => {
    throw error instanceof CodedError ? imageRefused(imagePath, `extent ${error.detail}`) : error;
  });
  if (extent.type !== 'SPARSE' && size < (extent.offset + extent.sectors) * 512) {
    throw imageRefused(imagePath, `its extent ${file} is cut off`);
  }
  return { extent: { ...extent, file }, allocatedBytes: blocks * 512 };
}

/**
 * Returns the format and virtual size of a source image, without running qemu-img. Failure:
 * vm/image-refused, with the reason and what to do.
 */
export async function inspectImage(
  sourcePath: string, imageDirectories: readonly string[],
): Promise<SourceImage> {
  const [header, { blocks }] = await withSource({ sourcePath, bytesMax: Infinity },
    imageDirectories, (file) => Promise.all([readImageHeader(file), file.stat()]));
  if (typeof header === 'string') throw imageRefused(sourcePath, header);
  if (header.extents === undefined) return { ...header, allocatedBytes: blocks * 512 };
  const extents: VmdkExtent[] = [];
  let allocatedBytes = 0;
  for (const named of header.extents) {
    const checked = await checkedExtent(sourcePath, named, imageDirectories);
    extents.push(checked.extent);
    allocatedBytes += checked.allocatedBytes;
  }
  return { ...header, extents, allocatedBytes };
}

/** Reads all tables of the image, which takes too long for `inspectImage`. */
export async function requireWhole(
  imagePath: string, { format, extents }: SourceImage,
  { imageDirectories, signal }: CopyControl & { readonly imageDirectories: readonly string[] },
): Promise<void> {
  const sparse = extents?.flatMap(({ type, file }) => (type === 'SPARSE' ? file ?? [] : []));
  for (const name of sparse ?? [imagePath]) {
    const damage = await withSource({ sourcePath: name, bytesMax: Infinity }, imageDirectories,
      (file) => findDamage(file, format, { name, signal }));
    if (damage !== null) throw imageRefused(name, damage);
  }
}
