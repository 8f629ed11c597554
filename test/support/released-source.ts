/** A release's TypeScript from git, on this checkout's caches. */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { releasedModules } from './released-modules.ts';
import { releasedNative } from './released-native.ts';

/** Returns the folder, which the caller removes. What it is not given is this checkout's. */
export function unpackRelease(commit: string, {
  native = join(installationRoot, 'native'), modules = join(installationRoot, 'node_modules'),
  root = mkdtempSync(join(tmpdir(), 'novacron-release-')),
} = {}): string {
  mkdirSync(join(root, 'build'), { recursive: true });
  execFileSync('sh', ['-c', 'git archive "$1" -- . ":!native" | tar -x -C "$0"', root, commit],
    { cwd: installationRoot });
  // VMs run as other users.
  chmodSync(root, 0o755);
  symlinkSync(cacheDirectory, join(root, '.cache'));
  symlinkSync(modules, join(root, 'node_modules'));
  symlinkSync(native, join(root, 'native'));
  return root;
}

/** The same with the release's own native programs and npm packages, to run its services. */
export const runnableRelease = async (commit: string, place: { root?: string } = {}): Promise<string> =>
  unpackRelease(commit, { ...place, native: await releasedNative(commit), modules: await releasedModules(commit) });
