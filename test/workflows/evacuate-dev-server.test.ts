/** `evacuateHost` on a development server: commands, a replaced worker, what is shown. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { defaultEvacuationPolicy } from '../../contracts/evacuation.ts';
import type { EvacuationPolicy } from '../../contracts/evacuation.ts';
import { evacuationId, hearHostsId, hostName, requestId } from '../../contracts/identity.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import {
  commandEvacuation, evacuationStatus, startEvacuation, viewEvacuation,
} from '../../client/temporal/evacuation.ts';
import { runProbe } from '../../client/temporal/runs.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Bench, Running } from './support/workbench.ts';

const bench: Bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);

describe.skipIf(bench.env === null)('evacuateHost on a development server', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;
  let round = 0;
  let [hostA, hostB, hostC] = [hostName('a'), hostName('b'), hostName('c')];

  afterAll(() => env.teardown());
  beforeEach(async () => {
    round += 1;
    [hostA, hostB, hostC] = [hostName(`a${round}`), hostName(`b${round}`), hostName(`c${round}`)];
    centre = await FakeDatacentre.open([hostA, hostB, hostC]);
    workers = await allWorkers({ env, centre });
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const vms = (count: number): Promise<VmName[]> => Promise.all(
    Array.from({ length: count }, (_, index) => centre.runningVm(`vm-${round}-${index}`, hostA)));
  const start = (policy: Partial<EvacuationPolicy>): ReturnType<typeof startEvacuation> =>
    startEvacuation(env.client, {
      version: 1, host: hostA, request: requestId('r'),
      policy: { ...defaultEvacuationPolicy, ...policy },
    });
  const moving = (count: number): Promise<void> =>
    expect.poll(() => centre.sessions.size, { timeout: 60_000 }).toBe(count);
  const expectEmpty = (all: readonly VmName[]): void => {
    for (const vm of all) {
      const hosts: readonly HostName[] = centre.whereRuns(vm);
      expect(hosts, vm).toHaveLength(1);
      expect(hosts, vm).not.toContain(hostA);
    }
  };

  it('pauses, resumes, changes its bandwidth, shows how far it is', async () => {
    const all = await vms(3);
    centre.copyMs = 60_000;
    const { handle } = await start({
      concurrency: 2, bandwidthBytesPerSecond: 8_000_000, order: 'name' });
    await moving(2);
    const sessions = () => [...centre.sessions.values()];
    await expect.poll(async () => (await viewEvacuation(env.client, hostA)).moves.size).toBe(2);
    await commandEvacuation(env.client, hostA, { kind: 'pause' });
    expect(sessions().map(({ paused }) => paused)).toEqual([true, true]);
    expect(await evacuationStatus(env.client, hostA)).toMatchObject({ paused: true });
    await commandEvacuation(env.client, hostA,
      { kind: 'set-bandwidth', bandwidthBytesPerSecond: 6_000_000 });
    await expect.poll(() => sessions().map(({ bandwidth }) => bandwidth))
      .toEqual([3_000_000, 3_000_000]);
    await commandEvacuation(env.client, hostA, { kind: 'resume' });
    expect(sessions().map(({ paused }) => paused)).toEqual([false, false]);
    for (const copying of [centre, ...sessions()]) copying.copyMs = 1_500;
    // The last one has the whole of it.
    await expect.poll(() => sessions().map(({ bandwidth }) => bandwidth), { timeout: 10_000 })
      .toEqual([6_000_000]);
    expect(await handle.result()).toMatchObject({ kind: 'completed', movedCount: 3 });
    expect((await viewEvacuation(env.client, hostA)).progress)
      .toMatchObject({ percent: 100, etaMs: 0, counts: { moved: 3 } });
    expectEmpty(all);
  });

  it('reports the commands that a migration refuses, and its warnings', async () => {
    const [good, bad] = await vms(2);
    centre.copyMs = 60_000;
    centre.faults.set('commandSession', ({ vm }) => {
      if (vm === bad) throw new CodedError('vmm/protocol', 'no reply');
    });
    centre.faults.set('releaseSource', ({ vm }) => {
      if (vm === good) throw new CodedError('host/files', 'read-only');
    });
    const { handle } = await start({});
    await moving(2);
    const command = { kind: 'set-bandwidth', bandwidthBytesPerSecond: 6_000_000 } as const;
    expect((await commandEvacuation(env.client, hostA, command)).refused).toMatchObject([
      { vm: bad, command: 'set-bandwidth', failure: { code: 'vmm/protocol', detail: 'no reply' } }]);
    centre.faults.delete('commandSession');
    expect((await commandEvacuation(env.client, hostA, command)).refused).toEqual([]);
    expect([...centre.sessions.values()].map(({ bandwidth }) => bandwidth)).toEqual([3e6, 3e6]);
    centre.endCopies();
    expect(await handle.result()).toMatchObject({
      kind: 'completed', warnings: [{ vm: good, failure: { code: 'host/files' } }] });
  });

  it('repeats the outcome of a completed request, also after a later one, and moves nothing', async () => {
    await vms(1);
    const outcome = await (await start({})).handle.result();
    expect((await start({})).recorded).toEqual(outcome);
    await (await startEvacuation(env.client, {
      version: 1, host: hostA, request: requestId('later'), policy: defaultEvacuationPolicy,
    })).handle.result();
    const arrived = await centre.runningVm(`arrived-${round}`, hostA);
    expect(await start({})).toMatchObject({ joined: true, recorded: outcome });
    expect(centre.whereRuns(arrived)).toEqual([hostA]);
  });

  it('survives a control worker that is replaced midway', async () => {
    const all = await vms(4);
    centre.copyMs = 600;
    const { handle } = await start({ concurrency: 2 });
    await moving(2);
    await workers.stop();
    workers = await allWorkers({ env, centre });
    expect(await handle.result()).toMatchObject({ kind: 'completed', movedCount: 4 });
    expectEmpty(all);
    expect(centre.switched).toHaveLength(4);
  });

  it('leaves none of its gossip reads in the list of workflows', async () => {
    const request = requestId(`gossip-${round}`);
    expect(await runProbe(env.client, {
      type: 'hearHosts', workflowId: hearHostsId(request), input: { version: 1, request, hosts: [hostA] },
    })).toHaveLength(1);
    const run = env.client.workflow.getHandle(hearHostsId(request));
    await expect.poll(() => run.describe().then(() => 'listed', (error: Error) => error.name),
      { timeout: 60_000 }).toBe('WorkflowNotFoundError');
  });

  it('can be found by its host and its outcome, and its moves by theirs', async () => {
    const all = await vms(2);
    const { handle } = await start({});
    await handle.result();
    const { searchAttributes } = await handle.describe();
    expect(searchAttributes).toMatchObject({
      [migrationSearchAttributes.source]: [hostA], [migrationSearchAttributes.phase]: ['done'],
      [migrationSearchAttributes.outcome]: ['completed'],
    });
    const query = `WorkflowType = 'migrateVm' AND ${migrationSearchAttributes.source} = '${hostA}'`;
    await expect.poll(async () => (await env.client.workflow.count(query)).count,
      { timeout: 10_000 }).toBe(all.length);
    expect(handle.workflowId).toBe(evacuationId(hostA));
  });
});
