/** The record of usage on real PostgreSQL and at full size, and its export in the FinOps Foundation's validator. */
import { randomBytes, randomInt } from 'node:crypto';
import { cpSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { decimalText, scaled } from '../../contracts/chargeback/money.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { focusCsv } from '../../runners/api/chargeback/focus.ts';
import type { UsageRecord } from '../../runners/api/chargeback/usage-record.ts';
import { price, recordStage } from '../chargeback/stage.ts';
import { succeed } from '../support/integration-tools.ts';
import { startPostgres } from '../support/postgres.ts';

const dayMs = 86_400_000;

it('gives three servers one record through outages of each and of the database, and after a restore', async () => {
  const postgres = await startPostgres();
  onTestFinished(() => postgres.close());
  const { databasePath, shutOut, letIn } = await postgres.addUser();
  const { start, add, pass, report, vms, dir } = recordStage('2027-01-10T23:30:05Z');
  const expectWhole = async (servers: UsageRecord[], minutes: object) => {
    // Only one server's write wins in a round, and the others must still read the last one.
    for (let round = 0; round <= servers.length; round += 1) await Promise.all(servers.map((one) => one.catchUp()));
    for (const server of servers) {
      const { rows, gaps } = await report(server, '2027-01');
      expect([Object.fromEntries(rows.map((row) => [row.vm, Math.round(row.runningHours * 60)])), gaps]).toEqual([minutes, []]);
    }
  };
  let [a, b, c] = [await start('a', { databasePath }), await start('b', { databasePath }), await start('c', { databasePath })];
  add('db');
  await pass(20, a, b, c);
  // Only one server sees each of these VMs.
  for (const [name, server] of Object.entries({ 'seen-by-a': a, 'seen-by-b': b })) {
    add(name);
    await pass(15, server);
    vms.delete(name);
  }
  await pass(10, a, b, c);
  await expectWhole([a, b, c], { 'db': 60, 'seen-by-a': 15, 'seen-by-b': 15 });

  await shutOut();
  await pass(10, a, b);
  await a.catchUp();
  expect(a.problem).not.toBeNull();
  await Promise.all([a, b, c].map((one) => one.close()));
  await letIn();
  [a, b, c] = [await start('a', { databasePath }), await start('b', { databasePath }), await start('c', { databasePath })];
  await pass(5, a, b, c);
  const whole = { 'db': 75, 'seen-by-a': 15, 'seen-by-b': 15 };
  await expectWhole([a, b, c], whole);

  writeFileSync(join(dir, 'c/usage/2027-01-10.json.gz'), 'damaged');
  await c.close();
  await expectWhole([await start('c', { databasePath })], whole);

  // A restore brings back one machine's files and makes a new database; the others join empty.
  cpSync(join(dir, 'c'), join(dir, 'restored'), { recursive: true });
  const fresh = { databasePath: (await postgres.addUser()).databasePath };
  await expectWhole([await start('restored', fresh), await start('joined', fresh)], whole);
}, 180_000);

it('exports what focus-validator accepts, with the total of the report', async () => {
  const { start, add, change, report, clock, dir } = recordStage('2027-01-03T07:11:05Z');
  const api = await start('a');
  add('web', 'shop', [3, 7, 33]);
  add('dec-1', 'true', [64, 1_024, 9_999]);
  add('own');
  for (const step of [() => change('own', { desired: 'stopped' }), () => add('web', 'shop'), () => undefined, () => undefined]) {
    await api.sample();
    clock.nowMs += 9.777 * dayMs;
    step();
  }
  const prices = [price, { ...price, from: '2027-01-17', vcpuHour: '0.012345', memoryGibHour: '0', diskGibMonth: '1234.5' }];
  const csv = await focusCsv(await api.statement('2027-01', prices), 'berlin');
  const [head = [], ...rows] = csv.trim().split('\n').map((line) => line.split(','));
  expect(decimalText(rows.reduce((sum, row) => sum + scaled(row[head.indexOf('BilledCost')]!, 12), 0n), 12))
    .toBe((await report(api, '2027-01', prices)).total);
  // The validator passes a wrong product.
  for (const row of rows) {
    const value = (column: string, places: number) => scaled(row[head.indexOf(column)]!, places);
    expect(value('ListUnitPrice', 6) * value('PricingQuantity', 6)).toBe(value('ListCost', 12));
  }

  const tool = join(cacheDirectory, 'stores/focus-validator');
  const criteria = ['ACCOUNT_NAMING', 'PUBLIC_PRICE_LIST', 'USAGE_MEASUREMENT', 'UNIT_PRICING', 'SUB_ACCOUNT',
    'BILLING_BASED_ON_PROVISIONED_RESOURCES', 'RESOURCE_TYPE_ASSIGNMENT'].map((name) => `${name}_SUPPORTED`).join();
  // It finds its list of currencies only from this folder, and exits with 0 whatever it finds.
  const validate = async (text: string) => {
    writeFileSync(join(dir, 'focus.csv'), text);
    const output = await succeed([join(tool, 'bin/focus-validator'), '--data-file', join(dir, 'focus.csv'), '--validate-version', '1.2',
      '--block-download', '--applicability-criteria', criteria], { cwd: join(tool, 'lib/python3.12/site-packages') });
    return { summary: /^Total: .*Fail: \d+/m.exec(output)?.[0], failed: [...output.matchAll(/(\S+): FAIL/g)].map(([, rule]) => rule) };
  };
  const { summary, failed } = await validate(csv);
  console.info(`focus-validator on ${rows.length} rows: ${summary}; failed: ${failed.join(', ')}`);
  // It applies both the rule for charges with an invoice and that for charges without, so no file passes both.
  expect(failed).toEqual(['InvoiceId-C-005-C']);
  expect((await validate(csv.replace(',Usage,', ',Use,'))).failed).toContain('ConsumedQuantity-C-000-C');
}, 180_000);

it('keeps a month of 10,000 VMs small, with 100 replaced and 1,000 stopped or started each day', async () => {
  const { start, add, change, report, clock, vms, dir } = recordStage('2027-12-01T00:00:05Z');
  const create = (): void => {
    add(`app-${randomBytes(4).toString('hex')}`, `team-${randomInt(200)}`, [1 << randomInt(4), 2 << randomInt(4), 10 * randomInt(1, 50)]);
  };
  const startMs = clock.nowMs;
  for (let count = 0; count < 10_000; count += 1) {
    clock.nowMs = startMs - randomInt(700 * dayMs);
    create();
  }
  const api = await start('a');
  for (let day = 0; day <= 31; day += 1) {
    const names = [...vms.keys()];
    for (let count = 0; count < 1_100 && day > 0; count += 1) {
      const [name = ''] = names.splice(randomInt(names.length), 1);
      clock.nowMs = startMs + day * dayMs - randomInt(dayMs);
      if (count < 100 && vms.delete(name)) create();
      else change(name, { desired: vms.get(name)!.desired === 'running' ? 'stopped' : 'running' });
    }
    clock.nowMs = startMs + day * dayMs;
    await api.sample();
  }
  const folder = join(dir, 'a/usage');
  const bytes = readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
  const { rows } = await report(api, '2027-12');
  const csv = await focusCsv(await api.statement('2027-12', [price]), 'big');
  console.info(`${(bytes / 1e6).toFixed(1)} MB stored; ${rows.length} VMs, ${(csv.length / 1e6).toFixed(1)} MB of FOCUS`);
  expect(rows.length).toBeGreaterThan(12_000);
  expect(bytes).toBeLessThan(8e6);
}, 180_000);
