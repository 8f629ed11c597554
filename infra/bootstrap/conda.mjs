// Installs packages of conda-forge with micromamba.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { cache as defaultCache } from './paths.mjs';
import { SetupError, findProgram, runProgram } from './process.mjs';

/**
 * Runs one micromamba at a time. Despite its own locks, two that need the same package write to
 * the same file in their package cache: https://github.com/mamba-org/mamba/issues/1429.
 */
export const fromCondaForge = (folder, packages, { cache = defaultCache, ...options }) => {
  if (!findProgram('micromamba', options.env?.PATH)) {
    throw new SetupError(`micromamba is not installed, and ${packages[0]} needs it: install it`);
  }
  mkdirSync(cache, { recursive: true });
  return runProgram('flock', [
    join(cache, 'micromamba.lock'), 'micromamba', 'create', '--yes', '--prefix', folder,
    '--override-channels', '--channel', 'conda-forge', ...packages,
  ], options);
};
