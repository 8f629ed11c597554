/** A lock that is held while its file exists, which the programs of earlier releases honour too. */
import { execFile } from 'node:child_process';
import { open, rm, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { promisify } from 'node:util';
import { CodedError } from '../contracts/failures.ts';
import { secretFileMode } from './atomic-file.ts';
import { retryOnError } from './poll.ts';

/** A holder needs a few milliseconds, or some seconds with a key store. */
const waitMsMax = 5_000;
const retryEveryMs = 20;
/** Only a holder that was killed leaves a file this old. */
const abandonedMinutes = 10;

/** The age is checked again under a kernel lock, or a second caller could remove the new file. */
async function removeIfAbandoned(path: string): Promise<void> {
  const found = await stat(path).catch(() => null);
  if (found === null || Date.now() - found.mtimeMs < abandonedMinutes * 60_000) return;
  // It fails if another caller was first. The caller reports a file that is still there.
  await promisify(execFile)('flock', ['--wait', String(waitMsMax / 1_000), dirname(path),
    'find', path, '-mmin', `+${abandonedMinutes}`, '-delete']).catch(() => undefined);
}

/**
 * Runs an action while holding the lock file `path`. Throws `input/invalid`, naming the file, when
 * another process holds it for more than 5 s.
 */
export async function withLockFile<T>(path: string, action: () => Promise<T>): Promise<T> {
  await removeIfAbandoned(resolve(path));
  const isHeld = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EEXIST';
  const lock = await retryOnError(() => open(path, 'wx', secretFileMode),
    { timeoutMs: waitMsMax, intervalMs: retryEveryMs, isTransient: isHeld },
  ).catch((error: unknown) => {
    if (!isHeld(error)) throw error;
    throw new CodedError('input/invalid', `${path}: another command holds it. If that was killed, `
      + `remove the file, or wait until it is ${abandonedMinutes} minutes old`, error);
  });
  await lock.close();
  try {
    return await action();
  } finally {
    await rm(path, { force: true });
  }
}
