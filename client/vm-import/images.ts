/** The disk and ISO images in the image directories of the host on this machine. */
import { createHash, randomUUID } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { link, mkdir, open, readdir, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { CodedError } from '../../contracts/failures.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { checksumPattern, imageNamePattern } from '../../contracts/status/inventory.ts';
import { fileKey } from '../../contracts/vm-index/query.ts';
import { flushDirectory } from '../../lib/atomic-file.ts';
import { downloadProblem, openDownload } from '../../lib/download.ts';
import { findImageProblem } from '../../lib/image/damage.ts';
import { readImageHeader } from '../../lib/image/header.ts';
import type { ClientContext } from '../context.ts';
import { refuseUnknownOptions } from '../parse.ts';
import { copyUnchanged, localImageHost, writeWithinSpace } from './local-files.ts';

export interface Image {
  readonly name: string;
  /** For `--image` and `sourceImage`. */
  readonly path: string;
  /** Null for a file that is no usable image. ISO images and kernels are `raw`. */
  readonly format: string | null;
  readonly virtualBytes: number | null;
  readonly fileBytes: number;
}

export interface AddImageOptions {
  /** Default: the last part of the path or URL. */
  readonly name?: string | undefined;
  /** SHA-256 or SHA-512 in hexadecimal. A URL needs one. */
  readonly checksum?: string | undefined;
  /** Stops the copy, and removes it. */
  readonly signal?: AbortSignal | undefined;
  /** Called for each piece of a download. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
}

export interface Images {
  list(): Promise<readonly Image[]>;
  /** Copies a file, or downloads an http or https URL, into the first image directory. */
  add(source: string, options?: AddImageOptions): Promise<Image>;
  /** VMs keep their own copies of their disks. */
  delete(name: string): Promise<Image>;
}

const invalid = (detail: string): CodedError => new CodedError('input/invalid', detail);

async function inspect(path: string): Promise<Image & { readonly problem?: string }> {
  const file = await open(path);
  const [header, { size: fileBytes }] =
    await Promise.all([readImageHeader(file), file.stat()]).finally(() => file.close());
  return { name: basename(path), path, fileBytes, ...typeof header === 'string'
    ? { format: null, virtualBytes: null, problem: header }
    : { format: header.format, virtualBytes: header.virtualBytes,
      ...header.extents && { problem: 'it is a VMDK descriptor, whose data is in other files' } } };
}

export async function listImagesIn(directories: readonly string[]): Promise<readonly Image[]> {
  const images: Image[] = [];
  for (const directory of directories) {
    for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
      if (!entry.isFile() || entry.name.startsWith('.')) continue;
      const { problem: _problem, ...image } = await inspect(join(directory, entry.name));
      images.push(image);
    }
  }
  return images;
}

/** Leaves out the URL's query, which may hold a token. */
export function downloadFailure(url: URL, error: unknown): CodedError {
  if (error instanceof CodedError) return error;
  return new CodedError('vm/image-refused', downloadProblem(url, error));
}

async function download(
  url: URL, path: string, signal: AbortSignal, onProgress?: (bytes: number) => void,
): Promise<void> {
  try {
    const body = await openDownload(url, signal);
    await writeWithinSpace((async function* () {
      let bytes = 0;
      for await (const chunk of body as AsyncIterable<Buffer>) {
        onProgress?.(bytes += chunk.length);
        yield chunk;
      }
    })(), path, signal);
  } catch (error) {
    throw downloadFailure(url, error);
  }
}

async function requireChecksum(path: string, checksum: string, name: string): Promise<void> {
  const hash = createHash(checksum.length === 64 ? 'sha256' : 'sha512');
  await pipeline(createReadStream(path), hash);
  const found = hash.digest('hex');
  if (found === checksum.toLowerCase()) return;
  throw new CodedError('vm/image-refused', `${name}: its checksum is ${found}, not ${checksum}`);
}

async function add(context: ClientContext, source: string, options: AddImageOptions) {
  refuseUnknownOptions(options, ['name', 'checksum', 'signal', 'onProgress']);
  const url = /^https?:/i.test(source) && URL.canParse(source) ? new URL(source) : null;
  const { name = basename(url?.pathname ?? source), signal = context.closed } = options;
  const checksum = options.checksum?.toLowerCase().replace(/^sha(256|512):/, '');
  if (!imageNamePattern.test(name)) {
    throw invalid(`${name}: choose a name of letters, digits, '.', '_' and '-' with --name`);
  }
  if (checksum === undefined ? url !== null : !checksumPattern.test(checksum)) {
    throw invalid("--checksum needs the image's SHA-256 or SHA-512, in hexadecimal");
  }
  if (url === null && !existsSync(source)) throw invalid(`${source}: there is no such file`);
  const { directory } = await localImageHost(context);
  return storeImage(directory, { name, checksum, signal }, (partial) => (url === null
    ? copyUnchanged(source, partial, signal) : download(url, partial, signal, options.onProgress)));
}

/** `write` makes a hidden file, which gets its name once it has passed the checks. */
export async function storeImage(
  directory: string,
  { name, checksum, signal }: { name: string; checksum?: string | undefined; signal: AbortSignal },
  write: (partial: string) => Promise<void>,
): Promise<Image> {
  const [path, partial] = [join(directory, name), join(directory, `.${randomUUID()}`)];
  if (existsSync(path)) throw invalid(`${path} exists; delete it, or choose another name`);
  await mkdir(directory, { recursive: true });
  try {
    await write(partial);
    if (checksum !== undefined) await requireChecksum(partial, checksum, name);
    const { problem: ofHeader, ...image } = await inspect(partial);
    const problem = ofHeader ?? await findImageProblem(partial, { name, signal });
    if (problem !== null) throw new CodedError('vm/image-refused', `${name}: ${problem}`);
    const file = await open(partial);
    await file.sync().finally(() => file.close());
    await link(partial, path);
    await flushDirectory(directory);
    return { ...image, name, path };
  } catch (error) {
    throw signal.aborted ? new CodedError('migration/cancelled', `adding ${name}`) : error;
  } finally {
    await rm(partial, { force: true });
  }
}

export async function removeImage(
  directories: readonly string[], ledger: Pick<Ledger, 'listVms'>, name: string,
): Promise<Image> {
  const image = (await listImagesIn(directories))
    .find((one) => one.name === name || one.path === name);
  if (image === undefined) throw invalid(`there is no image ${name}; see \`novacron image list\``);
  // A failover boots such a VM from the new host's copy.
  const entries = await ledger.listVms({ keys: [fileKey(image.path)] });
  const user = entries.find(({ phase, spec: { boot } }) => phase !== 'absent'
    && boot.kind === 'kernel' && [boot.kernel, boot.initrd].includes(image.path));
  if (user !== undefined) throw invalid(`${user.vm} boots from ${image.path}`);
  await rm(image.path);
  return image;
}

export const imagesOf = (context: ClientContext): Images => ({
  list: async () => listImagesIn((await localImageHost(context)).imageDirectories),
  add: (source, options = {}) => add(context, source, options),
  delete: async (name) => removeImage(
    (await localImageHost(context)).imageDirectories, await context.backend.ledger(), name),
});
