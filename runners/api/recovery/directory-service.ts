/**
 * The program of novacron-directory@.service. It reads a path, and gives that directory to its own
 * group if it is empty and below one of the arguments. It prints nothing, or why it did not.
 */
import {
  chmodSync, chownSync, existsSync, mkdirSync, readdirSync, readFileSync, writeSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import {
  findClosedParent, isSystemEntry, notOwnedCause, sharedMode,
} from '../../../lib/repository/shared-directory.ts';

const [roots, gid] = [process.argv.slice(2), process.getgid!()];

async function requireAllowed(path: string): Promise<void> {
  if (!roots.some((root) => path.startsWith(`${root}/`))) {
    throw new Error(`${path} is below none of ${roots.join(', ')}`);
  }
  const closed = await findClosedParent(path, gid);
  if (closed !== null) throw new Error(`the services cannot enter ${closed}`);
}

/** Enters each directory before it checks it, so that nobody can swap it for a link in between. */
async function share(path: string): Promise<void> {
  if (!existsSync(path)) {
    process.chdir(dirname(path));
    await requireAllowed(join(process.cwd(), basename(path)));
    mkdirSync(basename(path));
  }
  process.chdir(path);
  await requireAllowed(process.cwd());
  if (!readdirSync('.').every(isSystemEntry)) throw new Error('it is not empty');
  chownSync('.', -1, gid);
  chmodSync('.', sharedMode);
}

const causes: Readonly<Record<string, string>> = {
  ENOENT: 'its parent does not exist', ENOTDIR: 'it is not a directory', EROFS: 'it is read-only',
  EPERM: notOwnedCause, EACCES: `${notOwnedCause} or its parent`,
};

await share(readFileSync(0, 'utf8')).catch(({ code = '', message }: NodeJS.ErrnoException) =>
  writeSync(1, causes[code] ?? message));
