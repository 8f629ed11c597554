/** A cancel that arrives just before a workflow would continue as new, or begin a long wait. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { WorkflowHandle } from '@temporalio/client';
import { Worker } from '@temporalio/worker';
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { makeCurrent } from '../../client/temporal/deployment.ts';
import { startEvacuation } from '../../client/temporal/evacuation.ts';
import { startMigration } from '../../client/temporal/migration.ts';
import { cloudTaskQueue } from '../../contracts/cloud/move.ts';
import { defaultEvacuationPolicy, type HostInventory } from '../../contracts/evacuation.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue, hostName, requestId } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { controlDeployment, controlWorkerOptions } from '../../runners/control/composition.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { controlWorker, devServerBench, hostWorker, Running } from './support/workbench.ts';

const suggestAtEvents = 100;
const bench = await devServerBench({ suggestAtEvents });
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);
const [hostA, hostB] = [hostName('host-a'), hostName('host-b')];
const patience = { timeout: 60_000 };

describe.skipIf(bench.env === null)('a late cancel', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;

  afterAll(() => env.teardown());
  beforeEach(async () => {
    centre = await FakeDatacentre.open([hostA, hostB]);
    workers = new Running();
    for (const host of centre.hosts) workers.add(await hostWorker({ env, centre }, host));
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  async function startControl(activities: object = {}): Promise<Worker> {
    const worker = workers.add(await controlWorker({ env, centre, activities }));
    await makeCurrent(env.client, { deploymentName: controlDeployment, buildId: 'b1' }, 'always');
    return worker;
  }
  const expectEnd = (handle: WorkflowHandle, name: string) =>
    expect.poll(async () => (await handle.describe()).status.name, patience).toBe(name);

  async function cancelWithLongHistory(handle: WorkflowHandle): Promise<void> {
    for (let count = 0; count < suggestAtEvents; count += 1) await handle.signal('padding');
    await handle.cancel();
  }

  /** Gives a run its timer, a long history and a cancel in one workflow task. */
  async function cancelWithLastTimer(type: string, input: object, activities: object = {}) {
    const control = await startControl(activities);
    const handle = await env.client.workflow.start(
      type, { workflowId: type, taskQueue: controlTaskQueue, args: [input] });
    const isTimerSet = async () => (await handle.fetchHistory()).events!
      .findLast((event) => event.timerStartedEventAttributes ?? event.timerFiredEventAttributes)
      ?.timerStartedEventAttributes != null;
    await expect.poll(isTimerSet, patience).toBe(true);
    await workers.end(control);
    await expect.poll(isTimerSet, patience).toBe(false);
    await cancelWithLongHistory(handle);
    await startControl(activities);
    return handle;
  }

  it('ends a standby, and deletes its disks', async () => {
    const checkAccount = async () => ({ findings: [], prices: null, obstacle: null });
    const sweepRun = vi.fn(async () => ({}));
    workers.add(await Worker.create(
      { connection: env.nativeConnection, taskQueue: cloudTaskQueue, activities: { checkAccount, sweepRun } }));
    const settings = { plan: 'shop', cloud: 'aws', repository: 'main', vms: [], everyMs: 3_000 };
    await expectEnd(await cancelWithLastTimer('keepStandby', settings), 'COMPLETED');
    expect(sweepRun).toHaveBeenCalledOnce();
  });

  it('ends an incident\'s workflow', async () => {
    const handle = await cancelWithLastTimer('handleIncident', { subject: 'db' }, {
      openIncident: async () => ({ id: 'db.1', version: null, closedAtMs: null, steps: [], timeline: [] }),
      observeSubject: async () => ({ version: '1', condition: { kind: 'busy', detail: 'it boots' } }),
      saveIncident: async () => undefined,
    });
    await expectEnd(handle, 'CANCELLED');
  });

  it('ends the points of a group', async () => {
    // So many members fill a run in one round. Their host has no worker, so the round fails.
    const members = Array.from({ length: 200 }, (_, index) => (
      { vm: `db-${index}`, host: 'absent', desired: 'running', protection: { id: `db-${index}` } }));
    await expectEnd(await cancelWithLastTimer(
      'groupPoints', { group: 'shop' }, { listProtected: async () => members }), 'CANCELLED');
  });

  it('ends a migration whose source does not answer it', async () => {
    const control = await startControl();
    centre.copyMs = 600_000;
    const vm = await centre.runningVm('db', hostA);
    const { handle } = await startMigration(env.client,
      { version: 1, vm, target: hostB, request: requestId('r'), policy: defaultPolicy });
    await expect.poll(() => centre.sessions.size, patience).toBe(1);
    centre.faults.set('commandSession', () => { throw new CodedError('vmm/protocol', 'no reply'); });
    await workers.end(control);
    await cancelWithLongHistory(handle);
    await startControl();
    await expectEnd(handle, 'CANCELLED');
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('ends an evacuation that would wait for its next window', async () => {
    const vm = await centre.runningVm('large', hostA);
    const { surveyHost } = (await controlWorkerOptions({
      ledger: centre.control, site: centre.site, client: env.client, payloadKeysPath: null,
    })).activities as { surveyHost: (input: unknown) => Promise<HostInventory> };
    const [asked, cancelled] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const control = await startControl({
      surveyHost: async (input: unknown) => {
        asked.resolve();
        await cancelled.promise;
        return surveyHost(input);
      },
    });
    const deferred = {
      vm, state: 'waiting', retryAtMs: Date.now() + 86_400_000, memoryBytes: 0, diskBytes: 0,
      target: null, migration: null, attempts: 0, failedCount: 0, startedAtMs: null, endedAtMs: null,
      failure: null, refusals: [],
    } as const;
    const { handle } = await startEvacuation(env.client, {
      version: 1, host: hostA, request: requestId('r'), policy: defaultEvacuationPolicy,
      carried: { startedAtMs: Date.now(), paused: false, rows: [deferred] },
    });
    await asked.promise;
    // Without a worker, the cancel and the survey's result share a workflow task.
    const ended = workers.end(control);
    await sleep(300);
    await handle.cancel();
    cancelled.resolve();
    await ended;
    await startControl();
    await expectEnd(handle, 'CANCELLED');
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });
});
