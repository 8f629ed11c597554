/** `failoverSite` on a development server: a real ledger, and the real rules of a group of sites. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { failoverSteps } from '../../activities/failover-activities.ts';
import { SiteSteps } from '../../activities/site-steps.ts';
import { outcomeOfFailover, startFailover } from '../../client/temporal/host-failover.ts';
import { failbackWorkflow, reprotectionWorkflow } from '../../client/temporal/sites.ts';
import { runToEnd } from '../../client/temporal/workflow.ts';
import { siteEpochOf } from '../../contracts/epoch.ts';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import type { HostFailoverPolicy, SiteFailoverOutcome } from '../../contracts/host-failover.ts';
import { hostName, siteVm, vmName, type VmName } from '../../contracts/identity.ts';
import type { FailbackOutcome } from '../../contracts/sites/failback.ts';
import { itLong } from '../support/it-long.ts';
import { joinHost } from '../support/ledger-fixtures.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { FakeSites, siteA, siteB, siteC } from './support/fake-sites.ts';
import { allWorkers, devServerBench, type Bench, type Running } from './support/workbench.ts';

const bench: Bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);

describe.skipIf(bench.env === null)('failoverSite', () => {
  const env = bench.env!;
  /** Site b. */
  let centre: FakeDatacentre;
  let workers: Running;
  let round = 0;
  let group: FakeSites;

  afterAll(() => env.teardown());
  beforeEach(async () => {
    round += 1;
    const hosts = ['x', 'y', 'z'].map((name) => hostName(`${name}${round}`));
    centre = await FakeDatacentre.open(hosts);
    Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
    group = new FakeSites(centre);
    // This ledger has just started: no host may have a lease that it does not remember.
    await centre.lose(hosts[2]!);
    workers = await allWorkers({ env, centre });
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const theirs = async (name: string, recovery = [siteB]): Promise<VmName> => {
    const vm = vmName(`${name}-${round}`);
    await group.madeByA(vm, recovery);
    return vm;
  };
  const failover = async (
    policy: Partial<HostFailoverPolicy> = {}, offeredOnly = false,
  ): Promise<SiteFailoverOutcome> => {
    await startFailover(env.client, { version: 1, site: siteA, offeredOnly,
      policy: { ...defaultHostFailoverPolicy, ...policy, fenceProof: null } });
    return outcomeOfFailover(env.client, { site: siteA });
  };

  it('starts what it may take over, under an epoch above all of the other site', async () => {
    const [web, db] = [await theirs('web'), await theirs('db')];
    const notOurs = await theirs('mail', [siteC]);
    const outcome = await failover({ after: [{ vm: db, needs: web }], concurrency: 1 });
    expect(outcome).toMatchObject({ kind: 'partial', site: siteA, failure: null });
    expect(outcome.rows.map(({ vm, state }) => [vm, state])).toEqual([
      [web, 'running'], [db, 'running'], [notOurs, 'failed']]);
    expect(outcome.rows[2]?.failure?.code).toBe('ownership/refused');
    for (const vm of [web, db]) {
      const entry = (await centre.entry(vm))!;
      expect(centre.whereRuns(vm)).toEqual([entry.owner]);
      expect([siteEpochOf(entry.epoch), entry.lastStarted]).toEqual([2, entry.epoch]);
    }
    expect(centre.whereRuns(notOurs)).toEqual([]);
    // Again: only what is left.
    expect((await failover()).rows.map(({ vm }) => vm)).toEqual([notOurs]);
  });

  it('goes on with what the group has given it, also when the other site is back', async () => {
    const [web, db] = [await theirs('web'), await theirs('db')];
    const lapse = (await centre.site!.lapse(siteA))!;
    // A control worker that died here.
    group.ask(siteB, { kind: 'failover', vm: siteVm(siteA, web), epoch: 1, lapse });
    group.isGone = false;
    expect(await failover({}, true)).toMatchObject({ kind: 'completed', rows: [{ vm: web }] });
    expect(centre.whereRuns(web)).toHaveLength(1);
    expect(centre.whereRuns(db)).toEqual([]);
    expect(await failover({}, true)).toMatchObject({ kind: 'completed', rows: [] });
  });

  it('gives back what the other site has made, and not while a host may run it', async () => {
    const vm = await theirs('web');
    await failover();
    const { epoch } = (await centre.entry(vm))!;
    const failback = (): Promise<FailbackOutcome> =>
      runToEnd(env.client, failbackWorkflow, { version: 1, site: siteA, graceMs: 0 });
    expect(await failback()).toEqual({ version: 1, failure: null, rows: [{ vm, failure: null }] });
    expect(centre.whereRuns(vm)).toEqual([]);
    // The ledger waits for the end of its last host's lease.
    expect(await centre.entry(vm)).toMatchObject({ owner: null, desired: 'running', epoch });
    const offered = { kind: 'read', vm: siteVm(siteA, vm) } as const;
    expect(group.ask(siteA, offered).entry).toMatchObject({ owner: siteB, offeredTo: siteA, epoch: 3 });
    expect(await failback()).toMatchObject({ rows: [] });
    // Site a is gone again before it has begun it.
    expect(await failover()).toMatchObject({ kind: 'completed', rows: [{ vm, state: 'running' }] });
    expect(group.ask(siteA, offered).entry).toMatchObject({ owner: siteB, epoch: 4 });
    expect(group.ask(siteA, { kind: 'take', vm: siteVm(siteA, vm), epoch: 4 }).accepted).toBe(false);
  });

  itLong('gives back what a host of this one had that is gone', async () => {
    const vm = await theirs('web');
    const gone = hostName(`w${round}`);
    await centre.ledger.as({ role: 'host', name: gone }).propose([joinHost(gone)]);
    const parties = { ledger: centre.control, sites: new SiteSteps(centre.site) };
    await failoverSteps(parties).proposeFailover({ vm, epoch: 0, to: gone, fenceProof: null });
    expect(await runToEnd(env.client, failbackWorkflow, { version: 1, site: siteA, graceMs: 0 }))
      .toEqual({ version: 1, failure: null, rows: [
        { vm, failure: null, warning: expect.objectContaining({ code: 'host/unreachable' }) }] });
    expect(group.ask(siteA, { kind: 'read', vm: siteVm(siteA, vm) }).entry).toMatchObject({ offeredTo: siteA });
  });

  it('names recovery sites for what runs here, and waits until they can begin it', async () => {
    const vm = await centre.runningVm(`own-${round}`, centre.hosts[0]!);
    const of = siteVm(siteB, vm);
    const asked = { version: 1, vm, recovery: [siteA], waitMs: 60_000 } as const;
    const older = runToEnd(env.client, reprotectionWorkflow, asked).catch((error: unknown) => error);
    await expect.poll(() => group.ask(siteA, { kind: 'read', vm: of }).entry?.recovery, { timeout: 20_000 })
      .toEqual([siteA]);
    const newer = runToEnd(env.client, reprotectionWorkflow, asked);
    expect(await older).toBeInstanceOf(Error);
    group.ask(siteA, { kind: 'standby', vm: of, is: 'ready' });
    expect(await newer).toEqual({ version: 1, vm, failure: null, rows: [{ site: siteA, standby: 'ready' }] });
    expect(await runToEnd(env.client, reprotectionWorkflow, { ...asked, recovery: [siteB] }))
      .toMatchObject({ rows: [], failure: { code: 'input/invalid' } });
  });

  it('is refused while the site may have a lease', async () => {
    const vm = await theirs('web');
    group.isGone = false;
    expect(await failover()).toMatchObject({
      kind: 'failed', rows: [], failure: { code: 'site/alive' } });
    expect(centre.whereRuns(vm)).toEqual([]);
    expect(group.ask(siteA, { kind: 'read', vm: siteVm(siteA, vm) }).entry).toMatchObject({ owner: siteA, epoch: 1 });
  });
});
