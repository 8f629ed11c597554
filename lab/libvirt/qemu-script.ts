/** The lab's QEMU for programs that take the path of one executable, as libvirt does. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readQemuProgram } from '../guest-image.ts';

/**
 * Writes that executable to `dir` and returns its path. It drops `-accel kvm`, which on some
 * machines opens and then hangs, and `-accel qtest`, which Debian leaves out.
 */
export async function writeQemuScript(
  dir: string, { command, environment } = readQemuProgram(),
): Promise<string> {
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
