/** Debian's ordinary kernel, for guests that need drivers which the cloud kernel lacks. */
import { globSync } from 'node:fs';
import { cp, readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { buildMsMax, buildOnce } from './build-once.ts';

const kernelPackage = ['--include=linux-image-amd64', 'bookworm'];

/** Returns a folder with `vmlinuz`, and `modules/` with names in the order of loading. */
export const debianKernel = (cacheName: string, modules: readonly string[]): Promise<string> =>
  buildOnce(cacheName, [...kernelPackage, ...modules], async (folder) => {
    const tree = join(folder, 'tree');
    await runCommand(
      ['mmdebstrap', '--variant=extract', ...kernelPackage, tree], { timeoutMs: buildMsMax });
    await cp(globSync(`${tree}/boot/vmlinuz-*`)[0] ?? 'vmlinuz', join(folder, 'vmlinuz'));
    const all = new Map(
      globSync(`${tree}/lib/modules/**/*.ko`).map((path) => [basename(path, '.ko'), path]));
    const taken = new Set<string>();
    const take = async (name: string): Promise<void> => {
      if (taken.has(name)) return;
      const path = all.get(name) ?? `${name}.ko`;
      const needs = /depends=([\w,-]+)/.exec(await readFile(path, 'latin1'))?.[1]?.split(',') ?? [];
      for (const need of needs) await take(need);
      await cp(path, join(folder, `modules/${100 + taken.add(name).size}-${name}.ko`));
    };
    for (const name of modules) await take(name);
    await rm(tree, { recursive: true });
  });
