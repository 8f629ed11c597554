/** Copies of large files on this machine, for import, export and images. */
import { execFile } from 'node:child_process';
import { createWriteStream } from 'node:fs';
import { readFile, stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { CodedError } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type { ClientContext } from '../context.ts';

/** The host on this machine, and where new images go. Failure: input/invalid. */
export async function localImageHost({ backend }: ClientContext, wanted?: string) {
  const [host, { imageDirectories = [] } = {}] = Object.entries((await backend.config()).hosts)
    .find(([name, one]) => one.imageDirectories?.length && name === (wanted ?? name)) ?? [];
  const [directory] = imageDirectories;
  if (host !== undefined && directory !== undefined) return { host, directory, imageDirectories };
  throw new CodedError('input/invalid', `run this on ${wanted ?? 'a host'}: the operator `
    + 'configuration there has its imageDirectories under "hosts"');
}

export const refused = (path: string, why: string): CodedError =>
  new CodedError('vm/image-refused', `${path}: ${why}`);

/** Leaves a reserve, because a full file system would pause the VMs that run on it. */
export async function freeBytes(folder: string): Promise<number> {
  const { bavail, bsize } = await statfs(folder);
  return bavail * bsize - limits.diskReserveBytes;
}

export const full = (folder: string): CodedError =>
  new CodedError('disk/full', `${folder} has no room for the copy`);

/** Runs a copy of unknown size into `folder`, and aborts it with disk/full before that is full. */
export async function whileRoomLasts<T>(
  folder: string, signal: AbortSignal, copy: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const room = new AbortController();
  const timer = setInterval(() => void freeBytes(folder).then(
    (bytes) => bytes < 0 && room.abort(full(folder)), () => undefined), 100);
  return copy(AbortSignal.any([signal, room.signal]))
    .catch((error: unknown) => { throw room.signal.reason ?? error; })
    .finally(() => clearInterval(timer));
}

/** Failure: disk/full. */
export async function writeWithinSpace(
  content: AsyncIterable<Buffer>, path: string, signal: AbortSignal,
): Promise<void> {
  let roomBytes = await freeBytes(dirname(path));
  // Other copies and thin disks take space meanwhile.
  await whileRoomLasts(dirname(path), signal, (either) => pipeline(async function* () {
    for await (const chunk of content) {
      if ((roomBytes -= chunk.length) < 0) throw full(dirname(path));
      yield chunk;
    }
  }, createWriteStream(path, { flags: 'wx', mode: 0o600 }), { signal: either }));
}

/** QEMU holds a lock on each image that it has open. */
export async function requireUnused(path: string): Promise<void> {
  const { dev, ino } = await stat(path, { bigint: true });
  const device = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)]
    .map((part) => part.toString(16).padStart(2, '0')).join(':');
  if ((await readFile('/proc/locks', 'utf8').catch(() => '')).includes(` ${device}:${ino} `)) {
    throw refused(path, 'it is in use; shut its VM down first');
  }
}

export async function run(
  argv: readonly string[], options: object, signal: AbortSignal,
): Promise<void> {
  const [program = '', ...args] = argv;
  await promisify(execFile)(program, args, { ...options, signal, killSignal: 'SIGKILL' })
    .catch((error: Error & { stderr?: string; code?: unknown }) => {
      signal.throwIfAborted();
      // Leaked clusters do no harm.
      if (args[0] === 'check' && error.code === 3) return;
      throw new CodedError(/no space left/i.test(error.message) ? 'disk/full' : 'vm/image-refused',
        `${program}: ${(error.stderr?.trim() || error.message).slice(0, 400)}`);
    });
}

/** Copies a file or block device sparsely. Failures: disk/full, vm/image-refused. */
export async function copyUnchanged(from: string, to: string, signal: AbortSignal): Promise<void> {
  const before = await stat(from);
  if (before.blocks * 512 > await freeBytes(dirname(to))) throw full(dirname(to));
  // A block device does not tell how much it holds.
  await whileRoomLasts(dirname(to), signal, (either) => run(
    ['cp', '--sparse=always', '--reflink=auto', '--no-preserve=mode', '--', from, to], {}, either));
  if ((await stat(from)).mtimeMs === before.mtimeMs) return;
  throw refused(from, 'it changed while it was copied; shut its VM down first');
}
