/** Schedules with a real guest, and the examples of docs/guides/schedulers.md as they are written. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect } from '../../client/index.ts';
import type { Firing, NovaCron } from '../../client/index.ts';
import { cacheDirectory, installationRoot, scriptPath } from '../../lib/installation.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

const guide = readFileSync(join(installationRoot, 'docs/guides/schedulers.md'), 'utf8');

function example(label: string): string {
  const text = new RegExp(`\`\`\`${label}\n([^\`]+)\`\`\``).exec(guide)?.[1];
  if (text === undefined) throw new Error(`the guide has no example "${label}"`);
  return text;
}

describeInLab('migrations from schedulers', () => {
  let stage: MoveStage;
  let guest: StageGuest;
  let novacron: NovaCron;
  let folder: string;

  /** Runs a script as an operator whose PATH has `novacron` and `temporal`; returns stdout. */
  const shell = async (script: string): Promise<string> => (await promisify(execFile)(
    'sh', ['-ec', script], { cwd: installationRoot, env: {
      ...process.env, PATH: `${folder}:${join(cacheDirectory, 'bin')}:${process.env['PATH']}`,
      NOVACRON_CONFIG: stage.services.operatorConfigPath,
      TEMPORAL_ADDRESS: stage.services.temporal.address,
      TEMPORAL_NAMESPACE: stage.services.temporal.namespace,
    } })).stdout;
  const statusOf = async ({ workflowId }: Firing): Promise<string> =>
    (await stage.client.workflow.getHandle(workflowId).describe()).status.name;

  /** Expects that `work` migrates the guest to h2 unharmed, then migrates it back. */
  async function expectMigrated(work: () => Promise<void>): Promise<void> {
    const before = await guest.begin();
    await work();
    await guest.expectAt(stage.lab.host(2), before, 1);
    await novacron.migrate('db', { to: 'h1' });
  }

  /** Resumes the schedule until its timer has fired. */
  async function nextFiring(): Promise<Firing> {
    const { firedCount } = await novacron.schedules.resume('often');
    return until('a firing', async () => {
      const now = await novacron.schedules.get('often');
      return now.firedCount > firedCount ? now.firings[0] ?? null : null;
    }, 60_000);
  }

  const copying = (): Promise<unknown> => until('the copy', async () => {
    const { migration, phase } = await stage.entry(guest.vm);
    return phase === 'preparing' && migration !== null ? stage.untilSent(migration, 1) : null;
  }, 60_000);

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    guest = await stage.guest({ name: 'db', octet: 181, dataMib: 32 });
    novacron = await connect({ config: stage.services.operatorConfigPath });
    folder = join(stage.lab.directories.data, 'operator');
    mkdirSync(folder);
    writeFileSync(join(folder, 'novacron'),
      `#!/bin/sh\nexec ${process.execPath} ${scriptPath('cli/main.ts')} "$@"\n`, { mode: 0o755 });
    // The limit keeps each firing copying until the test lifts it.
    await shell('novacron schedule create migrate db --to h2 --every 10s --bandwidth 1MB '
      + '--name often --paused');
  }, stageMsMax);
  afterAll(async () => {
    await novacron.close();
    await stage.lower();
  }, stageMsMax);

  it('migrates at each of three firings, one of which lasts over two minutes', async () => {
    expect((await novacron.schedules.get('often')).input)
      .toEqual({ vm: 'db', target: 'h2', policy: { bandwidthBytesPerSecond: 1e6 } });
    for (const pausedMs of [0, 125_000, 0]) {
      await expectMigrated(async () => {
        const firing = await nextFiring();
        await copying();
        if (pausedMs > 0) {
          expect(await shell('novacron migration show db')).toMatch(/^db: h1 → h2\n.* copy-memory/);
          await shell('novacron migration pause db');
          await sleep(pausedMs);
          await expect(novacron.schedules.trigger('often')).rejects
            .toMatchObject({ code: 'schedule/busy' });
          await shell('novacron migration resume db');
        }
        await novacron.schedules.pause('often');
        await shell('novacron migration set db --bandwidth none');
        const ended = await novacron.schedules.wait(firing);
        expect(ended.outcome).toBe('completed');
        expect((ended.endedAtMs ?? 0) - ended.startedAtMs).toBeGreaterThan(pausedMs);
      });
    }
    const { firedCount, skippedCount } = await novacron.schedules.get('often');
    expect(firedCount).toBe(3);
    expect(skippedCount, 'firings during the long one').toBeGreaterThanOrEqual(12);
  });

  it('cancels a firing with the command that `schedule pause` prints', async () => {
    const before = await guest.begin();
    const firing = await nextFiring();
    await copying();
    const printed = await shell('novacron schedule pause often');
    await shell(`novacron ${/cancel it with: .*(migration cancel \S+)/.exec(printed)?.[1]}`);
    expect(await novacron.schedules.wait(firing)).toMatchObject({ outcome: 'cancelled' });
    expect(await statusOf(firing)).toBe('CANCELLED');
    await guest.expectAt(stage.lab.host(1), before, 0);
  });

  it('shows a failing firing as Failed, with a code that needs no payload key', async () => {
    await novacron.hosts.cordon('h2');
    const firing = await nextFiring();
    await novacron.schedules.pause('often');
    await novacron.schedules.wait(firing);
    await expect(shell('novacron schedule trigger often --watch')).rejects
      .toMatchObject({ code: 3, stdout: expect.stringContaining('host/cordoned') as string });
    await novacron.hosts.uncordon('h2');
    expect(await statusOf(firing)).toBe('FAILED');
    const stock = await shell(
      `temporal workflow show --output json --workflow-id ${firing.workflowId}`);
    expect(stock).toContain('"type": "host/cordoned"');
    const shown = await shell('novacron schedule show often');
    console.info(shown);
    expect(shown).toMatch(/failed: host\/cordoned .*cancelled (.*completed ){3}/s);
  });

  it('runs the guide: `novacron schedule`', () => expectMigrated(async () => {
    const printed = await shell(example('sh schedule'));
    console.info(printed);
    expect(printed).toMatch(/^migrate-db +migrate db to h2 +0 2 \* \* SAT \(Europe\/Berlin\) .* completed$/m);
    expect(await shell('novacron schedule trigger migrate-db --watch'), 'already on the target')
      .toMatch(/: completed$/m);
  }));

  it('runs the guide: the temporal CLI', () => expectMigrated(async () => {
    const printed = await shell(example('sh temporal'));
    console.info(printed);
    expect(printed).toMatch(/Status +COMPLETED.*^db runs on h2$.*^nightly: evacuate h1/ms);
  }));

  it('runs the guide: that schedule evacuates', () => expectMigrated(async () => {
    expect(await shell('novacron schedule trigger nightly --watch')).toMatch(/: completed$/m);
  }));

  it('runs the guide: the client', () => expectMigrated(async () => {
    const script = join(folder, 'client.js');
    writeFileSync(script, example('ts client'));
    // From stdin, the import is resolved in the working directory, which is the package.
    expect(await shell(`${process.execPath} --conditions=source --input-type=module <${script}`))
      .toBe('completed \n');
  }));

  it('runs the guide: the cron line, twice', () => expectMigrated(async () => {
    const command = example('crontab').split(' ').slice(5).join(' ').replaceAll('\\%', '%');
    expect(await shell(command)).toMatch(/^db runs on h2/);
    expect(await shell(command), 'the first outcome').toMatch(/^db runs on h2/);
  }));

  it('runs the guide: the systemd units', () => expectMigrated(async () => {
    const [service, timer] = ['migrate-db.service', 'migrate-db.timer'].map((name) => {
      writeFileSync(join(folder, name), example(`ini ${name}`));
      return join(folder, name);
    });
    expect(await shell(`systemd-analyze verify ${service} ${timer} 2>&1`)).not.toContain('migrate-db');
    expect(await shell(/ExecStart=(.*)/.exec(example('ini migrate-db.service'))?.[1] ?? 'false'))
      .toMatch(/^db runs on h2/);
  }));
});
