/** Drills in series and under faults, and instant boot through crashes. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { nameHash } from '../../contracts/recovery/drill.ts';
import type { SiteDrill } from '../../contracts/recovery/drill.ts';
import { encryptSecrets } from '../../lib/repository/registry.ts';
import { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { stageMsMax, until, type StageGuest } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

const db = { name: 'db', timeout: '2min', checks: [{ tcp: 6379 }] };
const plan = { name: 'shop', repository: 'offsite', host: 'h2', vms: [db] };
const childId = `drill-${nameHash(plan.name)}`;

describeInLab('drills and restores', () => {
  let lab: RestoreStage;
  let guest: StageGuest;

  beforeAll(async () => {
    lab = await RestoreStage.raise(2);
    guest = await lab.protectedGuest('db', 40);
    await lab.redis(guest.address, 'SET state good');
    await lab.ok('backup', 'db');
  }, stageMsMax);
  afterEach(async () => expect(await lab.drillLeftovers()).toEqual([]));
  afterAll(() => lab?.lower());

  const siteOf = async (id: string): Promise<SiteDrill | undefined> =>
    (await lab.client.drills.wait(id)).signed?.report.sites[0];
  const drill = async (of: object = plan) => siteOf(await lab.client.drills.start(of));

  /** Waits until the drill has scheduled such activities; false if it has ended. */
  async function untilActivities(id: string, isReached: (names: string[]) => boolean): Promise<boolean> {
    const { workflow } = lab.stage.client;
    return (await until('the drill gets there', async () => {
      const { status, raw } = await workflow.getHandle(id).describe();
      if (status.name !== 'RUNNING') return { isRunning: false };
      if ((raw.pendingChildren ?? []).length === 0) return null;
      const { events } = await workflow.getHandle(childId).fetchHistory();
      return isReached((events ?? []).flatMap((event) =>
        event.activityTaskScheduledEventAttributes?.activityType?.name ?? [])) ? { isRunning: true } : null;
    }, 180_000)).isRunning;
  }
  const untilChecks = (id: string) => untilActivities(id, (names) => names.includes('runHealthCheck'));

  it('passes 10 of 10 drills, leaves nothing, and does not disturb production', async () => {
    const before = await guest.begin({ dirtyBytesPerSecond: 0, workingSetBytes: 1 << 20, order: 'random', pages: 'partial' });
    const points = new Set<string | undefined>();
    for (let round = 1; round <= 10; round += 1) {
      const site = await drill();
      expect(site, JSON.stringify(site)).toMatchObject({ passed: true, leftovers: [] });
      expect(await lab.drillLeftovers()).toEqual([]);
      points.add(site?.vms[0]?.point?.id);
      console.log(`drill ${round}: RPO ${site?.achievedRpoMs} ms, RTO ${site?.achievedRtoMs} ms`);
    }
    expect(points.size, 'replication went on').toBeGreaterThan(5);
    await guest.expectWhole(before);
  }, 900_000);

  it.each(['control', 'host-h2'])('passes although %s is killed at every step', async (name) => {
    const id = await lab.client.drills.start(plan);
    const isOwn = (activity: string): boolean => (name === 'host-h2')
      === ['findPoint', 'restoreVmFiles', 'startVm', 'runHealthCheck', 'verifyPoint', 'stopVm', 'destroyVmFiles'].includes(activity);
    const killedAt: string[] = [];
    let own: string[] = [];
    const isNextStep = (names: string[]): boolean => {
      const count = own.length;
      own = names.filter(isOwn);
      return own.length > count;
    };
    while (await untilActivities(id, isNextStep)) {
      killedAt.push(own.at(-1) ?? '');
      await lab.stage.killAndRestart(name);
    }
    console.log(`${name} was killed at ${killedAt.join(', ')}`);
    const site = await siteOf(id);
    expect(site, JSON.stringify(site)).toMatchObject({ passed: true, leftovers: [] });
    expect(killedAt.length).toBeGreaterThanOrEqual(3);
  }, 900_000);

  it('cleans up when it is cancelled or terminated, and refuses a second drill meanwhile', async () => {
    const stuck = { ...plan, vms: [{ ...db, checks: [{ tcp: 1 }] }] };
    const id = await lab.client.drills.start(stuck);
    await untilChecks(id);
    expect(await lab.drillLeftovers()).not.toEqual([]);
    expect((await drill())?.failure?.code).toBe('drill/open');
    expect(await lab.ok('drill', 'cancel', id)).toContain(': cancelled');
    expect(await lab.drillLeftovers()).toEqual([]);

    const second = await lab.client.drills.start(stuck);
    await untilChecks(second);
    await lab.stage.client.workflow.getHandle(second).terminate();
    await lab.stage.client.workflow.getHandle(childId).result();
    expect((await lab.client.drills.get(second)).state).toBe('terminated');
  });

  it('fails for a failed check and skips later boot groups, also from a schedule', async () => {
    const file = lab.file('failing.json', JSON.stringify({ ...plan, vms: [
      { ...db, timeout: '1s', checks: [{ console: '<b>never</b>' }] }, { name: 'nosuch', order: 2 }] }));
    await lab.ok('schedule', 'create', 'drill', file, '--cron', '@daily', '--paused');
    const firing = await lab.client.schedules.wait(await lab.client.schedules.trigger('drill-shop'));
    expect(firing).toMatchObject({ outcome: 'failed', failure: { code: 'restore/unhealthy' } });
    expect((await siteOf(firing.workflowId))?.vms.map(({ failure }) => failure?.code))
      .toEqual(['restore/unhealthy', 'repository/no-point']);
    expect(await lab.ok('drill', 'list')).toMatch(/drill-shop-\S+ +\S+ +failed/);
  });

  it('boots groups in order, and reports a missed objective', async () => {
    const web = await lab.protectedGuest('web', 41);
    const site = await drill({ ...plan, rto: '1s', vms: [{ ...db, name: 'web', order: 2 }, db] });
    await web.discard();
    expect(site, JSON.stringify(site)).toMatchObject(
      { failure: { code: 'drill/objective' }, vms: [{ passed: true }, { passed: true }] });
    const step = (vm: string, name: string) => site?.timeline.find((one) => one.vm === vm && one.name === name);
    expect(step('web', 'start')?.startedAtMs).toBeGreaterThanOrEqual(step('db', 'health checks')?.endedAtMs ?? Infinity);
  });

  it('fills a copy through a killed runner and a restart, and lets it migrate only afterwards', async () => {
    await lab.client.restores.restore('db', { point: 'latest', as: 'copy', host: 'h2' });
    const runner = lab.stage.process('host-h2');
    await runner.kill();
    const paths = lab.paths('copy', 2);
    const isFilling = (): boolean => existsSync(join(paths.directory, 'restore.json'));
    // The next runner adopts this stream, which would take hours.
    const qmp = await QmpClient.connect({ socketPath: paths.observerSocket });
    await qmp.execute('block-stream', { arguments:
      { 'job-id': 'stream-data', device: 'fill-data', speed: 1 } });
    await lab.stage.restart(runner);
    await expect(lab.client.migrate('copy', { to: 'h1' })).rejects.toMatchObject({ code: 'restore/incomplete' });
    qmp.close();
    await lab.client.vms.stop('copy', { grace: 0 });
    await expect(lab.client.migrate('copy', { to: 'h1' })).rejects.toMatchObject({ code: 'restore/incomplete' });
    expect(isFilling()).toBe(true);

    await lab.client.vms.start('copy');
    await until('filled disks', () => !isFilling() || null, 120_000);
    await until('a booted copy', () => readFileSync(paths.serialLog, 'utf8').includes('tick') || null, 120_000);
    await lab.client.vms.stop('db', { grace: 0 });
    await expect(lab.redis(guest.address, 'PING'), 'the copy is disconnected').rejects.toThrow();
    await lab.client.restores.connect('copy');
    expect(await lab.untilRedis(guest.address, 'GET state')).toBe('good');
    await lab.client.migrate('copy', { to: 'h1' });
    await lab.client.vms.stop('copy', { grace: 0 });
    await lab.client.vms.start('copy');
    expect(await lab.untilRedis(guest.address, 'GET state')).toBe('good');
    await lab.client.vms.delete('copy');
  });

  it('fails clearly with a wrong key', async () => {
    // `novacron repository add` would refuse this key.
    const { ledger } = lab.stage;
    const secrets = encryptSecrets({ key: '0'.repeat(64), credentials: {} }, null);
    await ledger.propose((await ledger.listRepositories()).map((entry) =>
      ({ kind: 'add-repository', repository: { ...entry, name: 'wrong', secrets } })));
    expect((await drill({ ...plan, repository: 'wrong' }))?.failure?.code).toBe('repository/key');
  });

  it('fails for a corrupt object, and never calls its point verified', async () => {
    const [largest] = readdirSync(lab.store, { recursive: true, withFileTypes: true })
      .filter(({ parentPath }) => parentPath.includes('/db/'))
      .filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
      .map((path) => ({ path, bytes: readFileSync(path) })).toSorted((a, b) => b.bytes.length - a.bytes.length);
    if (largest === undefined) throw new Error('the repository is empty');
    const middle = largest.bytes.length >> 1;
    writeFileSync(largest.path, largest.bytes.fill(~largest.bytes.readUInt8(middle) & 255, middle, middle + 1));
    const site = await drill({ ...plan, vms: [{ ...db, timeout: '20s' }] });
    expect(site, JSON.stringify(site)).toMatchObject({
      passed: false, failure: { code: 'repository/damaged' }, vms: [{ verified: false }] });
  });
});
