/** Files that the lab needs from the installation, and the place where it keeps results. */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../contracts/failures.ts';
import { cacheDirectory, installationRoot, isCheckout } from '../lib/installation.ts';

/** Returns the path of a built program. Throws input/invalid when it is missing. */
export function requireBuilt(path: string): string {
  if (existsSync(path)) return path;
  const remedy = isCheckout ? 'run `npm run setup`' : 'install NovaCron again';
  throw new CodedError('input/invalid', `${path} is missing: ${remedy}`);
}

/** Throws input/invalid in an installed package, which has no sources to compile. */
export function requireCheckout(what: string): void {
  if (isCheckout) return;
  throw new CodedError('input/invalid',
    `${what} is compiled from source: run this in a git checkout of NovaCron`);
}

/** Folder for files that the lab writes. A package may be read-only, so it uses the cache. */
export const writableRoot: string = isCheckout ? installationRoot : cacheDirectory;

/** Path of a file of results, given relative to a checkout. Its folder is created if needed. */
export function resultsFile(folder: 'docs/measurements' | 'build', name: string): string {
  mkdirSync(join(writableRoot, folder), { recursive: true });
  return join(writableRoot, folder, name);
}
