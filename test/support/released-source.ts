/** A release's TypeScript from git, on this checkout's packages and caches. */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';

/** Returns the folder, which the caller removes. `releasedNative` gives its own `native`. */
export function unpackRelease(
  commit: string, native = join(installationRoot, 'native'),
  root = mkdtempSync(join(tmpdir(), 'novacron-release-')),
): string {
  mkdirSync(join(root, 'build'), { recursive: true });
  execFileSync('sh', ['-c', 'git archive "$1" -- . ":!native" | tar -x -C "$0"', root, commit],
    { cwd: installationRoot });
  // VMs run as other users.
  chmodSync(root, 0o755);
  symlinkSync(cacheDirectory, join(root, '.cache'));
  symlinkSync(join(installationRoot, 'node_modules'), join(root, 'node_modules'));
  symlinkSync(native, join(root, 'native'));
  return root;
}
