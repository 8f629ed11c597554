/** Debian 13's QEMU for tests of QEMU's own migration: under TCG that is sound from 9.0 on. */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readQemuProgram } from '../../lab/guest-image.ts';
import { cacheDirectory } from '../../lib/installation.ts';

/** For `describeWith`. */
export const missingQemuTen = (): string[] => (
  existsSync(join(cacheDirectory, 'qemu-10/qemu.json')) ? [] : ['QEMU 10 (Debian 13, in .cache)']);

/**
 * The same as one executable in `dir`, for programs that take a path. It drops `-accel kvm`, which
 * on some machines opens and then hangs, and `-accel qtest`, which Debian leaves out.
 */
export async function qemuTenScript(dir: string): Promise<string> {
  const { command, environment } = readQemuProgram();
  const words = [...Object.entries(environment).map((pair) => pair.join('=')), ...command];
  const path = join(dir, 'qemu-system-x86_64');
  await writeFile(path, `#!/bin/bash
words=()
while (($#)); do
  if [[ $1 == -accel && ($2 == kvm* || $2 == qtest) ]]; then shift; else words+=("$1"); fi
  shift
done
exec env ${words.map((word) => `'${word}'`).join(' ')} "\${words[@]}"
`, { mode: 0o755 });
  return path;
}

/**
 * For a shell in a mount namespace of its own: asked for all its types, QEMU 10 would load modules
 * of the machine's own QEMU, and die of it.
 */
export const hideOwnModules = 'mount -t tmpfs none /usr/lib/x86_64-linux-gnu/qemu';
