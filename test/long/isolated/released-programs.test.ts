/**
 * The CLI, client, Python SDK and host runner of release 0.2.0 work against this control plane. The
 * release's runner is h2.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { meetGuest } from '../../../lab/bench/measure.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { guestAddress, raiseTourLab, runCli, type TourLab } from '../../compat/tour-lab.ts';
import { releasedRunner } from '../../support/earlier-build.ts';
import { attempt, succeed, tool } from '../../support/integration-tools.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { buildReleasedSdk } from '../../support/released-sdks.ts';
import { runnableRelease } from '../../support/released-source.ts';

const commit = 'deeae5f1';
const generator = 'openapi-python-client';

describeInLab('the programs of release 0.2.0', () => {
  let release: string;
  let stage: TourLab;
  let bootId: unknown;

  async function novacron(root: string, line: string): Promise<Record<string, unknown>> {
    const { exitCode, output } = await runCli(stage, root, line);
    expect(exitCode, `${line}: ${JSON.stringify(output)}`).toBe(0);
    return output;
  }

  async function migrate(root: string, target: string): Promise<void> {
    expect(await novacron(root, `migrate db --to ${target} --downtime-budget 2s --watch`))
      .toMatchObject({ outcome: 'completed', target });
  }

  async function guestStatus() {
    const outside = await meetGuest(stage.lab, guestAddress);
    return outside.witness({ op: 'verify' }).finally(() => outside.close());
  }

  const python = (...args: string[]) => attempt([tool(generator, 'python'), ...args], {
    cwd: join(release, 'sdk/python'),
    env: { PYTHONPATH: '.', NOVACRON_API_URL: stage.api.url, NOVACRON_API_TOKEN: stage.api.token },
  });

  beforeAll(async () => {
    release = await runnableRelease(commit);
    stage = await raiseTourLab(installationRoot);
    const runner = stage.lab.started('host-h2');
    await runner.stop();
    await stage.lab.start(await releasedRunner(runner.spec, release));
  }, 2_400_000);
  beforeAll(async () => {
    await novacron(release, 'vm create --spec db.json --host h2');
    bootId = (await guestStatus()).bootId;
  });
  afterAll(async () => {
    await stage?.lab.lower();
    rmSync(release, { recursive: true });
  });

  it('migrate a running VM from the old runner and back', async () => {
    await migrate(release, 'h1');
    await migrate(installationRoot, 'h2');
    expect(await guestStatus()).toMatchObject({ bootId, selfCheckFailures: 0 });
  });

  it('protect a VM on the old runner, and both CLIs show its status', async () => {
    await novacron(release, 'repository add offsite $PWD/store --key-file store.key');
    await novacron(release, 'protect db --to offsite --rpo 10min');
    for (const root of [release, installationRoot]) {
      expect(await novacron(root, 'status'))
        .toMatchObject({ replication: [{ vm: 'db', host: 'h2', state: 'replicating' }] });
      expect(await novacron(root, 'vm list')).toMatchObject({ vms: [{ vm: 'db', state: 'running' }] });
    }
  });

  it('read the cluster and migrate through the SDK', async () => {
    await buildReleasedSdk(release, 'python');
    const reads = await python(join(installationRoot, 'test/compat/sdk-reads.py'));
    expect(reads).toMatchObject({ code: 0, stderr: '' });
    expect(JSON.parse(reads.stdout)).toMatchObject({
      hosts: { items: [{ host: 'h1' }, { host: 'h2' }] }, vms: { items: [{ host: 'h2' }] },
      migrations: { items: [{ target: 'h2' }] }, protections: { items: [{ state: 'replicating' }] },
    });
    expect(await python('examples/migrate.py', 'absent', 'h1'))
      .toMatchObject({ code: 1, stderr: expect.stringContaining('vm/unknown') });
    expect(await python('examples/migrate.py', 'db', 'h1'))
      .toMatchObject({ code: 0, stderr: '', stdout: expect.stringContaining('db runs on h1') });
    expect(await guestStatus()).toMatchObject({ bootId, selfCheckFailures: 0 });
  });

  it('migrate a stopped VM to the old runner and back through the client', async () => {
    const { connect } = await import(join(release, 'client/index.ts'));
    const client = await connect({ config: stage.config });
    const diskDigest = async (host: string): Promise<string> => succeed(
      ['sh', '-ec', 'sha256sum < "$0"', join(stage.lab.directories.data, host, 'vms/db/disks/data.img')]);
    try {
      expect(await client.protections.backup('db')).toMatchObject({ point: { consistency: 'crash' } });
      await client.vms.stop('db', { grace: 0 });
      const digest = await diskDigest('h1');
      for (const to of ['h2', 'h1']) {
        expect(await client.migrate('db', { to })).toMatchObject({ kind: 'completed' });
        expect(await diskDigest(to)).toBe(digest);
      }
      await expect(client.migrate('db', { to: 'h9' })).rejects.toMatchObject({ code: 'host/unknown' });
      await client.vms.start('db');
      expect((await guestStatus()).bootId).not.toBe(bootId);
    } finally {
      await client.close();
    }
  });
});
