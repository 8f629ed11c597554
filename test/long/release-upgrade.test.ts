/**
 * A cluster made by release 16ff700 is upgraded by the manual's steps for machines that were set up
 * by hand, under a running VM and a migration. That release had no package, repositories, tokens or
 * SDKs, and only its own schedule.
 */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { meetGuest } from '../../lab/bench/measure.ts';
import { connectLabTemporal, servicesOf } from '../../lab/compose.ts';
import { Lab, keptLogsFolder } from '../../lab/lab.ts';
import { listLabs, readLabState } from '../../lab/state.ts';
import { installationRoot, scriptPath, version } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { until } from '../support/move-stage.ts';
import { runnableRelease } from '../support/released-source.ts';

/** Its own limit makes a command that hangs fail with its name and output. */
const run = (args: string[], env = process.env) => promisify(execFile)(process.execPath, args,
  { env, timeout: 360_000, killSignal: 'SIGKILL' });
const purpose = `release-${process.pid}`;
const patiently = { timeout: 180_000, interval: 1_000 };

describeInLab('a cluster of release 16ff700', () => {
  let release = '';
  let lab: Lab;
  let [firstMigration, bootId] = ['', ''];

  async function novacron(root: string, ...args: string[]) {
    const config = lab === undefined ? {} : { NOVACRON_CONFIG: servicesOf(lab)!.operatorConfigPath };
    const { stdout } = await run([join(root, 'cli/main.ts'), ...args, '--json'],
      { ...process.env, NOVACRON_DEMO: purpose, ...config });
    return JSON.parse(stdout.trim().split('\n').at(-1) || '{}');
  }
  const migrate = async (root: string, target: string) =>
    expect(await novacron(root, 'migrate', 'demo', '--to', target, '--watch'))
      .toMatchObject({ outcome: 'completed' });

  const configOf = (name: string): string => join(lab.directories.data, `${name}.json`);
  /** A process of this build, with the configuration that the release wrote. */
  const specOf = (name: string, script: string, ...args: string[]) => ({
    name, ready: 'line' as const,
    namespace: lab.plan.hosts.find((one) => name === `host-${one.name}`)?.namespace ?? lab.plan.controlNamespace,
    command: [process.execPath, scriptPath(script), ...args, '--config', configOf(name)],
  });

  async function restart(name: string, script: string, ...args: string[]): Promise<void> {
    const spec = specOf(name, script, ...args);
    await lab.process(spec)!.stop();
    await lab.start(spec);
  }

  async function replaceRunner(host: string): Promise<void> {
    await run([scriptPath('runners/host/local-cli.ts'),
      '--socket', join(lab.directories.runtime, host, 'host.sock'), 'finish']);
    await lab.start(specOf(`host-${host}`, 'runners/host/main.ts'));
  }

  /** In the profile `lab`, a worker routes new workflows to itself. */
  async function overlapControlWorkers(): Promise<void> {
    lab.writeConfig('control-new', { ...JSON.parse(readFileSync(configOf('control'), 'utf8')),
      buildId: version, metrics: null, codec: null, faultSocket: null });
    await lab.start(specOf('control-new', 'runners/control/main.ts'));
    process.kill(lab.process(specOf('control', 'runners/control/main.ts'))!.pid, 'SIGUSR2');
  }

  async function guestStatus() {
    const outside = await meetGuest(lab, '198.18.1.10');
    return outside.witness({ op: 'verify' }).finally(() => outside.close());
  }

  beforeAll(async () => {
    release = await runnableRelease('16ff700');
    const demo = await novacron(release, 'demo', '--memory', '256MiB', '--disk', '32MiB',
      '--working-set', '16MiB', '--dirty-rate', '1MB/s');
    firstMigration = demo.workflowId;
    lab = Lab.open(listLabs().find((id) => readLabState(id)?.notes['purpose'] === purpose)!)!;
    ({ bootId } = await guestStatus());
  }, 2_400_000);
  afterAll(async () => {
    if (keptLogsFolder !== null) lab?.keepLogs(join(keptLogsFolder, lab.id));
    await novacron(release, 'demo', '--down');
    rmSync(release, { recursive: true, force: true });
  });

  it('finishes a running migration on the old worker, which then exits', async () => {
    const { workflowId } = await novacron(release, 'migrate', 'demo', '--to', 'h1', '--bandwidth', '100KB');
    await novacron(release, 'group', 'backup', '--to', join(lab.directories.data, 'backup'));
    await novacron(installationRoot, 'temporal', 'prepare');
    await restart('ledger', 'runners/ledger/main.ts', 'serve');
    await overlapControlWorkers();
    await restart('temporal', 'infra/temporal/dev-server.ts');
    await expect.poll(() => readFileSync(lab.logPath('control'), 'utf8'), patiently).toContain('running workflows of this build');
    await Promise.all([replaceRunner('h1'), novacron(installationRoot, 'migration', 'set', 'demo', '--bandwidth', '1GB')]);
    expect(await novacron(release, 'migration', 'watch', workflowId)).toMatchObject({ outcome: 'completed' });
    await expect.poll(() => lab.isRunning('control'), patiently).toBe(false);
  });

  it('migrates the same guest between old and new hosts, with both CLIs', async () => {
    await migrate(release, 'h2');
    await migrate(installationRoot, 'h1');
    await migrate(installationRoot, 'h2');
    await replaceRunner('h2');
    const data = lab.directories.data;
    await novacron(installationRoot, 'repository', 'add', 'offsite', join(data, 'repository'),
      '--key-file', join(data, 'repository.key'));
    const protect = () => novacron(installationRoot, 'protect', 'demo', '--to', 'offsite');
    // The release has started this VMM.
    await expect(protect()).rejects.toMatchObject(
      { stdout: expect.stringMatching(/replication\/unsupported.*migrate it once/) });
    await migrate(release, 'h1');
    expect(await protect()).toMatchObject({ point: { consistency: 'crash' } });
    expect(await guestStatus()).toMatchObject({ bootId, selfCheckFailures: 0 });
  });

  it("runs the release's schedule on the new worker", async () => {
    const client = await connectLabTemporal(servicesOf(lab)!);
    onTestFinished(() => client.connection.close());
    await expect.poll(async () => {
      const { info } = await client.schedule.getHandle(sweepScheduleId).describe();
      const { events } = await client.workflow.getHandle(info.recentActions.at(-1)!.action.workflow.workflowId).fetchHistory();
      return events?.some((event) => event.activityTaskCompletedEventAttributes)
        && events.flatMap((event) => event.workflowTaskCompletedEventAttributes?.identity ?? []).at(-1);
    }, patiently).toBe(`control@${version}`);
  });

  it('shows a migration that the release recorded', async () => {
    expect(JSON.stringify(await novacron(installationRoot, 'migration', 'show', firstMigration)))
      .toContain('"outcome":"completed"');
  });

  it('boots the VM again from its stored spec', async () => {
    const spec = join(lab.directories.data, 'h1/vms/demo/spec.json');
    const stored = readFileSync(spec, 'utf8');
    await novacron(installationRoot, 'vm', 'stop', 'demo', '--grace', '0');
    await novacron(installationRoot, 'vm', 'start', 'demo');
    await until('the guest has booted again',
      async () => (await guestStatus()).bootId !== bootId || null, 120_000);
    expect(readFileSync(spec, 'utf8')).toBe(stored);
  });
});
