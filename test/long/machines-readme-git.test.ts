/** The README's commands after `npm install -g` of a git URL, which builds the last commit in a clone. */
import { pathToFileURL } from 'node:url';
import { it } from 'vitest';
import { run } from '../../infra/package/run.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { missingForMachines, testMsMax } from '../support/machines-demo.ts';
import { expectReadmeToWork, installGlobally, npmMsMax } from '../support/npm-installation.ts';

describeWith('an installation from a git URL', [...missingForMachines(), ...missingPrograms('git', 'cargo', 'go')], () => {
  it("runs the README's commands", async () => {
    const changed = run('git', ['status', '--porcelain', '--', ':!docs', ':!*.md']);
    if (changed !== '') throw new Error(`npm clones only what is committed, so commit these first:\n${changed}`);
    const [root = '', commit] = run('git', ['rev-parse', '--show-toplevel', 'HEAD']).split('\n');
    await expectReadmeToWork(await installGlobally('--allow-git=all', `git+${pathToFileURL(root).href}#${commit}`));
  }, npmMsMax + testMsMax);
});
