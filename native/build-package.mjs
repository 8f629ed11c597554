// Builds the addon, the programs and the guest's witness for a package, and prints Cargo's output
// directory. The binaries that a checkout runs stay as they are.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { hostTriple, packageWords, releaseWords, witnessWords } from './release.mjs';

for (const args of [['build', ...releaseWords, ...packageWords], witnessWords]) {
  execFileSync('cargo', args, { cwd: import.meta.dirname, stdio: ['ignore', 2, 2] });
}
console.log(join(import.meta.dirname, 'target', hostTriple(), 'release'));
