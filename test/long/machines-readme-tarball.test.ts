/** The README's commands after `npm install -g` of the tarball, with this checkout's native programs. */
import { copyFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { run } from '../../infra/package/run.ts';
import { stageCheckoutTree } from '../../lab/machines/installation.ts';
import { installationRoot, version } from '../../lib/installation.ts';
import { describeWith } from '../support/lab-needs.ts';
import { missingForMachines } from '../support/machines-demo.ts';
import { expectReadmeToWork, installGlobally, npm, npmMsMax, scratchFolder, treeInPrefix } from '../support/npm-installation.ts';

/** npm silently leaves out links, and files with certain names. */
const filesIn = (tree: string): string[] =>
  run('find', [tree, '!', '-type', 'd', '-printf', '%P %s %m\\n']).split('\n').sort();

describeWith('the npm tarball', missingForMachines(), () => {
  it("installs the whole tree offline, and runs the README's commands", async () => {
    const folder = scratchFolder();
    const tree = join(folder, 'dist');
    renameSync(stageCheckoutTree(folder), tree);
    for (const file of ['package.json', '.gitignore']) copyFileSync(join(installationRoot, file), join(folder, file));
    // `prepare` would build the tree again, and npm 10 runs it even with --ignore-scripts.
    await npm(folder, 'pack', '--silent', '--script-shell=/bin/true');
    const prefix = await installGlobally(join(folder, `novacron-${version}.tgz`), '--offline');
    expect.soft(filesIn(join(prefix, treeInPrefix))).toEqual(filesIn(tree));
    await expectReadmeToWork(prefix);
  }, npmMsMax);
});
