/** Records a release's interfaces in a folder named after its version: `node record.ts COMMIT`. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { unpackRelease } from '../support/released-source.ts';
import { describeClient } from './client.ts';
import { describeCommands } from './commands.ts';
import { writeFixture } from './fixture.ts';
import { publicInterface } from './interface.ts';
import { describeApi } from './openapi.ts';

const commit = process.argv[2];
if (commit === undefined) throw new Error('name the release: node test/compat/record.ts COMMIT');
const root = unpackRelease(commit);
try {
  const { version } = await import(join(root, 'lib/installation.ts'));
  const { routes, schemas } = await describeApi(root);
  writeFixture(`${version}/interface`, await publicInterface(root));
  writeFixture(`${version}/commands`, await describeCommands(root));
  writeFixture(`${version}/client`, await describeClient(root));
  writeFixture(`${version}/routes`, routes);
  writeFixture(`${version}/schemas`, schemas);
} finally {
  rmSync(root, { recursive: true });
}
