/** Bounds the logs of services that run without systemd, and so without its journal. */
import { copyFile, readdir, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';

/** Names the logs' folder for the renewal service, which runs on every machine. */
export const logFolderVariable = 'NOVACRON_SERVICE_LOGS';
export const serviceLogBytesMax = 32 * 1024 * 1024;

/**
 * Moves each oversized log to `NAME.log.1`, in place of the part before. A service cannot reopen
 * its output, so what it writes between the copy and the truncation is lost.
 */
export async function rotateServiceLogs(folder: string): Promise<void> {
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (!entry.isFile() || !path.endsWith('.log')) continue;
    if ((await stat(path)).size <= serviceLogBytesMax) continue;
    await copyFile(path, `${path}.1`);
    await truncate(path);
  }
}
