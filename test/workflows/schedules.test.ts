/** Schedules on a real Temporal, without workers. test/long/schedules.test.ts lets them fire. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connect } from '../../client/index.ts';
import type { NovaCron } from '../../client/index.ts';
import { scheduleProblems, schedulesNaming } from '../../client/diagnosis/schedule-problems.ts';
import { hostName, requestId } from '../../contracts/identity.ts';
import { parseEvacuateHostInput, parseMigrateVmInput } from '../../contracts/workflow-input.ts';
import { createSchedules, sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { servedCluster } from './support/served-cluster.ts';
import type { ServedCluster } from './support/served-cluster.ts';
import { devServerBench } from './support/workbench.ts';

const bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: the schedule tests need ${bench.missing}`);
const firing = { runId: requestId('run'), isScheduled: true };

describe.skipIf(bench.env === null)('schedules', () => {
  const env = bench.env!;
  const folder = mkdtempSync(join(tmpdir(), 'novacron-schedules-'));
  let centre: FakeDatacentre;
  let cluster: ServedCluster;
  let novacron: NovaCron;

  beforeAll(async () => {
    centre = await FakeDatacentre.open(['h1', 'h2']);
    await centre.runningVm('db', hostName('h1'));
    cluster = await servedCluster(folder, centre);
    await createSchedules(env.client);
    novacron = await connect({
      config: cluster.operatorConfig({ address: env.address, namespace: 'default', tls: null }) });
  });
  afterAll(async () => {
    await novacron.close();
    await cluster.stopLedger();
    await centre.close();
    await env.teardown();
    rmSync(folder, { recursive: true });
  });

  it('stores the short input, in its time zone, skipping overlaps and late firings', async () => {
    const { input, when, nextAtMs } = await novacron.schedules.create('migrate', 'db',
      { to: 'h2', cron: '30 2 * * SAT', timeZone: 'asia/tokyo' });
    expect(input).toEqual({ vm: 'db', target: 'h2' });
    expect(parseMigrateVmInput(input, firing)).toMatchObject({ sameHost: 'succeed' });
    expect(when).toBe('30 2 * * SAT (Asia/Tokyo)');
    expect(new Date(nextAtMs[0] ?? 0).toUTCString()).toMatch(/^Fri, .* 17:30:00/);
    expect((await env.client.schedule.getHandle('migrate-db').describe()).policies)
      .toMatchObject({ overlap: 'SKIP', catchupWindow: 60_000 });
  });

  it('passes the options of an evacuation on', async () => {
    const { input, ...schedule } = await novacron.schedules.create('evacuate', 'h1',
      { every: '7d', cordon: true, to: 'h2', window: '22:00-06:00', throttle: 30, paused: true });
    expect(schedule).toMatchObject({ summary: 'drain h1', when: 'every 7d', paused: true });
    expect(parseEvacuateHostInput(input, firing)).toMatchObject({ throwOnFailure: true, policy: {
      cordon: true, targets: ['h2'], window: { fromMinute: 1_320 }, move: { throttlePercentMax: 30 },
    } });
  });

  it.each([
    [{}, 'input/invalid', /write either cron/],
    [{ cron: '@daily', every: '1h' }, 'input/invalid', /write either cron/],
    [{ every: '1h', timeZone: 'UTC' }, 'input/invalid', /write either cron/],
    [{ cron: '0 0 2 * * *' }, 'input/invalid', /five fields/],
    [{ cron: '0 25 * * *' }, 'input/invalid', /0 25 .*hour/i],
    [{ cron: '0 0 30 2 *' }, 'input/invalid', /never fire/],
    [{ cron: '@daily', timeZone: 'Berlin' }, 'input/invalid', /IANA/],
    [{ every: 500 }, 'input/invalid', /whole seconds/],
    [{ every: '1h', name: sweepScheduleId }, 'input/invalid', /reserved/],
    [{ every: '1h', to: 'h9' }, 'host/unknown', /h9/],
    [{ cron: '@daily', name: 'migrate-db' }, 'schedule/exists', /migrate-db/],
  ])('refuses %j and leaves nothing', async (options, code, detail) => {
    await expect(novacron.schedules.create('migrate', 'db', { to: 'h2', name: 'bad', ...options }))
      .rejects.toMatchObject({ code, detail: expect.stringMatching(detail) as string });
    await expect(novacron.schedules.get('bad')).rejects.toMatchObject({ code: 'schedule/unknown' });
  });

  it('neither lists nor changes schedules that are not migrations or evacuations', async () => {
    await expect.poll(async () => (await novacron.schedules.list()).map(({ name }) => name),
      { timeout: 20_000 }).toEqual(['evacuate-h1', 'migrate-db']);
    for (const method of ['pause', 'trigger', 'delete'] as const) {
      await expect(novacron.schedules[method](sweepScheduleId)).rejects
        .toMatchObject({ code: 'schedule/unknown' });
    }
  });

  it('triggers one firing at a time, and a deletion leaves it running', async () => {
    expect(await novacron.schedules.pause('migrate-db')).toMatchObject({ paused: true });
    const started = await novacron.schedules.trigger('migrate-db');
    await expect(novacron.schedules.trigger('migrate-db')).rejects
      .toMatchObject({ code: 'schedule/busy', detail: started.workflowId });
    expect(await novacron.schedules.delete('migrate-db'))
      .toMatchObject({ firings: [{ outcome: 'running' }] });
    await env.client.workflow.getHandle(started.workflowId).terminate();
    expect(await novacron.schedules.wait(started)).toMatchObject({ outcome: 'terminated' });
  });

  it.each([
    ['0 2 * * *', 'Europe/Berlin', /skips 02:00 on \d+-03-/], ['30 1 * * SUN', 'America/New_York', /repeats 01:30 on \d+-11-/],
    ['@daily', 'Europe/London', /repeats the hour after 00:00 on \d+-10-/], ['@daily', 'America/New_York', /^$/],
    ['@daily', 'America/Santiago', /skips 00:00/], ['0 4 1,15 * FRI', 'UTC', /match both/],
    ['0 3 * * *', 'Europe/Berlin', /^$/], ['0 2 * * SAT', 'Europe/Berlin', /^$/], ['@hourly', 'Europe/Berlin', /^$/],
    ['0 4 */2 * FRI', 'UTC', /^$/], ['0 1-3 * 2-4 5-7', 'Europe/Berlin', /skips 02:00[^;]*;[^;]*$/],
  ])('says how %s in %s differs from cron', async (cron, timeZone, expected) => {
    const { warnings = [], name } = await novacron.schedules.create('evacuate', 'h2', { cron, timeZone, paused: true });
    await novacron.schedules.delete(name);
    expect(warnings.join()).toMatch(expected);
  });

  it('warns of a backup of an unprotected VM, and reports its failed firing', async () => {
    const { warnings, name } = await novacron.schedules.create('backup', 'db', { every: '300d' });
    expect(warnings).toEqual([expect.stringContaining('db is not protected')]);
    const { entry } = await novacron.vms.get('db');
    const { workflowId } = await novacron.schedules.trigger(name);
    await env.client.workflow.getHandle(workflowId).terminate();
    await expect.poll(() => scheduleProblems(env.client, [entry]), { timeout: 20_000 })
      .toEqual([{ name, action: 'backup', problem: 'its latest firing failed' }]);
  });

  it('reports the schedule of a deleted VM, also when another takes the name', async () => {
    const { entry } = await novacron.vms.get('db');
    expect(await schedulesNaming(env.client, 'db')).toEqual(['backup-db']);
    expect(await schedulesNaming(env.client, 'web')).toEqual([]);
    expect(await scheduleProblems(env.client, [])).toMatchObject([{ problem: 'db is deleted' }]);
    expect(await scheduleProblems(env.client, [{ ...entry, createdAtMs: 1 }]))
      .toMatchObject([{ problem: expect.stringContaining('an earlier db') as string }]);
  });

  it('uses the same client after the ledger has restarted', async () => {
    await cluster.stopLedger();
    await expect(novacron.vms.list()).rejects.toMatchObject({ code: 'ownership/unreachable' });
    await cluster.startLedger();
    expect(await novacron.vms.list()).toMatchObject([{ vm: 'db', host: 'h1' }]);
  });
});
