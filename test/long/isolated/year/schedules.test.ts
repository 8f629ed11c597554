/** The packaged Temporal lists a year's firings of NovaCron's schedules, and ICU gives their local times. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import { msToTs, tsToMs } from '@temporalio/common/time';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connectTemporal } from '../../../../client/temporal/connection.ts';
import { TemporalSchedules, type NewSchedule } from '../../../../client/temporal/schedules.ts';
import { dayMs, hourMs } from '../../../../contracts/forecast/history.ts';
import { hasTemporalServer } from '../../../../infra/temporal/programs.ts';
import { installationRoot, scriptPath } from '../../../../lib/installation.ts';
import { pollUntil } from '../../../../lib/poll.ts';
import { describeWith } from '../../../support/lab-needs.ts';

const [port, namespace] = [17_333, 'default'];
/** As far as the warnings look. */
const dayCount = 53 * 7;
const zones = ['Europe/Berlin', 'Europe/London', 'Europe/Helsinki', 'America/New_York', 'America/Santiago',
  'Australia/Sydney'];

describeWith('a year of schedules', hasTemporalServer() ? [] : ["Temporal's server"], () => {
  let folder: string, server: ChildProcess, client: Client, closed: Promise<unknown>;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'novacron-year-'));
    const path = join(folder, 'temporal.json');
    writeFileSync(path, JSON.stringify({ version: 1, databasePath: join(folder, 'temporal.db'),
      namespace, port, uiPort: port + 1_000, codecEndpoint: null, front: null }));
    server = spawn(process.execPath, [scriptPath('infra/temporal/dev-server.ts'), '--config', path],
      { stdio: ['ignore', 'pipe', 'inherit'] });
    closed = once(server, 'close');
    let log = '';
    server.stdout!.on('data', (more) => { log += more; });
    expect(await pollUntil(() => log.includes('"msg":"ready"'), { timeoutMs: 120_000 }), log).toBe(true);
    client = await connectTemporal({ address: `127.0.0.1:${port}`, namespace, tls: null }, null);
  });
  afterAll(async () => {
    await client?.connection.close();
    server.kill();
    await closed;
    rmSync(folder, { recursive: true });
  });

  async function yearOf(when: NewSchedule['when']) {
    const [name, fromMs] = [crypto.randomUUID(), Date.now()];
    const { warnings = [] } = await new TemporalSchedules(client, null)
      .create({ name, action: 'backup', input: { vm: 'db' }, when, catchUpMs: 60_000, paused: false });
    const { startTime } = await client.workflowService.listScheduleMatchingTimes(
      { namespace, scheduleId: name, startTime: msToTs(fromMs), endTime: msToTs(fromMs + dayCount * dayMs) });
    return { warnings, times: startTime.map(tsToMs) };
  }

  /** The days of a daily schedule without exactly one firing, and the days that `create` warns of. */
  async function oddDays(hour: number, timeZone: string) {
    const { times, warnings } = await yearOf({ cron: `0 ${hour} * * *`, timeZone });
    const local = times.map((ms) => new Date(ms).toLocaleString('sv', { timeZone }).split(' '));
    const byDay = Map.groupBy(local, ([day = '']) => day);
    expect.soft(new Set([...byDay.values()].map(([first]) => first![1])))
      .toEqual(new Set([`${String(hour).padStart(2, '0')}:00:00`]));
    const days = Array.from({ length: dayCount - 2 }, (_, index) =>
      new Date(Date.parse(local[0]![0]!) + index * dayMs).toISOString().slice(0, 10));
    return {
      skipped: days.filter((day) => !byDay.has(day)),
      repeated: days.filter((day) => (byDay.get(day)?.length ?? 0) > 1),
      warned: (word: string) => days.filter((day) => warnings.some((one) => one.includes(word) && one.includes(day))),
    };
  }

  it.each(zones)('fires each day at 04:00 in %s', async (zone) => {
    const { skipped, repeated, warned } = await oddDays(4, zone);
    expect([...skipped, ...repeated, ...warned('daylight')]).toEqual([]);
  });

  it.each(zones)('has warned of each night that it skips or repeats in %s', async (zone) => {
    let skippedCount = 0;
    for (const hour of [23, 0, 1, 2, 3]) {
      const { skipped, repeated, warned } = await oddDays(hour, zone);
      expect.soft(skipped, `at ${hour}`).toEqual(warned('skips'));
      expect.soft(warned('repeats'), `at ${hour}`).toEqual(expect.arrayContaining(repeated));
      skippedCount += skipped.length;
    }
    expect(skippedCount).toBeGreaterThan(0);
  });

  it('keeps an interval even', async () => {
    const { times } = await yearOf({ everyMs: 12 * hourMs });
    expect(times).toEqual(Array.from({ length: 2 * dayCount }, (_, index) => times[0]! + index * 12 * hourMs));
  });

  it("loses no firing of the manual's examples", async () => {
    const examples = globSync(join(installationRoot, '{README,docs/**/*}.md'))
      .flatMap((page) => [...readFileSync(page, 'utf8').matchAll(/--cron "([^"]+)" --time-zone ([\w/]+)/g)]);
    expect(examples).not.toEqual([]);
    for (const [line, cron = '', timeZone = ''] of examples) {
      expect((await yearOf({ cron, timeZone })).warnings, line).toEqual([]);
    }
  });
});
