/**
 * A cluster made by release 16ff700 is upgraded process by process under a running VM. Its ledger,
 * certificates, keys, Temporal database and VM directory are used as they are. The release's
 * TypeScript comes from git; it runs on this build's native programs.
 */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { meetGuest } from '../../lab/bench/measure.ts';
import { servicesOf } from '../../lab/compose.ts';
import { Lab } from '../../lab/lab.ts';
import { listLabs, readLabState } from '../../lab/state.ts';
import { installationRoot, scriptPath } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { until } from '../support/move-stage.ts';
import { unpackRelease } from '../support/released-source.ts';

const run = promisify(execFile);
const purpose = `release-${process.pid}`;

describeInLab('a cluster of release 16ff700', () => {
  let release = '';
  let lab: Lab;
  let firstMigration = '';

  async function novacron(root: string, ...args: string[]) {
    const config = lab === undefined ? {} : { NOVACRON_CONFIG: servicesOf(lab)!.operatorConfigPath };
    const { stdout } = await run(process.execPath, [join(root, 'cli/main.ts'), ...args, '--json'],
      { env: { ...process.env, NOVACRON_DEMO: purpose, ...config } });
    return JSON.parse(stdout.trim().split('\n').at(-1) || '{}');
  }
  const migrate = async (root: string, target: string) =>
    expect(await novacron(root, 'migrate', 'demo', '--to', target, '--watch'))
      .toMatchObject({ outcome: 'completed' });

  async function upgrade(name: string, script: string, ...args: string[]): Promise<void> {
    const host = lab.plan.hosts.find((one) => name === `host-${one.name}`);
    const spec = {
      name, namespace: host?.namespace ?? lab.plan.controlNamespace, ready: 'line' as const,
      command: [process.execPath, scriptPath(script), ...args,
        '--config', join(lab.directories.data, `${name}.json`)],
    };
    await lab.process(spec)!.stop();
    await lab.start(spec);
  }

  async function guestStatus() {
    const outside = await meetGuest(lab, '198.18.1.10');
    return outside.witness({ op: 'verify' }).finally(() => outside.close());
  }

  beforeAll(async () => {
    release = unpackRelease('16ff700');
    const demo = await novacron(release, 'demo', '--memory', '256MiB', '--disk', '32MiB',
      '--working-set', '16MiB', '--dirty-rate', '1MB/s');
    firstMigration = demo.workflowId;
    lab = Lab.open(listLabs().find((id) => readLabState(id)?.notes['purpose'] === purpose)!)!;
  });
  afterAll(async () => {
    await novacron(release, 'demo', '--down');
    rmSync(release, { recursive: true, force: true });
  });

  it('keeps its VM through the upgrade, and migrates it between old and new hosts', async () => {
    const { bootId } = await guestStatus();
    await upgrade('ledger', 'runners/ledger/main.ts', 'serve');
    await upgrade('control', 'runners/control/main.ts');
    await upgrade('host-h1', 'runners/host/main.ts');
    // The release's own CLI stands for a program written against it.
    await migrate(release, 'h1');
    await migrate(installationRoot, 'h2');
    await upgrade('host-h2', 'runners/host/main.ts');
    const data = lab.directories.data;
    await novacron(installationRoot, 'repository', 'add', 'offsite', join(data, 'repository'),
      '--key-file', join(data, 'repository.key'));
    const protect = () => novacron(installationRoot, 'protect', 'demo', '--to', 'offsite');
    // The release has started this VMM.
    await expect(protect()).rejects.toMatchObject(
      { stdout: expect.stringMatching(/replication\/unsupported.*migrate it once/) });
    await migrate(installationRoot, 'h1');
    expect(await protect()).toMatchObject({ point: { consistency: 'crash' } });
    expect(await guestStatus()).toMatchObject({ bootId, selfCheckFailures: 0 });
  });

  it('shows a migration that the release recorded', async () => {
    expect(JSON.stringify(await novacron(installationRoot, 'migration', 'show', firstMigration)))
      .toContain('"outcome":"completed"');
  });

  it('boots the VM again from its stored spec', async () => {
    const { bootId } = await guestStatus();
    const spec = join(lab.directories.data, 'h1/vms/demo/spec.json');
    const stored = readFileSync(spec, 'utf8');
    await novacron(installationRoot, 'vm', 'stop', 'demo', '--grace', '0');
    await novacron(installationRoot, 'vm', 'start', 'demo');
    await until('the guest has booted again',
      async () => (await guestStatus()).bootId !== bootId || null, 120_000);
    expect(readFileSync(spec, 'utf8')).toBe(stored);
  });
});
