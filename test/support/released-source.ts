/** A release's TypeScript from git, on this checkout's packages, caches and native programs. */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';

/** Returns a temporary folder, which the caller removes. */
export function unpackRelease(commit: string): string {
  const root = mkdtempSync(join(tmpdir(), 'novacron-release-'));
  execFileSync('sh', ['-c', 'git archive "$1" -- . ":!native" | tar -x -C "$0"', root, commit],
    { cwd: installationRoot });
  // VMs run as other users.
  chmodSync(root, 0o755);
  mkdirSync(join(root, 'build'));
  symlinkSync(cacheDirectory, join(root, '.cache'));
  for (const name of ['node_modules', 'native']) {
    symlinkSync(join(installationRoot, name), join(root, name));
  }
  return root;
}
