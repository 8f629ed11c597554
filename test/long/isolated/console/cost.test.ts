/** The page of costs, and the usage of a real guest through a migration and the loss of its runner and the API server. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, it } from 'vitest';
import { monthAt, type CostReport } from '../../../../contracts/chargeback/report.ts';
import { vmName } from '../../../../contracts/identity.ts';
import { stepsOf, vmSubject } from '../../../../contracts/monitoring/usage.ts';
import { mib } from '../../../../contracts/units.ts';
import { hostStateDirectory } from '../../../../lab/compose.ts';
import type { Lab } from '../../../../lab/lab.ts';
import { minuteAt } from '../../../../runners/api/chargeback/minutes.ts';
import { recordSample } from '../../../../runners/api/chargeback/sample.ts';
import { UsageFiles } from '../../../../runners/api/chargeback/usage-files.ts';
import { SeriesStore } from '../../../../runners/host/usage/series-store.ts';
import { avoidMonthEnd } from '../../../chargeback/month-end.ts';
import { entryOf } from '../../../chargeback/stage.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';
import { describePage } from './harness.ts';

await avoidMonthEnd(20);
const [last, month] = [monthAt(Date.now(), -1), monthAt(Date.now())];
const patiently = { timeout: 180_000, interval: 2_000 };

/** Invented VMs from the start of last month until now, as if sampled but for one outage. */
async function prepare(lab: Lab): Promise<void> {
  const files = await UsageFiles.open(join(lab.directories.data, 'api/usage'), pino({ level: 'silent' }));
  const startMs = Date.parse(last);
  const entries = [entryOf('cart', 'shop', 1, [4, 16, 100]), entryOf('books', 'bank', 1, [8, 32, 500]), entryOf('proxy', undefined, 1)]
    .map((entry) => ({ ...entry, createdAtMs: startMs - 1 }));
  await recordSample(files, minuteAt(startMs), entries);
  const holdings = (await files.read(files.days[0]!)).rows.map(([holding]) => holding);
  for (let from = minuteAt(startMs); from < minuteAt(Date.now()); from += 1_440) {
    const all = [0, Math.min(1_440, minuteAt(Date.now()) - from)];
    const inferred = from === minuteAt(startMs) + 9 * 1_440 ? [130, 175] : [];
    await files.add(from / 1_440, { sampled: [0, ...inferred, all[1]!], inferred, rows: holdings.map((one) => [one, all]) });
  }
}

