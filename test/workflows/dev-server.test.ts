/** What only a real server shows: updates, search attributes, pinned versions, reset, restarts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { failoverRequest, hostName, requestId } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { defaultPolicy, migrationSearchAttributes } from '../../contracts/migration.ts';
import type { MigrateVmInput, MigrationPolicy } from '../../contracts/migration.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import {
  commandMigration, migrationOutcome, startMigration, viewMigration,
} from '../../client/temporal/migration.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { makeCurrent } from '../../client/temporal/deployment.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { resumeAcrossLostSession } from './support/resume-race.ts';
import {
  allWorkers, controlWorker, devServerBench, hostWorker, Running,
} from './support/workbench.ts';
import type { Bench } from './support/workbench.ts';

/** What the server had given to a worker that was just stopped comes again after ten seconds. */
const takenMsMax = 60_000;
const folder = mkdtempSync(join(tmpdir(), 'novacron-workflows-'));
const payloadKeysPath = join(folder, 'payload-keys.json');
await createPayloadKeys(payloadKeysPath, Date.now());
const bench: Bench = await devServerBench({ payloadKeysPath });
if (bench.env === null) console.warn(`skipped: tests on a real server need ${bench.missing}`);
const [hostA, hostB, hostC] = [hostName('host-a'), hostName('host-b'), hostName('host-c')];

afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe.skipIf(bench.env === null)('on a development server', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;
  let vm: VmName;
  let vmNumber = 0;

  afterAll(() => env.teardown());
  beforeEach(async () => {
    centre = await FakeDatacentre.open();
    workers = await allWorkers({ env, centre, payloadKeysPath });
    vmNumber += 1;
    vm = await centre.runningVm(`dev-${vmNumber}`, hostA);
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const input = (
    request: string, policy: Partial<MigrationPolicy> = {}, target = hostB,
  ): MigrateVmInput => ({
    version: 1, vm, target, request: requestId(request), policy: { ...defaultPolicy, ...policy },
  });
  const copying = async (request: string, policy: Partial<MigrationPolicy> = {}) => {
    const started = await startMigration(env.client, input(request, policy));
    await expect.poll(() => centre.sessions.size, { timeout: takenMsMax }).toBe(1);
    return started;
  };

  it('takes pause, resume and limits, each in less than a second, and shows them', async () => {
    centre.copyMs = 60_000;
    const { handle, migration } = await copying('r1');
    const session = [...centre.sessions.values()][0]!;
    await commandMigration(env.client, migration, { kind: 'pause' });
    expect(session.paused).toBe(true);
    const status = await commandMigration(
      env.client, migration, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 5_000_000 },
    );
    expect(status.policy.bandwidthBytesPerSecond).toBe(5_000_000);
    expect(session.bandwidth).toBe(5_000_000);
    await expect.poll(
      async () => (await viewMigration(env.client, migration)).status.progress?.bytesPlanned,
      { timeout: 5_000 },
    ).toBe(256 * 2 ** 20);
    const view = await viewMigration(env.client, migration);
    expect(view.status).toMatchObject({ phase: 'copy-memory', source: hostA, target: hostB });
    expect(view.status.percent).toBeGreaterThan(3);
    await commandMigration(env.client, migration, { kind: 'resume' });
    expect(session.paused).toBe(false);
    centre.endCopies();
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('completes although a progress poll times out after the copy has ended', async () => {
    const [polled, timedOut] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    centre.faults.set('copyMemoryAndSwitchOver', () => polled.promise);
    centre.faults.set('peekSession', () => { polled.resolve(); return timedOut.promise; });
    centre.faults.set('verifyTarget', () => timedOut.promise);
    const { handle, migration } = await startMigration(env.client, input('r1'));
    const history = async () => (await env.client.workflow.getHandle(migration).fetchHistory()).events!;
    await expect.poll(async () => (await history()).some((event) => event.activityTaskTimedOutEventAttributes),
      { timeout: takenMsMax, interval: 500 }).toBe(true);
    timedOut.resolve();
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
  });

  // The fresh read is dated ahead, so that a slow workflow task does not age it.
  it.each([[-1_500, false], [60_000, true]])('with a source that read the ledger %i ms ago, asks it again: %s', async (ageMs, asks) => {
    centre.confirmationAgeMs = ageMs;
    const { handle } = await startMigration(env.client, input('r1'));
    expect(await handle.result()).toMatchObject({ kind: 'completed', epochAfter: 2, digest: 'd1'.repeat(16) });
    const { events } = await env.client.workflow.getHandle(handle.workflowId).fetchHistory();
    const steps = events!.map((event) => event.activityTaskScheduledEventAttributes?.activityType?.name);
    expect(steps.includes('verifyMigration')).toBe(asks);
  });

  it('shows how far the check at the target is, from its heartbeats alone', async () => {
    centre.check = { version: 1, pagesDone: 30_000, pagesTotal: 40_000, etaMs: 60_000 };
    const release = Promise.withResolvers<void>();
    centre.faults.set('verifyTarget', () => release.promise);
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await expect.poll(
      async () => (await viewMigration(env.client, migration)).check?.pagesDone,
      { timeout: takenMsMax },
    ).toBe(30_000);
    const { status, check } = await viewMigration(env.client, migration);
    expect(status).toMatchObject({ phase: 'verify', percent: 97.5 });
    expect(check?.etaMs).toBeGreaterThan(50_000);
    release.resolve();
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    expect((await viewMigration(env.client, migration)).check).toBeNull();
  });

  it('keeps a pause from before the copy, and across a lost session', async () => {
    centre.copyMs = 60_000;
    const checked = Promise.withResolvers<void>();
    centre.faults.set('checkTarget', () => checked.promise);
    // The first pause is retried, and must not arrive after the resume.
    centre.faults.set('commandSession', () => {
      centre.faults.delete('commandSession');
      throw new CodedError('migration/not-here', 'the session is starting');
    });
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await commandMigration(env.client, migration, { kind: 'pause' });
    checked.resolve();
    const paused = () => [...centre.sessions.values()].map((session) => session.paused);
    await expect.poll(paused, { timeout: takenMsMax }).toEqual([true]);
    centre.copyMs = 1_000;
    centre.loseSessions();
    await expect.poll(paused, { timeout: takenMsMax }).toEqual([true]);
    await commandMigration(env.client, migration, { kind: 'resume' });
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('starts the session paused, so that a short copy cannot outrun the pause', async () => {
    centre.copyMs = 10;
    const checked = Promise.withResolvers<void>();
    const delivered = Promise.withResolvers<void>();
    centre.faults.set('checkTarget', () => checked.promise);
    centre.faults.set('commandSession', () => delivered.promise);
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await commandMigration(env.client, migration, { kind: 'pause' });
    checked.resolve();
    await expect.poll(() => centre.sessions.size, { timeout: takenMsMax }).toBe(1);
    const [session] = centre.sessions.values();
    expect([session?.paused, centre.switched]).toEqual([true, []]);
    delivered.resolve();
    await commandMigration(env.client, migration, { kind: 'resume' });
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('does not pause again when a session starts during a resume', async () => {
    centre.copyMs = 60_000;
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await resumeAcrossLostSession(env.client, centre, migration);
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    expect(centre.calls.filter((call) => call.endsWith('commandSession'))).toHaveLength(2);
  });

  it('has one query open at a time while no control worker answers', async () => {
    centre.copyMs = 3_000;
    const { handle, migration } = await copying('r1');
    await workers.stop();
    const handles = vi.spyOn(env.client.workflow, 'getHandle');
    const looks = Array.from({ length: 50 }, () => viewMigration(env.client, migration));
    expect(handles).toHaveBeenCalledTimes(1);
    handles.mockRestore();
    await sleep(3_000);
    workers = await allWorkers({ env, centre, payloadKeysPath });
    expect(new Set((await Promise.all(looks)).map(({ status }) => status.vm))).toEqual(new Set([vm]));
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    // Afterwards it is asked anew.
    expect((await viewMigration(env.client, migration)).status.phase).toBe('done');
  });

  it('keeps its history short while a client polls it ten times a second', async () => {
    centre.copyMs = 3_000;
    const { handle, migration } = await copying('r1');
    const views: Promise<unknown>[] = [];
    const timer = setInterval(() => views.push(viewMigration(env.client, migration)), 100);
    const outcome = await handle.result().finally(() => clearInterval(timer));
    await Promise.allSettled(views);
    expect(outcome).toMatchObject({ kind: 'completed' });
    expect((await handle.describe()).historyLength).toBeLessThan(90);
  });

  it('cancels before the point of no return, and refuses after it', async () => {
    centre.copyMs = 60_000;
    const first = await copying('r1');
    await commandMigration(env.client, first.migration, { kind: 'cancel', by: 'test' });
    expect(await first.handle.result()).toMatchObject({ kind: 'cancelled', by: 'test' });
    expect(centre.whereRuns(vm)).toEqual([hostA]);

    centre.copyMs = 20;
    let release = (): void => {};
    const held = new Promise<void>((resolve) => { release = resolve; });
    centre.faults.set('verifyTarget', () => held);
    const second = await startMigration(env.client, input('r2'));
    await expect.poll(() => centre.calls.includes(`${hostB} verifyTarget`), { timeout: takenMsMax })
      .toBe(true);
    await expect(commandMigration(env.client, second.migration, { kind: 'cancel', by: 'test' }))
      .rejects.toMatchObject({ code: 'migration/past-return' });
    release();
    expect(await second.handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('passes on the refusal of a session that is past the return before the workflow knows', async () => {
    centre.copyMs = 20;
    let release = (): void => {};
    const held = new Promise<void>((resolve) => { release = resolve; });
    centre.faults.set('started', () => held);
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await expect.poll(async () => (await centre.entry(vm))?.phase, { timeout: takenMsMax }).toBe('unsettled');
    await expect(commandMigration(env.client, migration, { kind: 'cancel', by: 'test' }))
      .rejects.toMatchObject({ code: 'migration/past-return' });
    release();
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('refuses commands that make no sense, before they reach the history', async () => {
    centre.copyMs = 60_000;
    const { handle, migration } = await copying('r1', { postCopy: 'never' });
    const give = (command: Parameters<typeof commandMigration>[2]) =>
      commandMigration(env.client, migration, command);
    const before = (await handle.fetchHistory()).events?.length ?? 0;
    await expect(give({ kind: 'post-copy-now' })).rejects.toMatchObject({ code: 'input/invalid' });
    await expect(give({ kind: 'set-bandwidth', bandwidthBytesPerSecond: -1 }))
      .rejects.toMatchObject({ code: 'input/invalid' });
    await expect(give({ kind: 'set-downtime-budget', downtimeBudgetMs: 1.5 }))
      .rejects.toMatchObject({ code: 'input/invalid' });
    const after = (await handle.fetchHistory()).events ?? [];
    expect(after.slice(before).filter(({ workflowExecutionUpdateAcceptedEventAttributes: a }) => a))
      .toEqual([]);
    centre.endCopies();
    await handle.result();
    await expect(give({ kind: 'pause' })).rejects.toBeInstanceOf(Error);
  });

  it('can be found by its search attributes, and its payloads are not readable', async () => {
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await handle.result();
    const { vm: vmName, phase, outcome } = migrationSearchAttributes;
    const query = `${vmName} = '${vm}' AND ${phase} = 'done' AND ${outcome} = 'completed'`;
    await expect.poll(async () => {
      const found: string[] = [];
      for await (const { workflowId } of env.client.workflow.list({ query })) found.push(workflowId);
      return found;
    }, { timeout: takenMsMax }).toEqual([migration]);
    const text = JSON.stringify(await handle.fetchHistory());
    expect(text).not.toContain(Buffer.from('downtimeBudgetMs').toString('base64').slice(0, 16));
    expect(text).not.toContain('d1d1d1');
  });

  it('joins the same request and answers it again', async () => {
    centre.copyMs = 300;
    const first = await startMigration(env.client, input('r1'));
    const second = await startMigration(env.client, input('r1'));
    const [one, two] = await Promise.all([first.handle.result(), second.handle.result()]);
    expect(two).toEqual(one);
    const late = await startMigration(env.client, input('r1'));
    expect(await late.handle.result()).toEqual(one);
    expect(centre.calls.filter((call) => call.endsWith('switchover'))).toHaveLength(1);
  });

  it('goes on when control and host workers are replaced in mid-copy', async () => {
    centre.copyMs = 3_000;
    const { handle } = await copying('r1');
    await workers.stop();
    workers = await allWorkers({ env, centre, payloadKeysPath });
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    expect(centre.calls.filter((call) => call.endsWith('switchover'))).toHaveLength(1);
    expect([...centre.sessions.values()]).toEqual([]);
  });

  it('is paused between two hand-overs, until it is resumed, cancelled, or its time is over', async () => {
    centre.faults.set('quiesced', () => { throw new CodedError('migration/torn', 'the link was lost'); });
    const torn = async (request: string, policy: Partial<MigrationPolicy> = {}) => {
      const { handle, migration } = await startMigration(env.client, input(request, policy));
      const status = async () => (await viewMigration(env.client, migration)).status;
      await expect.poll(async () => (await status()).waitingFor?.what, { timeout: takenMsMax, interval: 20 })
        .toBe('the next switchover');
      await commandMigration(env.client, migration, { kind: 'pause' });
      await sleep(1_500);
      expect(await status()).toMatchObject({
        waitingFor: { what: '`resume`' }, torn: { count: 1, why: 'the link was lost' } });
      return { handle, migration };
    };
    const cancelled = await torn('r1');
    await commandMigration(env.client, cancelled.migration, { kind: 'cancel', by: 'ann' });
    expect(await cancelled.handle.result()).toMatchObject({ kind: 'cancelled', by: 'ann' });
    const late = await torn('r2', { deadlineMs: 8_000 });
    expect(await late.handle.result()).toMatchObject({
      kind: 'failed', failure: { code: 'migration/deadline' }, runsOn: hostA });
    const resumed = await torn('r3');
    expect(centre.aside.size).toBe(1);
    centre.faults.clear();
    await commandMigration(env.client, resumed.migration, { kind: 'resume' });
    expect(await resumed.handle.result()).toMatchObject({ kind: 'completed', torn: { count: 1 } });
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });

  it('a reset in mid-copy joins the running session', async () => {
    centre.copyMs = 6_000;
    const { handle, migration } = await copying('r1');
    const { runId } = await handle.describe();
    const events = (await handle.fetchHistory()).events ?? [];
    const point = events.find(({ workflowTaskCompletedEventAttributes: a }) => a)?.eventId;
    await env.client.workflowService.resetWorkflowExecution({
      namespace: env.namespace ?? 'default',
      workflowExecution: { workflowId: migration, runId },
      reason: 'test', workflowTaskFinishEventId: point ?? null, requestId: `reset-${vm}`,
    });
    expect(await migrationOutcome(env.client, migration)).toMatchObject({ kind: 'completed' });
    expect(centre.calls.filter((call) => call.endsWith('switchover'))).toHaveLength(1);
    expect(centre.whereRuns(vm)).toEqual([hostB]);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostB });
  });

  it('a reset of a completed move finds it completed', async () => {
    const { handle, migration } = await startMigration(env.client, input('r1'));
    await handle.result();
    const events = (await handle.fetchHistory()).events ?? [];
    const point = events.find(({ workflowTaskCompletedEventAttributes: a }) => a)?.eventId;
    const { runId } = await handle.describe();
    await env.client.workflowService.resetWorkflowExecution({
      namespace: env.namespace ?? 'default',
      workflowExecution: { workflowId: migration, runId },
      reason: 'test', workflowTaskFinishEventId: point ?? null, requestId: `reset-done-${vm}`,
    });
    expect(await migrationOutcome(env.client, migration)).toMatchObject({
      kind: 'completed', epochBefore: 1, epochAfter: 2, source: hostA,
    });
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });

  it('creates, starts, stops and deletes a VM', async () => {
    const run = (step: 'start' | 'delete', request: string) => runLifecycle(env.client, {
      step, input: { version: 1, vm, request: requestId(request) },
    });
    vm = centre.spec(`${vm}-life`).name as VmName;
    const create = await runLifecycle(env.client, {
      step: 'create',
      input: { version: 1, spec: centre.spec(vm), host: hostC, request: requestId('c1'), start: true },
    });
    expect(create.outcome).toMatchObject({ kind: 'completed', host: hostC, runState: 'running', epoch: 1 });
    const again = await runLifecycle(env.client, {
      step: 'create',
      input: { version: 1, spec: { ...centre.spec(vm), vcpuCount: 2 }, host: hostC, request: requestId('c2'), start: true },
    });
    expect(again.outcome).toMatchObject({ kind: 'failed', failure: { code: 'vm/exists' } });
    expect(centre.whereRuns(vm)).toEqual([hostC]);
    const stop = await runLifecycle(env.client, {
      step: 'stop', input: { version: 1, vm, request: requestId('s1'), graceMs: 100 },
    });
    expect(stop.outcome).toMatchObject({ kind: 'completed', runState: 'stopped' });
    expect((await run('delete', 'd1')).outcome).toMatchObject({ kind: 'completed', runState: 'absent' });
    expect(centre.files.size).toBe(0);
    expect((await run('start', 's2')).outcome).toMatchObject({
      kind: 'failed', failure: { code: 'vm/unknown' },
    });
  });

  it('starts a VM on shared volumes elsewhere, once, and no other VM', async () => {
    const fail = (of: VmName, fenceProof: string | null, to = hostC) => runLifecycle(env.client, {
      step: 'failover',
      input: { version: 1, vm: of, epoch: 1, request: failoverRequest(1), to, fenceProof },
    });
    expect((await fail(vm, 'power is off')).outcome).toMatchObject({
      kind: 'failed', failure: { code: 'preflight/local-disk' },
    });
    Object.assign(centre, { disks: 1, shared: true });
    const lost = await centre.runningVm(`${vm}-lost`, hostA);
    // No lease binds it: only somebody's word that its host is off gives it away.
    expect((await fail(lost, null)).outcome).toMatchObject({
      kind: 'failed', failure: { code: 'ownership/refused' },
    });
    centre.running.get(lost)?.delete(hostA);
    let attempts = 0;
    centre.faults.set('startVm', () => {
      attempts += 1;
      if (attempts === 1) throw new CodedError('vmm/timeout', 'a busy host');
    });
    const expected = { kind: 'completed', host: hostC, epoch: 2, runState: 'running' };
    const both = await Promise.all([fail(lost, 'power is off'), fail(lost, 'power is off')]);
    for (const { outcome } of both) expect(outcome).toMatchObject(expected);
    expect(both[0].outcome).toMatchObject({ parts: { decideMs: expect.any(Number) } });
    // Later, and to another host: what was decided stands, and took none of this run's time.
    const { outcome: later } = await fail(lost, 'power is off', hostB);
    expect(later).toMatchObject(expected);
    expect(later).not.toHaveProperty('parts');
    expect(centre.whereRuns(lost)).toEqual([hostC]);
    expect(await centre.entry(lost)).toMatchObject({ owner: hostC, epoch: 2, lastStarted: 2 });
  });

  it('fills in a short spec on the host that has its image, and keeps the VM when a repeat fails', async () => {
    vm = centre.spec(`${vm}-short`).name as VmName;
    const create = async (request: string, image = '/images/a.vmdk') => (await runLifecycle(env.client, {
      step: 'create',
      input: { version: 1, spec: { name: vm, memory: '1G', image }, request: requestId(request), start: true },
    })).outcome;
    expect(await create('c0')).toMatchObject({ failure: { code: 'vm/image-refused' } });
    centre.images.set(`${hostC}:/images/a.vmdk`, { format: 'vmdk', virtualBytes: 2 ** 30 });
    expect(await create('c1')).toMatchObject({ kind: 'completed', host: hostC, runState: 'running' });
    const { spec } = (await centre.entry(vm))!;
    expect(spec).toMatchObject({ machineType: 'pc-i440fx-7.2', nics: [{ segment: 'lab' }],
      disks: [{ format: 'qcow2', sizeBytes: 2 ** 30 }] });
    expect(await create('c2')).toMatchObject({ kind: 'completed', host: hostC, epoch: 1 });
    expect(await create('c3', '/images/b.vmdk')).toMatchObject({ failure: { code: 'vm/exists' } });
    centre.faults.set('startVm', () => { throw new CodedError('vm/start-failed', 'no firmware'); });
    expect(await create('c4')).toMatchObject({ failure: { code: 'vm/start-failed' } });
    expect((await centre.entry(vm))?.spec).toEqual(spec);
    expect(centre.whereRuns(vm)).toEqual([hostC]);
  });

  it('leaves nothing of a creation that failed', async () => {
    vm = centre.spec(`${vm}-bad`).name as VmName;
    centre.faults.set('startVm', () => { throw new CodedError('vm/start-failed', 'no firmware'); });
    const { outcome } = await runLifecycle(env.client, {
      step: 'create',
      input: { version: 1, spec: centre.spec(vm), host: hostC, request: requestId('c1'), start: true },
    });
    expect(outcome).toMatchObject({
      kind: 'failed', failure: { code: 'vm/start-failed', detail: 'no firmware' }, compensationFailures: [],
    });
    expect(await centre.entry(vm)).toBeNull();
    expect(centre.files.size).toBe(0);
  });

  it('keeps a running move on the version that it began with', async () => {
    await workers.stop();
    workers = new Running();
    for (const host of centre.hosts) {
      workers.add(await hostWorker({ env, centre, payloadKeysPath }, host));
    }
    const version = (buildId: string) => ({ deploymentName: 'novacron-control', buildId });
    workers.add(await controlWorker({ env, centre, payloadKeysPath, buildId: 'one' }));
    expect(await makeCurrent(env.client, version('one'), 'always')).toBe(true);
    centre.copyMs = 4_000;
    const { handle } = await copying('r1');
    workers.add(await controlWorker({ env, centre, payloadKeysPath, buildId: 'two' }));
    expect(await makeCurrent(env.client, version('two'), 'always')).toBe(true);
    expect(await makeCurrent(env.client, version('one'), 'first')).toBe(false);
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    const { raw } = await handle.describe();
    const info = raw.workflowExecutionInfo?.versioningInfo;
    expect(info?.behavior).toBe(1);
    expect(info?.deploymentVersion?.buildId ?? info?.version).toContain('one');
  });
});
