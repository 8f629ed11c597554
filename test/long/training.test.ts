/** A forecast model is trained with PyTorch on a host's history, and promoted. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { hostStateDirectory } from '../../lab/compose.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { noisy, storePath } from '../forecast/fixtures.ts';
import { describeWith, missingForLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

const missing = [...missingForLab(),
  ...existsSync(join(cacheDirectory, 'training/bin/python')) ? [] : ['the environment of training/environment.yml']];

describeWith('a forecast model', missing, () => {
  it("is trained on the cluster's history, promoted on every host, and replaced again", async () => {
    const stage = await MoveStage.raise({ hostCount: 2, prepare: async (lab) =>
      storePath(hostStateDirectory(lab, lab.host(2)), 'repository/offsite', noisy(900, 2e5, 0.3)) });
    onTestFinished(() => stage.lower(), stageMsMax);
    vi.stubEnv('XDG_DATA_HOME', stage.lab.directories.data);
    const model = (...words: string[]) => askOperator(stage, 'model', ...words);

    expect(await model('train', 'own', '--steps', '20')).toContain("the cluster's history");
    await model('promote', 'own');
    expect(await model('list')).toMatch(/own +yes +h\d, h\d/);
    await model('promote', 'internet');
    expect(JSON.parse(await model('list', '--json'))).toMatchObject({ models: [{}, { name: 'own', hosts: [] }] });
  });
});
