/** Makes a disk image on this machine available to the host runner on this machine. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { CodedError } from '../contracts/failures.ts';
import { isImagePath } from '../contracts/input/vm-request.ts';
import { findImageProblem } from '../lib/image/damage.ts';
import type { OperatorConfig } from './operator-config.ts';

export interface ImportedImage {
  /** The path for the spec. */
  readonly path: string;
  /** The host for the VM; undefined leaves the choice open. */
  readonly host: string | undefined;
}

async function copyImage(source: string, path: string, directory: string): Promise<void> {
  const partial = `${path}.${process.pid}.partial`;
  try {
    await mkdir(directory, { recursive: true });
    await promisify(execFile)('cp', ['--sparse=always', '--reflink=auto', '--', source, partial]);
    await rename(partial, path);
  } catch (error) {
    await rm(partial, { force: true }).catch(() => undefined);
    const { stderr, message } = error as Error & { stderr?: string };
    throw new CodedError('host/files',
      `copying ${source} to ${directory}: ${(stderr ?? message).trim()}`, error);
  }
}

/**
 * Copies a local file into the first image directory of the local host, unless it lies in one
 * already. Any other path is returned as it is: it names a file on the host that gets the VM.
 */
export async function importImage(
  { path, host }: ImportedImage, hosts: OperatorConfig['hosts'], onCopy: (to: string) => void,
): Promise<ImportedImage> {
  const [localHost, { imageDirectories = [] } = {}] = Object.entries(hosts).find(
    ([name, entry]) => entry.imageDirectories !== undefined && name === (host ?? name)) ?? [];
  const [directory] = imageDirectories;
  const file = await stat(path).catch(() => null);
  if (directory === undefined || file === null || !file.isFile()) return { path, host };
  const source = await realpath(path);
  if (isImagePath(source) && imageDirectories.some((root) => source.startsWith(join(root, '/')))) {
    return { path: source, host };
  }
  // The same file gets the same name, so a repeated command copies nothing and asks for one VM.
  const stamp = createHash('sha256').update(`${source} ${file.size} ${file.mtimeMs}`).digest('hex');
  const name = basename(source).replace(/[^\w.-]+/g, '-').slice(-100);
  const copy = join(directory, `${stamp.slice(0, 8)}-${name}`);
  if (!existsSync(copy)) {
    // The copy reports a file that cannot be read.
    const problem = await findImageProblem(source, { name }).catch(() => null);
    if (problem !== null) throw new CodedError('vm/image-refused', `${path}: ${problem}`);
    onCopy(copy);
    await copyImage(source, copy, directory);
  }
  return { path: copy, host: localHost };
}
