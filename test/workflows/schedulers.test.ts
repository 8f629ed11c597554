/**
 * Workflows as schedulers and Temporal's own tools use them: short inputs, any workflow id, the
 * status of unsuccessful runs, the sweep, and migrations that outlive one history.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from '@temporalio/client';
import type { WorkflowHandle } from '@temporalio/client';
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { commandMigration, startMigration } from '../../client/temporal/migration.ts';
import { commandEvacuation } from '../../client/temporal/evacuation.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { canonicalIdOf, outcomeOf } from '../../client/temporal/runs.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hostName, requestId } from '../../contracts/identity.ts';
import type { MigrationId, VmName } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { MigrationStatus } from '../../contracts/migration.ts';
import { createSchedules, sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Running } from './support/workbench.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-schedulers-'));
const payloadKeysPath = join(folder, 'payload-keys.json');
await createPayloadKeys(payloadKeysPath, Date.now());
const suggestAtEvents = 200;
const bench = await devServerBench({ payloadKeysPath, suggestAtEvents });
if (bench.env === null) console.warn(`skipped: tests on a real server need ${bench.missing}`);
const [hostA, hostB, hostC] = [hostName('host-a'), hostName('host-b'), hostName('host-c')];
const patient = { timeout: 60_000 };

afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe.skipIf(bench.env === null)('with a scheduler', () => {
  const env = bench.env!;
  const { client } = env;
  /** Like the stock `temporal` CLI: it has no payload key. */
  const keyless = new Client({ connection: env.connection });
  let centre: FakeDatacentre;
  let workers: Running;
  let vm: VmName;
  let vmNumber = 0;

  afterAll(() => env.teardown());
  beforeEach(async () => {
    centre = await FakeDatacentre.open();
    workers = await allWorkers({ env, centre, payloadKeysPath });
    vmNumber += 1;
    vm = await centre.runningVm(`db-${vmNumber}`, hostA);
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const start = async (type: string, input: unknown, workflowId = `any ${vm}:id`) => {
    await keyless.workflow.start(type, { workflowId, taskQueue: 'control', args: [input] });
    return client.workflow.getHandle(workflowId);
  };
  const run = async (type: string, input: unknown, workflowId?: string): Promise<unknown> =>
    outcomeOf(client, (await start(type, input, workflowId)).workflowId);
  /** The status in Temporal, and for a failed run the code that a reader without the key sees. */
  const closedAs = async (workflowId = `any ${vm}:id`): Promise<string> => {
    const handle = keyless.workflow.getHandle(workflowId);
    const last = (await handle.fetchHistory()).events?.at(-1);
    const type = last?.workflowExecutionFailedEventAttributes?.failure?.applicationFailureInfo?.type;
    return `${(await handle.describe()).status.name} ${type ?? ''}`.trim();
  };
  const childOf = async ({ workflowId }: Pick<WorkflowHandle, 'workflowId'>) =>
    await canonicalIdOf(client, { type: 'migrateVm', workflowId }) as MigrationId;
  const copying = () => expect.poll(() => centre.sessions.size, patient).toBe(1);
  const complete = (request: string, target = hostB) =>
    ({ version: 1, vm, target, request: requestId(request), policy: defaultPolicy }) as const;

  it('migrates with a short input, again under the same id, and succeeds if already there', async () => {
    expect(await run('migrateVm', { vm, target: hostB })).toMatchObject({ kind: 'completed', source: hostA });
    expect(await run('migrateVm', { vm, target: hostC })).toMatchObject({ kind: 'completed', source: hostB });
    expect(await run('migrateVm', { vm, target: hostC })).toMatchObject({ kind: 'completed', wasOnTarget: true });
    expect(await closedAs()).toBe('COMPLETED');
    expect(centre.switched).toEqual([vm, vm]);
    const { handle } = await startMigration(client, complete('r1', hostC));
    expect(await handle.result()).toMatchObject({ failure: { code: 'migration/same-host' } });
  });

  it('returns the recorded outcome of a named request, under any id', async () => {
    const input = { version: 1, vm, target: hostB, request: 't3', policy: {} };
    const [first, joined] = await Promise.all([run('migrateVm', input), run('migrateVm', input, `${vm}-2`)]);
    expect(first).toMatchObject({ kind: 'completed', migration: `migrate/${vm}/t3` });
    expect([joined, await run('migrateVm', input)]).toEqual([first, first]);
    await expect(run('migrateVm', { ...input, target: hostC })).rejects.toMatchObject({ code: 'input/invalid' });
    expect(centre.switched).toEqual([vm]);
  });

  it('fails at once on invalid input and names the field', async () => {
    await expect(run('migrateVm', { target: hostB })).rejects.toThrow(/input\/invalid.*vm: missing/);
    expect(await closedAs()).toBe('FAILED input/invalid');
    await expect(run('stopVm', undefined)).rejects.toMatchObject({ code: 'input/invalid' });
  });

  it('shows a failed run as Failed with its code, unless the input is complete', async () => {
    centre.faults.set('checkTarget', () => { throw new CodedError('preflight/memory', 'full'); });
    const failed = { kind: 'failed', failure: { code: 'preflight/memory' }, runsOn: hostA };
    expect(await run('migrateVm', { vm, target: hostB })).toMatchObject(failed);
    expect(await closedAs()).toBe('FAILED preflight/memory');
    for (const workflowId of [`migrate/${vm}/old`, `${vm}-foreign`]) {
      expect(await (await start('migrateVm', complete('old'), workflowId)).result()).toMatchObject(failed);
      expect(await closedAs(workflowId)).toBe('COMPLETED');
    }
    const { handle, migration } = await startMigration(client, complete('r1'));
    const outcome = await handle.result();
    expect(await closedAs(migration)).toBe('FAILED preflight/memory');
    centre.faults.clear();
    expect(await (await startMigration(client, complete('r1'))).handle.result()).toEqual(outcome);
    expect(centre.switched).toEqual([]);
  });

  it('runs the other workflows with short inputs', async () => {
    expect(await run('planMove', { vm, target: hostB })).toMatchObject({ kind: 'planned' });
    expect(await run('evacuateHost', { host: hostA })).toMatchObject({ kind: 'completed', movedCount: 1 });
    expect(await run('stopVm', { vm })).toMatchObject({ runState: 'stopped' });
    expect(await run('deleteVm', { vm })).toMatchObject({ runState: 'absent' });
    expect(await run('startVm', { vm })).toMatchObject({ kind: 'failed' });
    expect(await closedAs()).toBe('FAILED vm/unknown');
    await run('failoverHost', { host: 'nowhere' });
    expect(await closedAs()).toBe('FAILED host/unknown');
    const request = { step: 'start', input: { version: 1, vm, request: requestId('s1') } } as const;
    const first = await runLifecycle(client, request);
    expect(await closedAs(first.workflowId)).toBe('FAILED vm/unknown');
    expect(await run('createVm', { spec: centre.spec(vm), host: hostA })).toMatchObject({ runState: 'running' });
    expect(await runLifecycle(client, request)).toEqual(first);
    centre.faults.set('inspectVm', () => { throw new CodedError('preflight/layout', 'vfio'); });
    expect(await run('evacuateHost', { host: hostA })).toMatchObject({ kind: 'partial' });
    expect(await closedAs()).toBe('FAILED preflight/layout');
  });

  it('relays status, commands and cancellation, and is no orphan', async () => {
    centre.copyMs = 60_000;
    const handle = await start('migrateVm', { vm, target: hostB });
    await copying();
    expect(await client.workflow.execute('sweepMigrations', { workflowId: 'once', taskQueue: 'control' })).toEqual([]);
    await expect.poll(() => handle.query<MigrationStatus>('status'), patient)
      .toMatchObject({ phase: 'copy-memory', source: hostA });
    const { currentDetails } = await handle.query<{ currentDetails: string }>('__temporal_workflow_metadata');
    expect(currentDetails).toMatch(/phase \*\*copy-memory\*\*, [\d.]+ %/);
    await handle.executeUpdate('set-deadline', { args: [{ deadlineMs: 86_400_000 }] });
    await expect(handle.executeUpdate('post-copy-now')).rejects.toMatchObject({ cause: { type: 'input/invalid' } });
    // The new deadline has made the child continue as new; the cancellation must still reach it.
    await expect.poll(() => [...centre.sessions.values()][0], patient)
      .toMatchObject({ attempts: 2, deadlineMs: 86_400_000 });
    await handle.cancel();
    expect(await outcomeOf(client, handle.workflowId)).toMatchObject({ kind: 'cancelled' });
    expect([await closedAs(), await closedAs(await childOf(handle))]).toEqual(['CANCELLED', 'CANCELLED']);
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('shows runs that a command cancels as Canceled, and does not start them again', async () => {
    centre.copyMs = 60_000;
    const { handle, migration } = await startMigration(client, complete('r1'));
    await copying();
    await commandMigration(client, migration, { kind: 'cancel', by: 'ann' });
    expect(await handle.result()).toMatchObject({ kind: 'cancelled', by: 'ann' });
    expect(await closedAs(migration)).toBe('CANCELLED');
    expect(await (await startMigration(client, complete('r1'))).handle.result()).toMatchObject({ by: 'ann' });
    const evacuation = await start('evacuateHost', { host: hostA });
    await copying();
    expect(await run('evacuateHost', { host: hostA }, 'second')).toMatchObject({ failure: { code: 'evacuation/open' } });
    await commandEvacuation(client, hostA, { kind: 'cancel', by: 'bob' });
    expect(await outcomeOf(client, evacuation.workflowId)).toMatchObject({ kind: 'cancelled', by: 'bob' });
    expect([await closedAs(), await closedAs(`evacuate/${hostA}`)]).toEqual(['CANCELLED', 'CANCELLED']);
  });

  it('makes each firing of a Schedule a new request, even if the input names one', async () => {
    const schedule = await client.schedule.create({
      scheduleId: vm, spec: {},
      action: { type: 'startWorkflow', workflowType: 'migrateVm', taskQueue: 'control', args: [complete('nightly')] },
    });
    for (const firing of [1, 2]) {
      await schedule.trigger('ALLOW_ALL');
      await expect.poll(async () => (await schedule.describe()).info.recentActions.length, patient).toBe(firing);
      const { workflowId } = (await schedule.describe()).info.recentActions.at(-1)!.action.workflow;
      expect(await outcomeOf(client, workflowId)).toMatchObject({ kind: 'completed', source: hostA });
      await run('migrateVm', { vm, target: hostA });
    }
    expect(centre.switched).toHaveLength(4);
  });

  it('continues as new when Temporal suggests it, in the same session', async () => {
    centre.copyMs = 1_000;
    const { handle, migration } = await startMigration(client, complete('r1'));
    await commandMigration(client, migration, { kind: 'pause' });
    await copying();
    const [session] = centre.sessions.values();
    for (let rate = 1; rate <= 40; rate += 1) {
      await commandMigration(client, migration, { kind: 'set-bandwidth', bandwidthBytesPerSecond: rate });
      expect(session?.bandwidth).toBe(rate);
    }
    await commandMigration(client, migration, { kind: 'resume' });
    expect(await handle.result()).toMatchObject({ kind: 'completed', figures: { rounds: 3 } });
    expect(session?.attempts).toBeGreaterThan(1);
    expect(centre.calls.filter((call) => /prepareTarget|inspectVm/.test(call))).toHaveLength(2);
    expect((await handle.describe()).historyLength).toBeLessThan(suggestAtEvents + 100);
  });

  it('ends orphans from one long sweep, whose Schedule skips its firings', async () => {
    centre.copyMs = 60_000;
    const { handle } = await startMigration(client, complete('r1'));
    await copying();
    await handle.terminate('test');
    await createSchedules(client);
    const schedule = client.schedule.getHandle(sweepScheduleId);
    await schedule.trigger('SKIP');
    await expect.poll(async () => (await centre.entry(vm))?.phase, patient).toBe('owned');
    await schedule.trigger('SKIP');
    await expect.poll(async () => (await schedule.describe()).info, patient)
      .toMatchObject({ numActionsTaken: 1, runningActions: [{}] });
    await expect.poll(async () => (await schedule.describe()).info.numActionsSkippedOverlap, patient)
      .toBeGreaterThan(0);
    await expect.poll(() => centre.prepared.size, patient).toBe(0);
  });
});
