/**
 * Unpacks the tar stream of a folder. A file system may have taken over the helper guest, so each
 * entry is created exclusively, and only in a folder that this code has made.
 */
import { chmod, link, lutimes, mkdir, realpath, symlink } from 'node:fs/promises';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { extract, type Header } from 'tar-stream';
import { CodedError } from '../../contracts/failures.ts';
import { requireTarSize } from '../tar-header.ts';
import { isReparsePoint, reparseReason } from './entries.ts';
import { bytesOf, textOf, type Raw } from './names.ts';
import { safeMode, safeTime, writeNewFile, type Attributes, type Meter } from './output.ts';

export interface Omissions {
  /** Devices and pipes, which hold no data. */
  specialCount: number;
  /** Files and folders whose content is not in the copy. */
  missingCount: number;
  /** The first hundred of them, relative to the output. */
  readonly missing: { readonly path: string; readonly reason: string }[];
}

export function addMissing(omissions: Omissions, path: Raw, reason: string): void {
  omissions.missingCount += 1;
  if (omissions.missing.length < 100) omissions.missing.push({ path: textOf(path), reason });
}

const misplaced = (name: Raw): CodedError => new CodedError('files/unreadable',
  `the entry ${textOf(name.slice(0, 500))} is not within the folder`);

/** Returns `.` or `./NAME/NAME`. A wider character would be cut to a byte, possibly to a slash. */
function checkedName(name: Raw): Raw {
  const path = name.replace(/\/$/, '');
  const [first, ...parts] = path.split('/');
  if (first !== '.' || parts.some((part) => ['', '.', '..'].includes(part))
    || path.includes('\0') || /[\u0100-\uffff]/.test(path)) throw misplaced(name);
  return path;
}

const typesWithoutData: readonly Header['type'][] =
  ['link', 'symlink', 'character-device', 'block-device', 'fifo'];

/** Skipping the data of any other entry would lose it, or the entries that it spans, unnoticed. */
function requireNoStrayData({ name, type, size }: Header): void {
  if (type === 'file' || type === 'directory') return;
  if (size === 0 && typesWithoutData.includes(type)) return;
  throw new Error(`the entry ${textOf(name.slice(0, 500))} has data, but is no regular file`);
}

class Unpacker {
  readonly omissions: Omissions = { specialCount: 0, missingCount: 0, missing: [] };
  /** The folders above the next entry; tar works depth first. */
  readonly #open: (Attributes & { readonly name: Raw })[] = [];
  readonly #root: Raw;
  readonly #meter: Meter;

  /** `root` does not exist yet, and has no link in its path. */
  constructor(root: Raw, meter: Meter) {
    this.#root = root;
    this.#meter = meter;
  }

  #pathOf(name: Raw): Buffer {
    return bytesOf(posix.join(this.#root, name));
  }

  /** Finishes the open folders below `parent`, or all. */
  async leave(parent?: Raw): Promise<void> {
    const kept = this.#open.findLastIndex(({ name }) => name === parent) + 1;
    for (const folder of this.#open.splice(kept)) {
      await chmod(this.#pathOf(folder.name), safeMode(folder) | 0o700);
      await lutimes(this.#pathOf(folder.name), safeTime(folder), safeTime(folder));
    }
  }

  async #hardLink(name: Raw, original: Raw): Promise<void> {
    const folder = this.#pathOf(posix.dirname(checkedName(original)));
    if (!folder.equals(await realpath(folder, 'buffer'))) throw misplaced(original);
    await link(this.#pathOf(checkedName(original)), this.#pathOf(name)).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      addMissing(this.omissions, name.slice(2), 'a hard link to a file that is left out');
    });
  }

  async add(header: Header, content: AsyncIterable<Buffer>): Promise<void> {
    const name = checkedName(header.name);
    requireTarSize(header, textOf);
    requireNoStrayData(header);
    await this.leave(posix.dirname(name));
    if (name === '.' ? header.type !== 'directory' : this.#open.length === 0) throw misplaced(name);
    const [path, target] = [this.#pathOf(name), header.linkname ?? ''];
    const attributes = { mode: header.mode ?? 0, modifiedAtMs: header.mtime?.getTime() ?? 0 };
    await this.#meter.add({ entryCount: 1 });
    if (header.type === 'file') await writeNewFile(path, content, attributes, this.#meter);
    else if (header.type === 'link') await this.#hardLink(name, target);
    else if (header.type === 'directory') {
      await mkdir(path, 0o700);
      this.#open.push({ name, ...attributes });
    } else if (header.type !== 'symlink') this.omissions.specialCount += 1;
    else if (isReparsePoint(target)) addMissing(this.omissions, name.slice(2), reparseReason);
    else await symlink(bytesOf(target), path);
  }
}

/** Creates `folder`, whose parent only this user may write to. */
export async function unpackFolder(
  archive: AsyncIterable<Buffer>, folder: string, meter: Meter,
): Promise<Omissions> {
  const parent = await realpath(posix.dirname(folder), 'latin1');
  const unpacker = new Unpacker(posix.join(parent, posix.basename(folder)), meter);
  // The package's types lack this documented option.
  const entries = extract({ filenameEncoding: 'latin1' } as object);
  let adding = Promise.resolve();
  entries.on('entry', (header, content, next) => {
    // The pipeline reports it.
    content.on('error', () => undefined);
    adding = (async () => {
      try {
        await unpacker.add(header, content as AsyncIterable<Buffer>);
        content.resume();
        next();
      } catch (error) {
        next(error as Error);
      }
    })();
  });
  await pipeline(Readable.from(archive), entries).catch((error: unknown) => {
    if (!(error instanceof Error) || error instanceof CodedError || 'syscall' in error) throw error;
    throw new CodedError(
      'files/unreadable', `the folder's archive is invalid: ${error.message}`, error);
  }).finally(() => adding);
  await unpacker.leave();
  return unpacker.omissions;
}
