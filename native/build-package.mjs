// Builds the addon, the programs and the guest's witness for a package, and prints Cargo's output
// directory. The binaries that a checkout runs stay as they are.
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  builtFunctionSandbox, functionArguments, hostTriple, packageWords, releaseWords, witnessWords,
} from './release.mjs';

const builds = [
  ['build', ...releaseWords, ...packageWords], witnessWords, ['build', ...functionArguments]];
for (const args of builds) {
  execFileSync('cargo', args, { cwd: import.meta.dirname, stdio: ['ignore', 2, 2] });
}
const output = join(import.meta.dirname, 'target', hostTriple(), 'release');
copyFileSync(builtFunctionSandbox, join(output, 'novacron-function'));
console.log(output);
