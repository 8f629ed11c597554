/**
 * Lab only: keeps a migrated VM paused between Started and its first instruction while a file with
 * its name is in the hold directory, so that a benchmark can compare both sides' disks at that
 * moment. Production hosts have no such directory.
 */
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { VmName } from '../../../contracts/identity.ts';
import { pollUntil } from '../../../lib/poll.ts';

const pollEveryMs = 20;
/** Longest hold, ms, in case the process that created the file died. */
export const holdMsMax = 60_000;

/** The file that holds the VM, and the file by which the runner signals that it is held. */
export const holdFiles = (
  directory: string, vm: VmName,
): { readonly hold: string; readonly held: string } =>
  ({ hold: join(directory, vm), held: join(directory, `${vm}.held`) });

/** Resolves at once without a directory or a file, else when the file is gone or after a minute. */
export async function holdBeforeResume(
  directory: string | null, vm: VmName, msMax = holdMsMax,
): Promise<void> {
  if (directory === null) return;
  const { hold, held } = holdFiles(directory, vm);
  if (!existsSync(hold)) return;
  await writeFile(held, '');
  await pollUntil(() => !existsSync(hold), { timeoutMs: msMax, intervalMs: pollEveryMs });
  await rm(held, { force: true });
}
