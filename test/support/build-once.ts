/** What a long test needs and takes minutes to fetch or compile is kept in the cache. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { cacheDirectory } from '../../lib/installation.ts';

/** Longest that one step of such a build may take on a busy machine, ms. */
export const buildMsMax = 1_800_000;

/** Answers a folder that `build` has filled, now or earlier from the same `inputs`. */
export async function buildOnce(
  name: string, inputs: readonly string[], build: (folder: string) => Promise<void>,
): Promise<string> {
  const folder = join(cacheDirectory, name);
  const digest = createHash('sha256').update(JSON.stringify(inputs)).digest('hex');
  const stamp = join(folder, `built-${digest.slice(0, 16)}`);
  if (existsSync(stamp)) return folder;
  console.info(`building ${folder}, once`);
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  await build(folder);
  await writeFile(stamp, '');
  return folder;
}
