/** Bounds the logs of a VMM and its helpers, because a guest decides how much it prints. */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { readTailBytes, writeDurably } from './durable-file.ts';
import { isEncrypted } from './encryption/vault.ts';
import type { VmPaths } from './vm-directory.ts';

/** Far more than a boot prints. */
export const logBytesMax = 4 * 1024 * 1024;

/** Where the previous part of a log is kept: outside the folders that the VMM can write to. */
export const previousLog = (paths: VmPaths, log: string): string => join(
  log === paths.serialLog && isEncrypted(paths) ? paths.vault : paths.directory,
  `${basename(log)}.1`);

/**
 * Moves the end of each oversized log to its previous part and empties the log. QEMU cannot reopen
 * a log, so output written between the two steps is lost.
 */
export async function rotateLogs(paths: VmPaths): Promise<void> {
  for (const log of [paths.serialLog, paths.vmmLog, paths.volumeLinksLog, paths.tpmLog]) {
    const file = await open(log, constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
      .catch(() => null);
    try {
      const fact = await file?.stat();
      if (fact?.isFile() !== true || fact.nlink !== 1 || fact.size <= logBytesMax) continue;
      const tail = await readTailBytes(log, logBytesMax);
      await file?.truncate(0);
      await writeDurably(previousLog(paths, log), tail);
    } finally {
      await file?.close();
    }
  }
}
