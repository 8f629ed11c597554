/** A release's own npm packages, from its lockfile. The long tests' set-up runs this file. */
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { buildMsMax, cachedFolder } from '../../lab/machines/cached-folder.ts';
import { installationRoot } from '../../lib/installation.ts';

/** The compiled zstd binding is this checkout's. */
const script = `
  git archive "$1" package.json package-lock.json | tar -x -C "$0"
  (cd "$0" && npm install --ignore-scripts --include=dev --no-audit --no-fund --prefix=.)
  cp -a node_modules/zstd-napi/build "$0/node_modules/zstd-napi"`;

/** Returns its `node_modules` folder. */
export const releasedModules = async (commit: string): Promise<string> => join(
  await cachedFolder(`modules-${commit}`, [script], async (folder) => {
    await runCommand(['env', '-C', installationRoot, 'sh', '-ec', script, folder, commit], { timeoutMs: buildMsMax });
  }), 'node_modules');

if (import.meta.main) for (const commit of ['16ff700', 'deeae5f1']) await releasedModules(commit);
