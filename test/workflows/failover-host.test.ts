/** `failoverHost` on a development server, with a real ledger and hosts that keep books. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import type {
  HostFailoverOutcome, HostFailoverPolicy, HostFailoverRow,
} from '../../contracts/host-failover.ts';
import { failoverRequest, hostFailoverId, hostName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { failoverStatus, outcomeOfFailover, startFailover } from '../../client/temporal/host-failover.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Bench, Running } from './support/workbench.ts';

const bench: Bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);

describe.skipIf(bench.env === null)('failoverHost', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;
  let round = 0;
  let [hostA, hostB, hostC] = [hostName('a'), hostName('b'), hostName('c')];
  /** VMs in the order in which hosts were asked to start them. */
  let begun: VmName[];

  afterAll(() => env.teardown());
  beforeEach(async () => {
    round += 1;
    [hostA, hostB, hostC] = [hostName(`a${round}`), hostName(`b${round}`), hostName(`c${round}`)];
    centre = await FakeDatacentre.open([hostA, hostB, hostC]);
    Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
    begun = [];
    centre.faults.set('startVm', ({ vm }) => { begun.push(vm); });
    workers = await allWorkers({ env, centre });
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const onA = (name: string): Promise<VmName> => centre.runningVm(`${name}-${round}`, hostA);
  const start = (policy: Partial<HostFailoverPolicy> = {}, host = hostA) =>
    startFailover(env.client, {
      version: 1, host, policy: { ...defaultHostFailoverPolicy, ...policy } });
  const failover = async (
    policy: Partial<HostFailoverPolicy> = {}, host = hostA,
  ): Promise<HostFailoverOutcome> => {
    await start(policy, host);
    return outcomeOfFailover(env.client, { host });
  };
  const rowOf = ({ rows }: HostFailoverOutcome, vm: VmName): HostFailoverRow | undefined =>
    rows.find((row) => row.vm === vm);

  it('starts what is on shared volumes elsewhere, and names what needs its host', async () => {
    const all = [await onA('x'), await onA('y'), await onA('z')];
    centre.shared = false;
    const local = await onA('local');
    await centre.lose(hostA);
    const outcome = await failover();
    expect(outcome).toMatchObject({ kind: 'partial', failure: null });
    for (const vm of all) {
      const { state, target, startedAtMs, endedAtMs, parts } = rowOf(outcome, vm)!;
      expect(state).toBe('running');
      expect(centre.whereRuns(vm)).toEqual([target]);
      expect(endedAtMs).toBeGreaterThanOrEqual(startedAtMs!);
      const { detectMs, decideMs, startMs, totalMs } = parts!;
      expect(totalMs).toBe(detectMs + decideMs + startMs);
      expect(detectMs).toBeGreaterThan(29_000);
      expect(decideMs + startMs).toBeLessThanOrEqual(endedAtMs! - startedAtMs!);
      expect(await centre.entry(vm)).toMatchObject({ owner: target, epoch: 2, lastStarted: 2 });
    }
    expect(new Set(all.map((vm) => centre.whereRuns(vm)[0]))).toEqual(new Set([hostB, hostC]));
    expect(rowOf(outcome, local)).toMatchObject({
      state: 'needs-host', failure: { code: 'preflight/local-disk' } });
    expect(await centre.entry(local)).toMatchObject({ owner: hostA, epoch: 1 });
    // Again: only what is left.
    expect((await failover()).rows.map(({ vm }) => vm)).toEqual([local]);
  });

  it('is one when it is started twice, and goes on after a terminated one', async () => {
    const [first, second] = [await onA('x'), await onA('y')];
    const mayStart = Promise.withResolvers<void>();
    centre.faults.set('startVm', ({ vm }) => {
      begun.push(vm);
      return mayStart.promise;
    });
    await centre.lose(hostA);
    expect(await start({ concurrency: 1 })).toEqual({ joined: false });
    expect(await start()).toEqual({ joined: true });
    await expect.poll(() => begun, { timeout: 20_000 }).toEqual([first]);
    await env.client.workflow.getHandle(hostFailoverId(hostA)).terminate('the test');
    // The ledger has given the first away and its own run goes on: it is joined.
    const again = failover();
    await expect.poll(() => begun, { timeout: 20_000 }).toEqual([first, second]);
    mayStart.resolve();
    const outcome = await again;
    expect(outcome).toMatchObject({ kind: 'completed', rows: [{ vm: first }, { vm: second }] });
    expect(begun).toEqual([first, second]);
    for (const vm of [first, second]) expect(centre.whereRuns(vm)).toHaveLength(1);
  });

  it('joins a failover of one VM that control has asked for, and tells its parts', async () => {
    const vm = await onA('x');
    const mayStart = Promise.withResolvers<void>();
    centre.faults.set('startVm', () => mayStart.promise);
    // The lease has some three seconds left.
    await centre.lose(hostA, 10_000);
    const theirs = runLifecycle(env.client, { step: 'failover', input: {
      version: 1, vm, epoch: 1, request: failoverRequest(1), to: hostC, fenceProof: null } });
    await expect.poll(async () => (await centre.entry(vm))?.owner, { timeout: 20_000 }).toBe(hostC);
    const ours = failover({ targets: [hostB] });
    await expect.poll(async () => (await failoverStatus(env.client, { host: hostA })).rows,
      { timeout: 20_000 }).toMatchObject([{ vm, state: 'starting' }]);
    mayStart.resolve();
    const { outcome } = await theirs;
    const parts = outcome.kind === 'completed' ? outcome.parts : undefined;
    expect(await ours).toMatchObject({ kind: 'completed', rows: [{ vm, target: hostC, parts }] });
    expect(parts?.detectMs).toBeGreaterThan(9_500);
    expect(parts?.detectMs).toBeLessThan(13_000);
    expect(parts?.decideMs).toBeGreaterThan(1_000);
  });

  it('keeps the order, and leaves out what needs a VM that does not start', async () => {
    const [app, db, mail, web] = [
      await onA('app'), await onA('db'), await onA('mail'), await onA('web')];
    const after = [{ vm: app, needs: db }, { vm: web, needs: mail }];
    centre.faults.set('startVm', ({ vm }) => {
      begun.push(vm);
      if (vm === mail) throw new CodedError('vm/start-failed', 'no firmware');
    });
    await centre.lose(hostA);
    const outcome = await failover({ concurrency: 1, first: [web], after });
    expect(begun).toEqual([mail, db, app]);
    expect(outcome.kind).toBe('partial');
    expect(rowOf(outcome, mail)).toMatchObject({
      state: 'failed', failure: { code: 'vm/start-failed', detail: 'no firmware' } });
    expect(rowOf(outcome, web)).toMatchObject({ state: 'failed', failure: {
      code: 'vm/not-running', detail: `${mail}, which ${web} starts after` } });
    const circle = [{ vm: web, needs: mail }, { vm: mail, needs: web }];
    expect(await failover({ after: circle })).toMatchObject({ kind: 'failed', rows: [],
      failure: { code: 'input/invalid' } });
    // What the ledger has given away and no host has started is still this host's matter.
    centre.faults.delete('startVm');
    expect(await failover({ after })).toMatchObject({
      kind: 'completed', rows: [{ vm: mail }, { vm: web }] });
  });

  it('starts what there is room for, the named first', async () => {
    centre.memoryBytes = 5 * 2 ** 30;
    const [x, y, z] = [await onA('x'), await onA('y'), await onA('z')];
    await centre.lose(hostA);
    const outcome = await failover({ first: [z] });
    expect(outcome.rows.map(({ vm, state }) => [vm, state])).toEqual([
      [z, 'running'], [x, 'running'], [y, 'no-room']]);
    expect(rowOf(outcome, y)?.failure?.detail).toMatch(/preflight\/memory/);
    expect(await centre.entry(y)).toMatchObject({ owner: hostA, epoch: 1 });
  });

  it('refuses a host that is heard from, and one that nobody knows', async () => {
    const vm = await onA('x');
    expect(await failover({ fenceProof: 'a mistake' })).toMatchObject({
      kind: 'failed', rows: [], failure: { code: 'host/alive' } });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(await failover({}, hostName(`no-${round}`))).toMatchObject({
      kind: 'failed', failure: { code: 'host/unknown' } });
  });

  it('waits for the silence of a host that has just died; no lease: only with a fence', async () => {
    centre.failover = 'none';
    const vm = await onA('x');
    await centre.lose(hostA, 0);
    expect(await failover()).toMatchObject({ kind: 'partial', rows: [{ vm, state: 'failed',
      failure: { code: 'ownership/refused' } }] });
    expect(await failover({ fenceProof: 'power is off' })).toMatchObject({ kind: 'completed' });
    expect(centre.whereRuns(vm)).toHaveLength(1);
  });

  it('believes a fence only while the host is silent', async () => {
    centre.failover = 'none';
    const [first, second] = [await onA('x'), await onA('y')];
    const mayStart = Promise.withResolvers<void>();
    centre.faults.set('startVm', () => mayStart.promise);
    await centre.lose(hostA);
    await start({ concurrency: 1, fenceProof: 'its port is shut' });
    await expect.poll(async () => (await centre.entry(first))?.epoch, { timeout: 20_000 }).toBe(2);
    // Somebody opens the port: what the host has still runs there, and no lease ends that.
    await centre.findAgain(hostA);
    mayStart.resolve();
    expect(await outcomeOfFailover(env.client, { host: hostA })).toMatchObject({ kind: 'partial', rows: [
      { vm: first, state: 'running' },
      { vm: second, state: 'failed', failure: { code: 'host/alive' } }] });
    expect(await centre.entry(second)).toMatchObject({ owner: hostA, epoch: 1 });
  });

  it('survives a control worker that is replaced midway', async () => {
    const all = [await onA('x'), await onA('y'), await onA('z')];
    centre.faults.set('startVm', async ({ vm }) => {
      begun.push(vm);
      await sleep(300);
    });
    await centre.lose(hostA);
    await start({ concurrency: 1 });
    await expect.poll(() => begun.length, { timeout: 20_000 }).toBe(1);
    await workers.stop();
    workers = await allWorkers({ env, centre });
    expect(await outcomeOfFailover(env.client, { host: hostA })).toMatchObject({ kind: 'completed' });
    for (const vm of all) {
      expect(centre.whereRuns(vm)).toHaveLength(1);
      expect(await centre.entry(vm)).toMatchObject({ epoch: 2, lastStarted: 2 });
    }
  });

  it('begins nothing more after a cancel, and what has begun ends', async () => {
    const [first, second] = [await onA('x'), await onA('y')];
    const mayStart = Promise.withResolvers<void>();
    centre.faults.set('startVm', () => mayStart.promise);
    await centre.lose(hostA);
    await start({ concurrency: 1 });
    await expect.poll(async () => (await centre.entry(first))?.epoch, { timeout: 20_000 }).toBe(2);
    await env.client.workflow.getHandle(hostFailoverId(hostA)).cancel();
    setTimeout(mayStart.resolve, 500);
    expect(await outcomeOfFailover(env.client, { host: hostA })).toMatchObject({ kind: 'cancelled', rows: [
      { vm: first, state: 'running' },
      { vm: second, state: 'failed', failure: { code: 'migration/cancelled' } }] });
    expect(await centre.entry(second)).toMatchObject({ owner: hostA, epoch: 1 });
  });
});
