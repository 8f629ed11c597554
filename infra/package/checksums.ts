/** The list of the packages' checksums, and its signature. */
import { rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { run } from './run.ts';

/** A signature for another purpose does not pass as one of a release. */
const namespace = 'novacron-release';

/** `keyPath` is a private SSH key, or a public one whose private half is in the SSH agent. */
export function writeChecksums(
  folder: string, packages: readonly string[], keyPath: string | undefined,
): Record<string, string> {
  const checksums = join(folder, 'SHA256SUMS');
  const signature = `${checksums}.sig`;
  rmSync(signature, { force: true });
  writeFileSync(checksums,
    run('sha256sum', packages.map((path) => basename(path)), { directory: folder }));
  if (keyPath === undefined) return { checksums };
  run('ssh-keygen', ['-q', '-Y', 'sign', '-f', keyPath, '-n', namespace, checksums]);
  return { checksums, signature };
}
