/** The content of a backup file: a tar archive in Zstandard, with its manifest last. */
import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { chmod, mkdir, open, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { isDeepStrictEqual } from 'node:util';
import { createZstdCompress, createZstdDecompress } from 'node:zlib';
import { extract, pack } from 'tar-stream';
import type { Pack } from 'tar-stream';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { readText } from '../../../lib/bounded-read.ts';
import { requireTarSize } from '../../../lib/tar-header.ts';
import { damaged, decrypt, encrypt } from './cipher.ts';

const manifestName = 'manifest.json';

/** Of the manifest: enough for over a million files. */
const listBytesMax = 256 << 20;
const manifestSchema = z.object({
  version: z.literal(1),
  /** The release that wrote it. */
  release: z.string(),
  takenAtMs: z.number(),
  /** Fingerprint of the authority. */
  cluster: z.string(),
  ledgerIndex: z.number(),
  /** Where each top directory of the archive was on the machine. */
  origins: z.record(z.string(), z.string()),
  /** What the backup lacks. */
  warnings: z.array(z.string()),
  files: z.array(z.object({ name: z.string(), bytes: z.number(), sha256: z.string() })),
});
export type Manifest = z.infer<typeof manifestSchema>;
type ListedFile = Manifest['files'][number];

export interface Member {
  readonly name: string;
  readonly path: string;
}

async function* measured(content: AsyncIterable<Buffer>, listed: ListedFile) {
  const hash = createHash('sha256');
  for await (const data of content) {
    hash.update(data);
    listed.bytes += data.length;
    yield data;
  }
  listed.sha256 = hash.digest('hex');
}

/** The archive has no directories, so an operator's file is as private as its folders were. */
async function modeMask({ name, path }: Member): Promise<number> {
  const isOperators = name.startsWith('etc/') && !name.startsWith('etc/tls/');
  let [mask, folder] = [0o777, dirname(path)];
  for (let depth = isOperators ? name.split('/').length - 2 : 0; depth > 0; depth -= 1) {
    if (((await stat(folder)).mode & 0o001) === 0) mask = 0o700;
    folder = dirname(folder);
  }
  return mask;
}

/** A file that grows is read up to its size at the start, and one that has gone is left out. */
async function addFile(archive: Pack, { name, path }: Member): Promise<ListedFile[]> {
  await using file = await open(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
  if (file === null) return [];
  const { size, mode, mtime } = await file.stat();
  const listed = { name, bytes: 0, sha256: '' };
  const content = size === 0 ? async function* () {}()
    : file.createReadStream({ end: size - 1, autoClose: false });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const entry = archive.entry({ name, size, mode: mode & await modeMask({ name, path }), mtime },
    (error) => (error ? reject(error) : resolve()));
  await Promise.all([promise, pipeline(measured(content, listed), entry as never as Writable)]);
  return [listed];
}

/** The bytes of a backup file. */
export async function* packBackup(
  members: readonly Member[], manifest: Omit<Manifest, 'files'>, key: Buffer,
): AsyncGenerator<Buffer> {
  const [archive, compressed] = [pack(), createZstdCompress()];
  const fill = async (): Promise<void> => {
    const files: ListedFile[] = [];
    for (const member of members) files.push(...await addFile(archive, member));
    archive.entry({ name: manifestName }, JSON.stringify({ ...manifest, files }, null, 1));
    archive.finalize();
  };
  // Both failures reach the reader through `compressed`.
  pipeline(archive as AsyncIterable<Buffer>, compressed).catch(() => undefined);
  fill().catch((error: Error) => archive.destroy(error));
  yield* encrypt(compressed, key);
}

async function receive(
  content: AsyncIterable<Buffer>, { name, mode = 0o600 }: { name: string; mode?: number },
  into: string | null,
): Promise<ListedFile> {
  const listed = { name, bytes: 0, sha256: '' };
  const path = into === null ? null : join(into, name);
  if (path !== null) await mkdir(dirname(path), { recursive: true });
  await pipeline(measured(content, listed), path === null
    ? new Writable({ write: (_data, _encoding, done) => done() })
    : createWriteStream(path, { flags: 'wx', mode: 0o600 }));
  if (path !== null) await chmod(path, mode & 0o777);
  return listed;
}

/**
 * Checks a whole backup, and unpacks it into an empty directory if one is given.
 * Failures: backup/key, backup/damaged.
 */
export async function readBackupFile(
  path: string, key: Buffer, into: string | null = null,
): Promise<Manifest> {
  const members = extract();
  const found: ListedFile[] = [];
  let manifest: unknown = null;
  const take = async (): Promise<void> => {
    for await (const member of members) {
      requireTarSize(member.header);
      const [{ name, type }, content] = [member.header, member as AsyncIterable<Buffer>];
      if (type !== 'file' || name.split('/').some((part) => part === '' || part === '..')) {
        throw damaged(path, `${name} is not a file inside the archive`);
      }
      if (name === manifestName) manifest = JSON.parse(await readText(content, listBytesMax, name));
      else found.push(await receive(content, member.header, into));
    }
  };
  let refusal: unknown = null;
  // The streams would replace the cipher's reason with one of their own.
  const plain = async function* (): AsyncGenerator<Buffer> {
    try {
      yield* decrypt(path, key);
    } catch (error) {
      if (error instanceof CodedError || 'syscall' in (error as Error)) refusal = error;
      throw error;
    }
  };
  const [taken, read] = await Promise.allSettled(
    [take(), pipeline(plain, createZstdDecompress(), members as never as Writable)]);
  for (const step of [taken, read]) {
    if (step.status === 'fulfilled') continue;
    const error = (refusal ?? step.reason) as Error;
    throw error instanceof CodedError || 'syscall' in error ? error
      : damaged(path, error.message, error);
  }
  const { data } = manifestSchema.safeParse(manifest);
  if (data !== undefined && isDeepStrictEqual(data.files, found)) return data;
  throw damaged(path, 'its files are not those of its manifest');
}
