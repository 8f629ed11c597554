// Third-party tools, each installed into a folder of its own in the cache.
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { fromCondaForge } from './conda.mjs';
import { cache, root } from './paths.mjs';
import { requireTool } from './requirements.mjs';

export const tools = join(cache, 'sdk');

/** A step that installs pinned `packages` into a folder of its own. */
export const toolStep = (program, packages, install) => ({
  name: program, after: ['system packages'], inputs: { paths: [], words: packages },
  outputs: [join(tools, program, 'bin', program)],
  run: async (context) => {
    rmSync(join(tools, program), { recursive: true, force: true });
    await install(join(tools, program), packages, context);
  },
});

/** LLVM's tools read only the profiles of the LLVM version that rustc has. */
export const rustCoverageStep = () => {
  requireTool('cargo');
  const [, llvm] = /LLVM version: (\d+)/.exec(execFileSync('rustc', ['-vV'], { encoding: 'utf8' }));
  return toolStep('cargo-llvm-cov', ['cargo-llvm-cov=0.8.5', `llvm-tools=${llvm}`], fromCondaForge);
};

const trainingPackages = 'training/environment.yml';

/** Installs where `novacron model train` looks. */
export const trainingStep = {
  name: 'PyTorch', after: ['system packages'], inputs: { paths: [trainingPackages] },
  outputs: [join(cache, 'training/bin/python')],
  run: async (context) => void await fromCondaForge(
    join(cache, 'training'), [`--file=${join(root, trainingPackages)}`], context),
};
