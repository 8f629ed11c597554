// Python tools, each in a virtual environment of its own.
import { join } from 'node:path';
import { runProgram } from './process.mjs';

export const pipInstall = (folder, words, context) =>
  runProgram(join(folder, 'bin/pip'), ['install', '--no-compile', ...words], context);

/** Always recreates the environment, because a moved one still names its old path. */
export const fromPypi = async (folder, words, context) => {
  await runProgram('python3', ['-m', 'venv', '--clear', folder], context);
  await pipInstall(folder, words, context);
};
