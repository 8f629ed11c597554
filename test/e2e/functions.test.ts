/** WASM functions as the guide uses them, on two real host runners. */
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { timing } from '../../contracts/limits.ts';
import { runCommand } from '../../lab/command.ts';
import { installationRoot, scriptPath } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

const echo = join(installationRoot, 'examples/functions/echo.wat');
const soon = { timeout: 90_000, interval: 500 };

describeInLab('functions', () => {
  let stage: MoveStage;
  beforeAll(async () => { stage = await MoveStage.raise({ hostCount: 2 }); }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const ask = async (...args: string[]) => JSON.parse(await askOperator(stage, 'function', ...args, '--json'));

  it('are deployed, also to an absent host, run with and without a ledger, and are deleted', async () => {
    const absent = stage.process('host-h2');
    await absent.kill();
    const file = join(stage.lab.directories.data, 'module');
    writeFileSync(file, 'no module');
    expect(await ask('deploy', 'echo', file, '--host', 'h1'))
      .toMatchObject({ exitCode: 3, failure: { code: 'function/refused' } });
    await expect.poll(async () => (await stage.ledger.listHosts())
      .some(({ silentForMs }) => silentForMs > timing.hostSilentMsMax), soon).toBe(true);

    // A comment that does not compress makes it several parts long.
    writeFileSync(file, `${readFileSync(echo)};; ${randomBytes(1_200_000).toString('base64')}\n`);
    expect(await ask('deploy', 'echo', file, '--host', 'all', '--on', 'runner-started')).toMatchObject({
      exitCode: 0, hosts: [{ host: 'h1', state: 'deployed' }, { host: 'h2', state: 'pending' }] });
    await stage.restart(absent);
    await stage.client.workflow.getHandle('function/h2/echo').result();
    expect(await askOperator(stage, 'function', 'invoke', 'echo', '--host', 'h2', '--input', 'hello')).toBe('hello\n');
    expect(await askOperator(stage, 'function', 'list')).toMatch(/echo +h2 +\w{12} +runner-started +\S+ exit 0/);
    expect(await ask('delete', 'echo', '--host', 'h2')).toMatchObject({ hosts: [{ state: 'deleted' }] });
    expect(await ask('invoke', 'echo', '--host', 'h2')).toMatchObject({ failure: { code: 'function/unknown' } });

    await stage.process('ledger').kill();
    await stage.process('temporal').kill();
    const { runtimeDir } = JSON.parse(readFileSync(join(stage.lab.directories.data, 'host-h1.json'), 'utf8'));
    expect(await runCommand([process.execPath, scriptPath('runners/host/local-cli.ts'), '--socket',
      join(runtimeDir, 'host.sock'), 'invoke', 'echo', '--input', 'offline'])).toBe('offline');
  });
});
