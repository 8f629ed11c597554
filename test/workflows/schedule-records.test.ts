/** Schedules between a real ledger and real Temporal servers. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from '@temporalio/client';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import type { ClientContext } from '../../client/context.ts';
import { readRecords, type RecordLedger } from '../../client/ledger/records.ts';
import { deleteSchedule, pauseSchedule, scheduleRebalance } from '../../client/operations/schedules.ts';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import { ScheduleRecords } from '../../client/temporal/schedule-records.ts';
import { TemporalSchedules } from '../../client/temporal/schedules.ts';
import { missingSearchAttributes } from '../../client/temporal/search-attributes.ts';
import { CodedError } from '../../contracts/failures.ts';
import { createSchedules, registerNamespace, registerSearchAttributes, sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { ScheduleKeeper } from '../../runners/control/schedule-keeper.ts';
import type { LedgerState } from '../../runners/ownership/state.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import { devServerBench } from './support/workbench.ts';

const bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: the tests of schedule records need ${bench.missing}`);
const patiently = { timeout: 30_000, interval: 200 };

describe.skipIf(bench.env === null)('the records of schedules', () => {
  const env = bench.env!;
  const folder = mkdtempSync(join(tmpdir(), 'novacron-schedule-records-'));
  const keysPath = join(folder, 'keys.json');
  let namespaceCount = 0;
  afterAll(async () => {
    await env.teardown();
    rmSync(folder, { recursive: true });
  });

  async function newTemporal(namespace = `temporal-${namespaceCount += 1}`, { connection } = env): Promise<Client> {
    await createPayloadKeys(keysPath, 1);
    const client = new Client({ connection, namespace, dataConverter: workerDataConverter(keysPath) });
    await registerNamespace(client);
    await expect.poll(() => registerSearchAttributes(client).then(() => missingSearchAttributes(client)), patiently).toEqual([]);
    return client;
  }

  /** An empty ledger, or a copy of another. */
  async function newLedger(copyOf?: LedgerState) {
    const local = await openLocalLedger({ dir: null });
    onTestFinished(() => local.close());
    for (const change of copyOf?.records.store().records ?? []) local.core.state.records.apply(change);
    return { ...local.as({ role: 'control', name: 'control' }), state: local.core.state };
  }

  const warnings: string[] = [];
  const keeperOf = (client: Client, ledger: RecordLedger) => new ScheduleKeeper({ client, ledger,
    log: { info: () => {}, warn: (fields: object, text?: string) => void warnings.push(`${JSON.stringify(fields)} ${text}`) } as never });
  const stored = async (ledger: RecordLedger) =>
    (await readRecords(ledger, { of: 'schedule' })).records.map(({ name }) => name).sort();
  const listed = async (client: Client, names: string[]) => expect.poll(async () =>
    [...(await new ScheduleRecords(client, null as never).listed()).keys()].sort(), patiently).toEqual(names);
  /** As the CLI of 0.2.0 does it: in Temporal only. */
  const create = (client: Client, name: string, paused = false) => new TemporalSchedules(client, null).create({
    name, action: 'backup', input: { vm: 'payroll' }, when: { cron: '30 2 * * SAT', timeZone: 'Asia/Tokyo' }, catchUpMs: 90_000, paused });
  const definitionOf = async (client: Client, name: string) => {
    const { spec, action, policies, memo, state } = await client.schedule.getHandle(name).describe();
    return { spec, action, policies, memo, paused: state.paused };
  };

  it('gives a new Temporal every schedule as users left it, and says so', async () => {
    const second = (await devServerBench()).env!;
    onTestFinished(() => second.teardown());
    const [old, fresh, ledger] = [await newTemporal('default'), await newTemporal('default', second), await newLedger()];
    for (const name of ['deleted', 'edited', 'paused']) await create(old, name);
    await createSchedules(old);
    await old.schedule.create({ scheduleId: 'foreign', spec: {}, action: { type: 'startWorkflow', workflowType: 'bill', taskQueue: 'billing' } });
    await listed(old, ['deleted', 'edited', 'foreign', sweepScheduleId, 'paused']);
    const keeper = keeperOf(old, ledger);
    await keeper.round();
    expect(await stored(ledger)).toEqual(['deleted', 'edited', sweepScheduleId, 'paused']);
    expect(JSON.stringify(ledger.state.store())).not.toMatch(/payroll|cGF5cm9sb|BheXJvbG|wYXlyb2xs/);
    const { index } = ledger.state;
    await keeperOf(old, ledger).round();
    expect(ledger.state.index).toBe(index);

    await old.schedule.getHandle('deleted').delete();
    await old.schedule.getHandle('paused').pause('until Monday');
    await old.schedule.getHandle('edited').update((was) => ({ ...was, action: { ...was.action, args: [{ vm: 'web' }] } }));
    await keeper.round();
    await listed(old, ['edited', 'foreign', sweepScheduleId, 'paused']);

    await Promise.all([keeperOf(fresh, ledger).round(), keeperOf(fresh, ledger).round()]);
    const names = ['edited', sweepScheduleId, 'paused'];
    await listed(fresh, names);
    for (const name of names) expect(await definitionOf(fresh, name)).toEqual(await definitionOf(old, name));
    expect(await new TemporalSchedules(fresh, null).get('edited')).toMatchObject({ input: { vm: 'web' }, when: '30 2 * * SAT (Asia/Tokyo)' });
    expect((await fresh.schedule.getHandle('paused').describe()).state).toMatchObject({ paused: true, note: 'until Monday' });
    expect((await fresh.schedule.getHandle('edited').describe()).state.note).toMatch(/^restored from NovaCron's ledger/);
    expect(warnings.join('\n')).toMatch(/"edited".* restored a schedule/);

    await fresh.schedule.getHandle('edited').delete();
    await listed(fresh, [sweepScheduleId, 'paused']);
    await keeperOf(fresh, ledger).round();
    expect(await stored(ledger)).toEqual([sweepScheduleId, 'paused']);
  }, 120_000);

  it('deletes, revives and resumes nothing on the word of an old ledger', async () => {
    const [temporal, ledger] = [await newTemporal(), await newLedger()];
    for (const name of ['deleted', 'paused']) await create(temporal, name);
    await listed(temporal, ['deleted', 'paused']);
    await keeperOf(temporal, ledger).round();
    const backup = await newLedger(ledger.state);
    await temporal.schedule.getHandle('deleted').delete();
    await temporal.schedule.getHandle('paused').pause();
    await create(temporal, 'later');
    await listed(temporal, ['later', 'paused']);
    await keeperOf(temporal, backup).round();
    expect(await stored(backup)).toEqual(['later', 'paused']);
    expect(await new TemporalSchedules(temporal, null).list()).toMatchObject([{ name: 'later' }, { name: 'paused', paused: true }]);
    await expect(temporal.schedule.getHandle('deleted').describe()).rejects.toThrow(/not found/i);
  }, 120_000);

  it('records a command at once, and lets it work while the ledger is down', async () => {
    const [temporal, ledger] = [await newTemporal(), await newLedger()];
    const contextOf = (open: () => Promise<RecordLedger>) => ({ optionName: String,
      backend: { temporal: async () => temporal, config: async () => ({ temporal: { uiUrl: null } }), ledger: open } }) as unknown as ClientContext;
    const context = contextOf(async () => ledger);
    const { name } = await scheduleRebalance.run(context, { every: '7d' });
    expect(await stored(ledger)).toEqual([name]);
    const down = contextOf(() => Promise.reject(new CodedError('ownership/unreachable', 'down')));
    expect(await pauseSchedule.run(down, { name })).toMatchObject({ paused: true });
    await deleteSchedule.run(context, { name });
    expect(await stored(ledger)).toEqual([]);
  }, 120_000);
});
