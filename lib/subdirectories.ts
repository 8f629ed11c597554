import { readdir } from 'node:fs/promises';

/** The names of the directories in `parent`. Links to directories are left out. */
export async function subdirectories(parent: string): Promise<string[]> {
  const entries = await readdir(parent, { withFileTypes: true });
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
}
