/**
 * Which VM a directory belongs to. A name can pass to another VM while a host still has the files,
 * so they carry the `createdAtMs` of their ledger entry. It has a file of its own because earlier
 * runners refuse an identity file with an unknown key.
 */
import { rename } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { flushDirectory, makeDirectory, readChecked, writeDurably } from '../durable-file.ts';
import type { VmPaths } from '../vm-directory.ts';

/** An entry from before 0.3.0 has no time, which counts as 0. */
export type VmOrigin = Pick<VmEntry, 'createdAtMs'>;

const originShape = z.object({ version: z.literal(1), createdAtMs: z.number() });

const pathOf = ({ directory }: VmPaths): string => join(directory, 'origin.json');

export const readOrigin = (paths: VmPaths): Promise<VmOrigin | null> =>
  readChecked(pathOf(paths), originShape);

export const writeOrigin = (paths: VmPaths, { createdAtMs = 0 }: VmOrigin): Promise<void> =>
  writeDurably(pathOf(paths), `${JSON.stringify({ version: 1, createdAtMs })}\n`);

/** Whether the directory holds another VM of the same name. */
export async function holdsNamesake(
  paths: VmPaths, { createdAtMs = 0 }: VmOrigin,
): Promise<boolean> {
  const stored = await readOrigin(paths);
  return stored !== null && stored.createdAtMs !== createdAtMs;
}

/** Failure: vm/namesake. */
export async function refuseNamesake(paths: VmPaths, origin: VmOrigin): Promise<void> {
  if (!await holdsNamesake(paths, origin)) return;
  throw new CodedError('vm/namesake', `${paths.directory} is not this VM's, which has no files `
    + 'there; wait for its creation, or delete it and create it again');
}

export const unclaimedFolder = (vmsDirectory: string): string => join(vmsDirectory, '.unclaimed');

/** Returns the new path. Only root can enter it, because another VM will get the files' uid. */
export async function moveToUnclaimed({ directory }: VmPaths): Promise<string> {
  const folder = unclaimedFolder(dirname(directory));
  const keptPath = join(folder, `${basename(directory)}.${Date.now()}`);
  await makeDirectory(folder, 0o700);
  await rename(directory, keptPath);
  await flushDirectory(folder);
  await flushDirectory(dirname(directory));
  return keptPath;
}
