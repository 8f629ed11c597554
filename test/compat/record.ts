/**
 * Records a release's interfaces in a folder named after its version: `node record.ts COMMIT`.
 * With `--tour` after it, also the JSON output of its CLI in a lab of that release, which needs root.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { releasedModules } from '../support/released-modules.ts';
import { unpackRelease } from '../support/released-source.ts';
import { describeClient } from './client.ts';
import { describeCommands } from './commands.ts';
import { writeFixture } from './fixture.ts';
import { publicInterface } from './interface.ts';
import { shapeOf } from './json-shape.ts';
import { describeApi } from './openapi.ts';
import { raiseTourLab } from './tour-lab.ts';
import { chapters, runChapter } from './tour.ts';

async function recordTour(root: string): Promise<object> {
  const stage = await raiseTourLab(root);
  try {
    const answers = {};
    for (const chapter of Object.keys(chapters)) Object.assign(answers, await runChapter(stage, root, chapter));
    return shapeOf(answers) as object;
  } finally {
    await stage.lab.lower();
  }
}

const commit = process.argv[2];
if (commit === undefined) throw new Error('name the release: node test/compat/record.ts COMMIT');
const root = unpackRelease(commit, { modules: await releasedModules(commit) });
try {
  const { version } = await import(join(root, 'lib/installation.ts'));
  const { routes, schemas } = await describeApi(root);
  writeFixture(`${version}/interface`, await publicInterface(root));
  writeFixture(`${version}/commands`, await describeCommands(root));
  writeFixture(`${version}/client`, await describeClient(root));
  writeFixture(`${version}/routes`, routes);
  writeFixture(`${version}/schemas`, schemas);
  if (process.argv[3] === '--tour') writeFixture(`${version}/tour`, await recordTour(root));
} finally {
  rmSync(root, { recursive: true });
}
