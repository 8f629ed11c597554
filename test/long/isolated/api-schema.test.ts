/** schemathesis against a real API server: no 5xx, and no answer outside the OpenAPI document. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { startApi } from '../../../lab/api.ts';
import { cacheDirectory } from '../../../lib/installation.ts';
import { sender } from '../../api/requests.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { MoveStage } from '../../support/move-stage.ts';

describeInLab('the API under schemathesis', () => {
  let stage: MoveStage;
  afterAll(() => stage?.lower());

  it('answers within its document', async () => {
    stage = await MoveStage.raise({ hostCount: 1 });
    const { url, token } =
      await startApi(stage.lab, stage.services, { settings: { requestsPerSecond: 10_000 } });
    // Without a host, nothing can connect to an address that schemathesis invents.
    await stage.lab.started('host-h1').kill();
    expect((await sender(url, token)('POST /v1/hosts/h1/remove')).status).toBe(200);
    const words = [
      'run', `${url}/openapi.json`, '--header', `Authorization: Bearer ${token}`, '--seed', '1',
      '--phases', 'fuzzing', '--max-examples', '8', '--request-timeout', '30', '--no-shrink',
      // The server would send mail to an invented address.
      '--exclude-operation-id', 'setEmail',
      '--suppress-health-check', 'all', '--exclude-operation-id', 'revokeToken', '--checks',
      'not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance',
    ];
    const { failed, output } = await new Promise<{ failed: boolean; output: string }>((resolve) =>
      execFile(join(cacheDirectory, 'schemathesis/bin/python'), ['-m', 'schemathesis.cli', ...words],
        { cwd: stage.lab.directories.data },
        (error, stdout, stderr) => resolve({ failed: error !== null, output: stdout + (error?.message ?? stderr) })));
    console.log(output);
    expect(readFileSync(stage.lab.logPath('api'), 'utf8').match(/.*"level":"error".*/g)).toBeNull();
    expect(failed).toBe(false);
  });
});
