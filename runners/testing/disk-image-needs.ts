/** What tests of real disk images need of the machine. */
import { execFileSync } from 'node:child_process';

/** What is missing; null: nothing is. */
export function missingForImages(): string | null {
  if (process.getuid?.() !== 0) return 'root';
  try {
    execFileSync('qemu-img', ['--version']);
    return null;
  } catch {
    return 'qemu-img';
  }
}
