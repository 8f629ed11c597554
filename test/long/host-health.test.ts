/** A real host runner's way to Temporal: its `serverName`, and /healthz when the way is cut. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { frontName } from '../../lab/credentials.ts';
import { commandIn } from '../../lab/processes.ts';
import type { HostConfig } from '../../runners/config.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';

/** In the host's namespace. Temporal's certificate does not name it. */
const privateEndpoint = { address: '127.0.0.9', port: 17_233 };
const soon = { timeout: 60_000, interval: 250 };

describeInLab('the health of a host runner', () => {
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('fails without Temporal or the ledger, and recovers', async () => {
    const { namespace } = stage.lab.host(1);
    const path = join(stage.lab.directories.data, 'host-h1.json');
    const config = JSON.parse(readFileSync(path, 'utf8')) as HostConfig;
    const [front, port] = config.temporal.address.split(':');
    const startRelay = () => stage.lab.start({
      name: 'relay', namespace, ready: 'line', command: [process.execPath, '-e', `
        net.createServer((near) => stream.pipeline(
          near, net.connect(${port}, '${front}'), near, () => {},
        )).listen(${privateEndpoint.port}, '${privateEndpoint.address}',
          () => console.log('{"msg":"ready"}'))`],
    });
    const health = async (): Promise<string> => (await runCommand(commandIn(namespace, [
      process.execPath, '-e', `
        const response = await fetch('http://${config.metrics?.address}:${config.metrics?.port}/healthz');
        const { checks } = await response.json();
        console.log(String(response.status), ...Object.keys(checks).filter((name) => checks[name] !== 'ok'));`,
    ]))).trim();

    const relay = await startRelay();
    writeFileSync(path, JSON.stringify({ ...config, temporal: {
      ...config.temporal, address: `${privateEndpoint.address}:${privateEndpoint.port}`,
      tls: { ...config.temporal.tls, serverName: frontName },
    } }));
    await stage.killAndRestart('host-h1');
    expect(await health()).toBe('200');

    await relay.kill();
    expect(await health()).toBe('503 temporal');
    await startRelay();
    await expect.poll(health, soon).toBe('200');

    const ledger = stage.process('ledger');
    await ledger.kill();
    expect(await health()).toBe('503 ledger');
    await stage.restart(ledger);
    await expect.poll(health, soon).toBe('200');
  });
});
