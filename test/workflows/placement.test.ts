/** Parallel requests that leave their targets to placement, against a real ledger. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { runWorkflow } from '../../client/temporal/runs.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import type { RebalanceOutcome } from '../../contracts/placement/rebalance.ts';
import type { LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Running } from './support/workbench.ts';

// A time-skipping server can skip to a run's timeout while parallel runs are awaited.
const bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);

describe.skipIf(bench.env === null)('placement', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;
  beforeAll(async () => {
    centre = await FakeDatacentre.open(['h1', 'h2', 'h3', 'h4']);
    workers = await allWorkers({ env, centre });
  });
  afterAll(async () => {
    await workers.stop();
    await centre.close();
    await env.teardown();
  });

  let count = 0;
  const run = <Outcome>(type: string, input: object) =>
    runWorkflow<Outcome>(env.client, { type, input, workflowId: `run-${count += 1}` });
  const create = (name: string) => run<LifecycleOutcome>('createVm', {
    spec: { ...centre.spec(name), labels: { app: 'web' }, placement: { rules: ['apart app=web'] } } });
  const hostsOf = (names: string[]) => new Set(names.flatMap((name) => centre.whereRuns(vmName(name))));

  it('gives each of four hosts one of five parallel creates, and refuses the fifth', async () => {
    const names = ['a', 'b', 'c', 'd', 'e'];
    const outcomes = await Promise.all(names.map(create));
    expect(hostsOf(names).size).toBe(4);
    expect(outcomes.filter(({ kind }) => kind !== 'completed')).toMatchObject([
      { failure: { code: 'evacuation/no-target', detail: expect.stringContaining('"apart app=web"') } }]);
  });

  it('migrates to the next host when the best one refuses, and names the reasons when all do', async () => {
    const vm = await centre.runningVm('plain', hostName('h1'));
    const refuse = (refusing: string[]) => centre.faults.set('checkTarget', (_, host) => {
      if (refusing.includes(host)) throw new CodedError('preflight/cpu', 'it lacks avx2');
    });
    refuse(['h2', 'h3', 'h4']);
    expect(await run<MigrationOutcome>('migrateVm', { vm })).toMatchObject({
      kind: 'failed', runsOn: 'h1', failure: { detail: expect.stringContaining('h4: it lacks avx2') } });
    refuse(['h2']);
    expect(await run<MigrationOutcome>('migrateVm', { vm })).toMatchObject({ kind: 'completed', target: 'h3' });
    centre.faults.clear();
  });

  it('rebalances up to its limit, and then until nothing is left to move', async () => {
    centre.memoryBytes = 2 ** 30;
    for (const name of ['p', 'q', 'r', 's']) await centre.runningVm(name, hostName('h1'));
    const rebalance = (input: object) => run<RebalanceOutcome>('rebalanceVms', input);
    expect((await rebalance({ limit: 1 })).results).toMatchObject([{ failure: null }]);
    expect(await rebalance({ cooldown: '0s' })).toMatchObject({ kind: 'completed' });
    expect(hostsOf(['p', 'q', 'r', 's']).size).toBe(4);
    expect(await rebalance({ cooldown: '0s' })).toMatchObject({ kind: 'completed', moves: [] });
  });
});
