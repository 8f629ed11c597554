/** Prerequisites of the tests that use real disk images. */
import { execFileSync } from 'node:child_process';

/** Returns the missing prerequisite, or null. */
export function missingForImages(): string | null {
  if (process.getuid?.() !== 0) return 'root';
  try {
    execFileSync('qemu-img', ['--version']);
    return null;
  } catch {
    return 'qemu-img';
  }
}