describePage('cost', { raise: () => RestoreStage.raise(2, { prepare }) }, (web) => {
  const printed = async (words: string): Promise<string> => {
    const text = await web.lab.ok(...words.split(' '));
    console.info(`$ novacron ${words}\n${text}`);
    return text;
  };
  const byVm = async (): Promise<CostReport> => (await web.send('GET /v1/reports/chargeback?by=vm')).body;
  const rowsOfDb = async () => (await byVm()).rows.filter(({ vm }) => vm === 'db');
  let createdAtMs = 0;

  it('sets prices and budgets, and shows a month with its gap', async () => {
    const { click, fill, submit, sees, row } = web;
    for (const name of ['shop', 'bank']) await web.send(`PUT /v1/projects/${name}`, { segments: ['lab'] });
    const spec = { ...web.lab.stage.spec({ name: 'db', octet: 11, vcpuCount: 2, memoryMib: 256 }), project: 'shop' };
    await web.lab.ok('vm', 'create', '--spec', web.lab.file('db.json', JSON.stringify(spec)), '--host', 'h1');
    createdAtMs = (await web.lab.stage.entry(vmName('db'))).createdAtMs!;
    await click('link', 'Cost');
    await sees(/has no price/);
    await click('button', 'Set prices…');
    await fill({ 'First day': `${last}-01`, 'Currency': 'EUR', 'vCPU-hour': '0,01', 'GiB-hour of memory': '0.004', 'GiB-month of disk': '0.08' });
    await web.page.keyboard.press('Enter');
    await sees(/with a point/);
    await fill({ 'vCPU-hour': '0.01', 'Also if this changes a month that has ended': true });
    await web.look('cost-prices');
    await submit('Set prices');
    await row(/^bank/).getByRole('button', { name: 'Set budget…' }).click();
    await fill({ 'Amount a month': '0' });
    await submit('Set budget');
    await sees(/exceeded/);
    await printed('budget set bank 150');
    await printed('budget set shop 120');
    await fill({ 'Month (UTC)': last });
    await sees(/^No samples for 45 min/);
    const hours = (Date.parse(month) - Date.parse(last)) / 3_600_000;
    await row(/^bank/).getByText(`EUR ${(hours * 0.208 + 40).toFixed(2)}`).waitFor();
    await web.look('cost-last');
    await printed('price list');
    await printed('report cost --month last --by project');
  });

  it('charges each minute of a guest once, and finds it too large from the week of both hosts', async () => {
    const { stage } = web.lab;
    // By the second sample, the runner has measured the guest too.
    await expect.poll(async () => (await rowsOfDb())[0]?.runningHours ?? 0, patiently).toBeGreaterThan(1.5 / 60);
    const [[before], { gaps }] = [await rowsOfDb(), await byVm()];
    const api = stage.lab.started('api');
    await api.kill();
    const downAt = minuteAt(Date.now());
    expect(await (await stage.move({ vm: vmName('db'), target: 'h2' })).outcome).toMatchObject({ kind: 'completed' });
    // Each host gets a part of an invented week that is too short alone, and that outweighs the guest's boot.
    for (const number of [1, 2]) {
      const runner = stage.process(`host-h${number}`);
      await runner.kill();
      const store = new SeriesStore(join(hostStateDirectory(stage.lab, stage.lab.host(number)), 'history/graphs.sqlite'));
      if (number === 1) {
        const measured = (await store.peaks(Date.now())).find(({ subject }) => subject === vmSubject({ vm: 'db', createdAtMs }));
        expect(measured?.memoryUsedBytes, "the runner's own readings").toBeGreaterThan(16 * mib);
      }
      // The next half hour may begin before the report.
      for (const atMs of stepsOf('week', Date.now() + 1_800_000).slice(-100)) {
        await store.add(new Map([[vmSubject({ vm: 'db', createdAtMs }),
          { cpuPercent: [4 * number, 10_000], memoryUsedBytes: [90 * mib, 10_000] }]]), atMs);
      }
      await store.close();
      await stage.restart(runner);
    }
    await expect.poll(() => minuteAt(Date.now()), patiently).toBeGreaterThan(downAt + 1);
    await stage.restart(api);
    await expect.poll(async () => (await rowsOfDb())[0]!.runningHours, patiently).toBeGreaterThan(before!.runningHours);
    // A minute that is dropped or doubled would move the month's end by 0.00035.
    expect((await rowsOfDb()).map(({ projectedCost }) => Number(projectedCost))).toEqual([expect.closeTo(Number(before!.projectedCost), 5)]);
    expect((await byVm()).gaps.slice(gaps.length)).toMatchObject([{ kind: 'inferred' }]);
    await printed('report cost --month --by project');
    await printed('report cost --by vm --project shop');
    expect(await printed('report oversized')).toMatch(/\nshop +db +2 +8 % +1 /);
    await web.signIn();
    await web.open('cost');
    await web.row(/^db.*2 → 1/).waitFor();
    await web.page.setViewportSize({ width: 1_200, height: 900 });
    await web.illustrate('cost');
  }, 5 * patiently.timeout);

  it('shows a member only its project, and lets it download that as FOCUS', async () => {
    await web.signIn(await web.newToken('operator', 'shop'));
    await web.click('link', 'Cost');
    await web.row(/^cart/).waitFor();
    await web.row(/^db.*2 → 1/).waitFor();
    await web.row(/^shop/).waitFor();
    expect(await web.page.locator('main').textContent()).not.toMatch(/bank|books|proxy|No project|Set budget|Set prices/);
    await web.look('cost-member');
    const [download] = await Promise.all([web.page.waitForEvent('download'), web.click('button', 'Download FOCUS')]);
    expect(download.suggestedFilename()).toBe(`focus-${month}.csv`);
    const csv = readFileSync(await download.path(), 'utf8');
    expect(new Set(csv.match(/project\/\w+/g))).toEqual(new Set(['project/shop']));
    expect(csv).not.toMatch(/proxy/);
  });
});
