/**
 * File operations of the ledger's log, and their implementation on a real directory. This module
 * makes writes durable; durable-log.ts chooses their content.
 */
import { close, constants, fstat, fsync, ftruncate, open, write } from 'node:fs';
import { mkdir, open as openHandle, readFile, readdir, rename, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * Zeros behind the last record. A sync of what is written over them finds size and blocks of the
 * file as they are: it waits for its own bytes, and not for the file system's journal with what
 * everybody else has changed.
 */
const roomBytes = 1024 * 1024;

/**
 * An append-only file; an `append` counts only after `sync` returns. Zeros may follow the written
 * bytes until it is closed.
 */
export interface AppendFile {
  append(bytes: Buffer): Promise<void>;
  sync(): Promise<void>;
  /** Cuts the file, durably. */
  truncate(sizeBytes: number): Promise<void>;
  close(): Promise<void>;
}

export interface LogStorage {
  list(): Promise<readonly string[]>;
  read(name: string): Promise<Buffer>;
  /** Writes a whole file: after it returns the file is there and whole, else it is not there. */
  writeWhole(name: string, bytes: Buffer): Promise<void>;
  openAppend(name: string): Promise<AppendFile>;
  remove(name: string): Promise<void>;
}

const openFile = promisify(open);
const statFile = promisify(fstat);
const writeFile = promisify(write);
const syncFile = promisify(fsync);
const truncateFile = promisify(ftruncate);
const closeFile = promisify(close);

async function syncDirectory(dir: string): Promise<void> {
  const handle = await openHandle(dir, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

const fullCodes: readonly string[] = ['ENOSPC', 'EDQUOT', 'EFBIG'];
export const isDiskFull = (error: unknown): boolean =>
  error instanceof Error && fullCodes.includes((error as NodeJS.ErrnoException).code ?? '');

async function writeAt(file: number, bytes: Buffer, offset: number): Promise<void> {
  let written = 0;
  while (written < bytes.length) {
    written += (await writeFile(
      file, bytes, written, bytes.length - written, offset + written)).bytesWritten;
  }
}

async function appendFile(path: string): Promise<AppendFile> {
  // A write is a sync then: one way to another thread and back instead of two.
  const { O_RDWR, O_CREAT, O_DSYNC } = constants;
  const file = await openFile(path, O_RDWR | O_CREAT | O_DSYNC, 0o600);
  let { size: sizeBytes } = await statFile(file);
  let roomEnd = sizeBytes;
  let waiting: Buffer[] = [];
  const cutTo = async (toBytes: number): Promise<void> => {
    await truncateFile(file, toBytes);
    await syncFile(file);
    roomEnd = toBytes;
  };
  const writeWithRoom = async (bytes: Buffer): Promise<void> => {
    const withRoom = Buffer.concat([bytes, Buffer.alloc(roomBytes)]);
    try {
      await writeAt(file, withRoom, sizeBytes);
      roomEnd = sizeBytes + withRoom.length;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      await cutTo(sizeBytes);
      await writeAt(file, bytes, sizeBytes);
    }
  };
  return {
    append: async (bytes) => void waiting.push(bytes),
    sync: async () => {
      const bytes = Buffer.concat(waiting);
      waiting = [];
      if (sizeBytes + bytes.length > roomEnd) await writeWithRoom(bytes);
      else await writeAt(file, bytes, sizeBytes);
      sizeBytes += bytes.length;
    },
    truncate: async (toBytes) => {
      waiting = [];
      await cutTo(toBytes);
      sizeBytes = toBytes;
    },
    close: async () => {
      await truncateFile(file, sizeBytes);
      await closeFile(file);
    },
  };
}

/** Storage in a directory of a local file system; made (0700) when it is not there. */
export async function directoryStorage(dir: string): Promise<LogStorage> {
  await mkdir(dir, { recursive: true, mode: 0o700 });
  await syncDirectory(join(dir, '..'));
  return {
    list: () => readdir(dir),
    read: (name) => readFile(join(dir, name)),
    writeWhole: async (name, bytes) => {
      const temporary = join(dir, `${name}.tmp`);
      try {
        const handle = await openHandle(temporary, 'w', 0o600);
        try {
          await handle.writeFile(bytes);
          await handle.sync();
        } finally {
          await handle.close();
        }
        await rename(temporary, join(dir, name));
      } catch (error) {
        // A half-written file may hold the last blocks of a full disk.
        await unlink(temporary).catch(() => {});
        throw error;
      }
      await syncDirectory(dir);
    },
    openAppend: (name) => appendFile(join(dir, name)),
    remove: async (name) => {
      await unlink(join(dir, name));
      await syncDirectory(dir);
    },
  };
}
