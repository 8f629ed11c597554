/** The services of a cluster with init's defaults live through 420 days; see docs/testing/year.md. */
import { readFileSync, truncateSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { dayMs } from '../../../../contracts/forecast/history.ts';
import { mib } from '../../../../contracts/units.ts';
import { guestDamage, loadRequest, meetGuest } from '../../../../lab/bench/measure.ts';
import { readsLabClock } from '../../../../lab/faults/inject/clocks.ts';
import { SimulatedS3 } from '../../../../lab/stores/simulated-s3.ts';
import { JoinedCluster } from '../../../support/joined-cluster.ts';
import { describeInLab } from '../../../support/lab-needs.ts';
import { lightLoad } from '../../../support/move-stage.ts';
import { AgingCluster, guestAddress, vm } from './aging-cluster.ts';
import { certificatesOf, fileCounts, filesOf, pointAges, upkeepProblems } from './bounds.ts';

/** Longer than the 400 days for which hosts keep their usage. */
const dayCount = 420;
/** It must divide `roundDays`, and stay below the 30 days in which a certificate is renewed. */
const stepDays = Number(process.env['NOVACRON_YEAR_STEP_DAYS'] ?? 7);
const roundDays = 84;
/** An expired point is merged away up to an eighth later, and deleted by the pass after that. */
const pointDaysMax = 30 * 9 / 8 + stepDays;
/** Usage is kept for longer than a year. Each network path gets its one file in real time. */
const stillFilling = /\/(usage|paths)$/;
const patience = { timeout: 90_000, interval: 500 };
const services = [
  ...(['authority', 'ledger', 'temporal', 'control', 'renewal', 'runner', 'api'] as const)
    .map((name) => ({ host: 1, name })),
  ...(['renewal', 'runner'] as const).map((name) => ({ host: 2, name })),
];

describeInLab('a year of a cluster', () => {
  let aging: AgingCluster;
  let guest: Awaited<ReturnType<typeof meetGuest>>;
  /** After each step. */
  const counts: Map<string, number>[] = [];
  const kept = (name: string): string => join(aging.cluster.lab.directories.data, name);
  const pids = () => Promise.all(services.map(({ host, name }) => aging.services(host).pidOf(name)));

  beforeAll(async () => {
    aging = new AgingCluster(await JoinedCluster.raise(2), await SimulatedS3.start(), dayCount);
    await aging.setUp();
    guest = await meetGuest(aging.cluster.lab, guestAddress, 1_000);
    await guest.witness(loadRequest({ ...lightLoad, diskBytesPerSecond: 20_000 }));
    await guest.witness({ op: 'start' });
    await guest.startWriting();
    await aging.fire('backup-db');
    await aging.run('audit', 'export', kept('first-audit'));
  }, 600_000);
  afterAll(async () => {
    await guest?.close();
    aging.store.stop();
    await aging.cluster.lab.lower();
  });

  /** A run of minutes prints too little to fill them. */
  function fillLogs(): void {
    const logs = filesOf(aging, 'h?/{log/renewal.log,host/vms/**/*.log}');
    expect(logs.length).toBeGreaterThanOrEqual(4);
    for (const { path } of logs) truncateSync(path, 33 * mib);
  }

  async function step(): Promise<void> {
    await aging.advance(stepDays);
    const message = `day ${aging.day}`;
    await expect.poll(() => upkeepProblems(aging), { ...patience, message }).toEqual([]);
    await aging.fire('backup-db');
    await aging.fire('maintain-offsite');
    const ages = await pointAges(aging);
    expect.soft(ages[0], message).toBe(0);
    // Retention takes the first two gaps for pauses, which age no point.
    if (aging.day > 3 * stepDays) expect.soft(ages.at(-1), message).toBeLessThanOrEqual(pointDaysMax);
    expect.soft(ages.at(-1), message).toBeGreaterThan(Math.min(aging.day, 30) - stepDays);
  }

  /** An operator's occasional work. The last round leaves the guest on h1. */
  async function round(): Promise<void> {
    const identity = 'operator/contractor';
    const authority = ['--dir', kept('h1/authority')];
    await aging.perform(`POST /v1/vms/${vm}/migrate`, { to: aging.day / roundDays % 2 === 0 ? 'h2' : 'h1' });
    await aging.run('cert', 'issue', identity, ...authority, '--out', kept('issued'));
    expect.soft(await aging.run('cert', 'revoke', identity, ...authority))
      .toMatchObject({ revoked: [expect.any(String)], problem: null });
    const { code, stdout } = await aging.cluster.run(1, 'status');
    expect.soft(code, stdout).toBe(0);
    console.info(`day ${aging.day}: points are ${(await pointAges(aging)).join(', ')} days old`);
  }

  it('renews, backs up, prunes and migrates without a restart of a service or the guest', async () => {
    const [firstPids, before] = [await pids(), await guest.witness({ op: 'status' })];
    expect(firstPids.filter((pid) => !readsLabClock(pid!))).toEqual([]);
    expect(certificatesOf(aging).filter(({ endMs }) => endMs < aging.nowMs + 91 * dayMs).length)
      .toBeGreaterThanOrEqual(9);
    const { secret } = await aging.call('POST /v1/tokens', { name: 'usual', role: 'viewer' });
    while (aging.day < dayCount) {
      if (aging.day % roundDays === 0) fillLogs();
      await step();
      expect(await aging.call('GET /v1/session', undefined, secret))
        .toMatchObject(aging.day < 90 ? { name: 'token:usual' } : { status: 401 });
      if (aging.day % roundDays === 0) await round();
      counts.push(fileCounts(aging));
    }
    expect(await pids()).toEqual(firstPids);
    await guest.stopWriting();
    await guest.witness({ op: 'stop' });
    await guest.witness({ op: 'set', diskRateBytesPerSecond: 0 });
    const after = await guest.witness({ op: 'verify' });
    expect(guestDamage({ before, after, readBack: await guest.readBack() })).toBeNull();
  }, 3 * 3_600_000);

  it('has stopped collecting files', () => {
    const series = [...counts.at(-1)!.keys()]
      .map((folder) => ({ folder, values: counts.map((one) => one.get(folder) ?? 0) }))
      .filter(({ values }) => new Set(values).size > 1);
    console.info(series.map(({ folder, values }) => `${folder}: ${values.join(' ')}`).join('\n'));
    const perRound = roundDays / stepDays;
    const growing = series.filter(({ folder, values }) => !stillFilling.test(folder)
      && Math.min(...values.slice(-perRound)) > Math.max(...values.slice(0, 3 * perRound)));
    expect.soft(growing).toEqual([]);
    const usage = filesOf(aging, 'h?/host/history/usage/*.json').map(({ name }) => Date.parse(basename(name, '.json')));
    const usageDays = Math.floor((aging.nowMs - Math.min(...usage)) / dayMs);
    expect.soft(usageDays).toBeGreaterThan(365);
    expect.soft(usageDays).toBeLessThanOrEqual(401);
    for (const path of ['h1/authority/revoked.json', 'h2/etc/tls/revoked.json']) {
      const list = readFileSync(kept(path), 'utf8');
      expect(JSON.parse(list).serials, `${path}: ${list}`).toHaveLength(Math.ceil((90 + 30) / roundDays));
    }
  });

  it('starts again from its files, boots a point, and continues the audit log of its first day', async () => {
    for (const host of [1, 2]) await aging.cluster.json(host, 'services', 'restart', '--dir', aging.cluster.dir(host));
    await aging.run('drill', 'run', vm, '--console', 'witness ready', '--out', kept('drill'));
    await aging.run('repository', 'check', 'offsite', '--verify');
    await aging.run('audit', 'verify', '--since', kept('first-audit'));
    await aging.run('status');
  });

  it('fails the same checks without the renewal service of h2 and without maintenance', async () => {
    await aging.services(2).stop(['renewal']);
    fillLogs();
    for (let count = 0; count < 4; count += 1) {
      await aging.advance(25);
      await expect.poll(async () => (await upkeepProblems(aging)).filter((one) => one.startsWith('h1')), patience)
        .toEqual([]);
      await aging.fire('backup-db');
    }
    expect(await upkeepProblems(aging)).toEqual(['h2/etc/tls/host-h2.pem is not renewed',
      'h2/log/renewal.log is not rotated', 'h2 has no cluster backup of today']);
    expect((await pointAges(aging)).at(-1)).toBeGreaterThan(pointDaysMax);
    const { code, stdout } = await aging.cluster.run(1, 'status');
    expect([6, 7], stdout).toContain(code);
  });

  it("verifies the drill's report, whose certificate has expired by now", async () => {
    expect(aging.day).toBeGreaterThan(dayCount + 90);
    await aging.run('drill', 'verify', filesOf(aging, 'drill/*.json')[0]!.path);
  });
});
