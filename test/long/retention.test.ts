/** Retention and the upkeep of a repository, by the operator's commands. Days pass by changed time stamps. */
import { randomBytes } from 'node:crypto';
import { existsSync, globSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { MockActivityEnvironment } from '@temporalio/testing';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { VmSpec } from '../../contracts/runner.ts';
import { Repository } from '../../lib/repository/repository.ts';
import { maintenanceActivities } from '../../runners/control/repository-maintenance.ts';
import { described, mib, noise, openWriter } from '../repository/fixtures.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const hourMs = 3_600_000;
const saying = (text: string) => expect.stringContaining(text);

describeInLab('retention', () => {
  let stage: MoveStage, site: ProtectStage;
  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 1 });
    site = new ProtectStage(stage);
  }, stageMsMax);
  afterAll(() => stage?.lower(), stageMsMax);

  const add = (name: string, directory: string, ...more: string[]) =>
    site.ask('repository', 'add', name, directory, '--key-file', `${site.directory}.key`, ...more);
  const set = (...args: string[]) => site.ask('retention', 'set', 'offsite', ...args);
  const pointCount = async (vm: string) => (await (await site.repository()).listPoints({ vm, branch: 'main' })).length;

  function letPass(hours: number, folder = '.'): void {
    for (const path of globSync(join(site.directory, folder, '**/*'))) {
      const time = new Date(statSync(path).mtimeMs - hours * hourMs);
      utimesSync(path, time, time);
    }
  }

  async function writeDays(vm: string, dayCount: number, labels = {}): Promise<void> {
    const writer = await openWriter(await site.repository(), { vm });
    for (let day = 0; day < dayCount; day += 1) {
      await writer.write({ disk: 'root', sizeBytes: mib, offset: 0, data: noise(`${dayCount} ${day}`, 4_096) });
      await writer.commit(described({ spec: { name: vm, labels } as VmSpec }));
      letPass(24, `vms/${vm}`);
    }
    await writer.close();
  }

  /** A new worker each time, because a worker remembers its passes by the real clock. */
  async function maintainAfter(...gapsInHours: number[]): Promise<void> {
    for (const hours of gapsInHours) {
      letPass(hours);
      const steps = maintenanceActivities({ ledger: stage.ledger, payloadKeysPath: stage.services.payloadKeysPath });
      expect(await new MockActivityEnvironment().run(() => steps.maintainVms({ repository: 'offsite' }))).toMatchObject({ failure: null });
    }
  }

  it('warns of a new directory and a bare m, and frees the name of a removed repository', async () => {
    const wrong = `${site.directory}-typo`;
    expect(await add('offsite', wrong, '--retention', 'all:6m')).toMatchObject({ exitCode: 0,
      repository: { retention: [{ keepMs: 360_000 }] }, notices: expect.arrayContaining([saying('did not exist'), saying('6mo for months')]) });
    expect(await add('offsite', site.directory)).toMatchObject({ failure: { detail: saying('repository remove offsite') } });
    expect(await site.run('repository', 'remove', 'offsite', '--yes')).toMatchObject({ deletedSchedules: ['maintain-offsite'] });
    expect(existsSync(join(wrong, 'novacron-repository'))).toBe(true);
    expect(await add('offsite', site.directory)).toMatchObject({ created: true, format: 2 });
    await site.run('schedule', 'pause', 'maintain-offsite');
  });

  it('shows what a change deletes, asks, and can undo it', async () => {
    await writeDays('web', 12);
    await writeDays('db', 12, { tier: 'db' });
    expect(await set('all:6m')).toMatchObject({ failure: { detail: saying('ambiguous') } });
    expect(await set('all:1y', '--vm', 'wbe')).toMatchObject({ failure: { code: 'vm/unknown' } });
    expect(await set('all:1h,daily:60,monthly:12', '--label', 'tier=db')).toMatchObject({ outcome: 'stored', replaced: [] });
    expect(await set('all:1h,daily:3')).toMatchObject({ ok: false, outcome: 'preview', replaced: [], expiring: [{ vm: 'web' }] });
    expect(await add('offsite', site.directory, '--retention', 'all:5min')).toMatchObject({ exitCode: 0, notices: expect.arrayContaining([saying('retention undo')]) });
    await maintainAfter(24, 24);
    expect(await askOperator(stage, 'retention', 'show', 'offsite', '--points')).toMatch(/keep their points until.*web +11 /s);
    expect(await site.run('retention', 'undo', 'offsite')).toMatchObject({ replaced: [], rules: [{ tiers: saying('1d:30d') }, {}] });
    expect(await pointCount('web')).toBe(12);
  });

  it('deletes the shown points after the delay, but none for a jump of the clock or a removed label', async () => {
    await writeDays('db', 1);
    const { expiring } = await set('all:1h,daily:3', '--yes') as { expiring: { pointCount: number }[] };
    expect(expiring).toMatchObject([{ vm: 'web' }]);
    await maintainAfter(24 * 365, 24, 24);
    expect(await pointCount('web')).toBe(12);
    await maintainAfter(24, 24, 24, 24, 24);
    expect([await pointCount('web'), await pointCount('db')]).toEqual([12 - expiring[0]!.pointCount, 13]);
    expect(await add('second', site.directory)).toMatchObject({ repository: { retention: [{}, { keepMs: 72 * hourMs }] } });
  });

  it('tells of missing maintenance, and of space and cost', async () => {
    letPass(48);
    expect(await site.run('repository', 'check', 'offsite'))
      .toMatchObject({ notices: [saying('late for 2 of 2'), saying('schedule resume maintain-offsite')] });
    const { vms } = await site.run('repository', 'usage', 'offsite', '--storage-price', '1024') as { vms: { storedBytes: number }[] };
    expect(vms).toMatchObject([{ vm: 'db', storageUsd: vms[0]!.storedBytes / mib, writesUsd: null }, { vm: 'web' }]);
    expect(vms[0]!.storedBytes).toBeGreaterThan(13 * 4_096);
  });

  it('upgrades format 1, which alone refuses a new key', async () => {
    const [directory, key] = [`${site.directory}-old`, readFileSync(`${site.directory}.key`, 'utf8').trim()];
    await new Repository({ url: `file://${directory}`, key, credentials: {} }).check({ create: true, format: 1 });
    await add('old', directory);
    expect((await site.run('repository', 'check', 'old'))['notices']).toContainEqual(saying('repository upgrade old'));
    const rotate = () => site.ask('repository', 'rotate-key', 'old', '--key-file', `${directory}.key`);
    expect(await rotate()).toMatchObject({ failure: { detail: saying('format 1') } });
    expect(await site.run('repository', 'upgrade', 'old', '--yes')).toMatchObject({ format: 2, changed: true });
    expect([await rotate(), await rotate()]).toMatchObject([{ changed: true, keyCreated: true }, { changed: false }]);
    expect(await site.ask('repository', 'rotate-key', 'old', '--key-file', `${site.directory}.key`)).toMatchObject({ ok: false });
  });

  it('backs up a guest by label across an interrupted key rotation, and reports its damage', async () => {
    const { vm } = await stage.guest({ name: 'app', octet: 151, disk: { format: 'raw', sizeBytes: 16 * mib, sourceImage: null } });
    await site.run('vm', 'label', vm, 'backup=nightly');
    expect(await site.run('protect', vm, '--to', 'offsite', '--rpo', 'none')).toMatchObject({ notices: [saying('does not maintain')] });
    expect(await site.ask('repository', 'remove', 'offsite', '--yes')).toMatchObject({ failure: { detail: saying('in use by the VM app') } });

    const [keyFile, key] = [`${site.directory}.new`, randomBytes(32).toString('hex')];
    writeFileSync(keyFile, key);
    await (await site.repository()).rotateKey(key);
    expect(await site.run('repository', 'rotate-key', 'offsite', '--key-file', keyFile)).toMatchObject({ changed: true });
    await site.run('schedule', 'create', 'backups', 'backup=nightly', '--cron', '@yearly');
    await site.run('schedule', 'trigger', 'backups-backup-nightly', '--watch');
    expect((await site.points(vm))[0]).toMatchObject({ isRequested: true });

    await site.run('vm', 'stop', vm, '--grace', '0');
    await site.untilStatus(vm, ({ state }) => state === 'stopped');
    const [largest = ''] = globSync(join(site.directory, 'vms/app/**/*')).sort((a, b) => statSync(b).size - statSync(a).size);
    const bytes = readFileSync(largest);
    writeFileSync(largest, bytes.fill(0, bytes.length >> 1, (bytes.length >> 1) + 16));
    await site.run('repository', 'verify-daily', 'offsite', '100%');
    const damaged = { failure: { code: 'repository/damaged' } };
    expect(await site.ask('schedule', 'trigger', 'maintain-offsite', '--watch')).toMatchObject(damaged);
    expect(await site.ask('repository', 'check', 'offsite')).toMatchObject({ vms: [damaged, { isOverdue: false }, { isOverdue: false }] });
    await site.run('vm', 'start', vm);
    await site.untilStatus(vm, ({ recoveryRisk }) => recoveryRisk?.code === 'repository/damaged');
    expect(await site.ask('status')).toMatchObject({ exitCode: 9 });
    await site.run('vm', 'stop', vm, '--grace', '0');
    await site.untilStatus(vm, ({ state, recoveryRisk }) => state === 'stopped' && recoveryRisk?.code === 'repository/damaged');
  });
});
