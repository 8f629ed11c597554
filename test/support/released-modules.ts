/** A release's own npm packages, from its lockfile. The long tests' set-up runs this file. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { cachedFolder } from '../../lab/machines/cached-folder.ts';
import { installationRoot, scriptPath } from '../../lib/installation.ts';

interface NodePackages { installLocked(options: { root: string }): Promise<void> }

const unpack = 'git archive "$1" package.json package-lock.json | tar -x -C "$0"';
/** Compiled, so it is this checkout's. */
const zstdBinding = 'node_modules/zstd-napi/build';

/** Returns its `node_modules` folder. */
export const releasedModules = async (commit: string): Promise<string> => join(
  await cachedFolder(`modules-${commit}`, [unpack, zstdBinding], async (root) => {
    await runCommand(['env', '-C', installationRoot, 'sh', '-ec', unpack, root, commit]);
    const npm = await import(scriptPath('infra/bootstrap/node-packages.mjs')) as NodePackages;
    await npm.installLocked({ root });
    cpSync(join(installationRoot, zstdBinding), join(root, zstdBinding), { recursive: true });
  }), 'node_modules');

if (import.meta.main) for (const commit of ['16ff700', 'deeae5f1']) await releasedModules(commit);
