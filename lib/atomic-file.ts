/**
 * Atomic writes of small files, and lock files. A reader sees the old or the new content, never a
 * part, even after a power cut.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { CodedError } from '../contracts/failures.ts';

/** Mode of files that hold keys or tokens: readable by the owner only. */
export const secretFileMode = 0o600;
/** Mode of files that everybody on the host may read: certificates, revocations. */
export const publicFileMode = 0o644;

/** Time to wait for a lock of another process; a holder needs a few milliseconds. */
const lockWaitMsMax = 5_000;
const lockRetryMs = 20;

export interface AtomicWrite {
  readonly path: string;
  readonly data: string | Uint8Array;
  readonly mode: number;
  /** Owner of a secret file that root writes. Default: that of the file it replaces. */
  readonly owner?: { readonly uid: number; readonly gid: number };
}

/** Replaces a file as a whole: temporary file beside it, fsync, rename, fsync of the folder. */
export async function writeFileAtomically({ path, data, mode, owner }: AtomicWrite): Promise<void> {
  const folder = dirname(path);
  await mkdir(folder, { recursive: true, mode: 0o755 });
  const { uid, gid } = owner ?? await stat(path).catch(() => ({ uid: 0, gid: 0 }));
  const temporary = `${path}.${randomBytes(6).toString('hex')}.new`;
  try {
    const file = await open(temporary, 'wx', mode);
    try {
      await file.chmod(mode);
      // Only a secret file needs its owner, and not every root service may change owners.
      const isPrivate = (mode & 0o004) === 0;
      if (isPrivate && uid !== 0 && process.getuid?.() === 0) await file.chown(uid, gid);
      await file.writeFile(data);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  const handle = await open(folder, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/**
 * Runs an action while holding the lock file `path`. Throws `input/invalid`, naming the file, when
 * another process holds it for more than 5 s.
 */
export async function withLockFile<T>(path: string, action: () => Promise<T>): Promise<T> {
  const started = performance.now();
  for (;;) {
    try {
      await (await open(path, 'wx', secretFileMode)).close();
      break;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
      if (performance.now() - started > lockWaitMsMax) {
        throw new CodedError('input/invalid',
          `${path}: another command holds it; remove the file when none runs`, error);
      }
      await new Promise((resolve) => setTimeout(resolve, lockRetryMs));
    }
  }
  try {
    return await action();
  } finally {
    await rm(path, { force: true });
  }
}
