/** Finds the files of an OVF package that stand for one reference of its descriptor. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { refused } from './local-files.ts';
import type { SourceFile } from './readers/foreign-vm.ts';

/** Returns one name, or those of its chunks in order. Failure: vm/image-refused. */
export async function membersOf(source: SourceFile, home: string): Promise<string[]> {
  const { path, written = path, isChunked = false } = source;
  // Some writers do not escape their references.
  const whole = [path, written].find((name) => existsSync(resolve(home, name)));
  if (whole !== undefined) return [whole];
  const numbered = (await readdir(resolve(home, dirname(path))).catch(() => []))
    .filter((name) => name.replace(/\.\d{9}$/, '') === basename(path)).sort();
  if (numbered.length > 1 && !isChunked) {
    throw refused(path, `the package has ${numbered.join(', ')}, which may be chunks or snapshots. `
      + 'Join chunks with `cat`, or export the VM without snapshots');
  }
  const missing = numbered.findIndex((name, index) => Number(name.slice(-9)) !== index);
  if (isChunked && missing >= 0) throw refused(path, `its chunk ${missing} is missing`);
  return numbered.length === 0 ? [path] : numbered.map((name) => join(dirname(path), name));
}
