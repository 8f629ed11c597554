/** `migrateVm` against a time-skipping server, a real ledger and hosts that keep books. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ApplicationFailure } from '@temporalio/common';
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { commandMigration, planWorkflow, startMigration } from '../../client/temporal/migration.ts';
import { runToEnd } from '../../client/temporal/workflow.ts';
import { CodedError, failureFields, type FailureCode } from '../../contracts/failures.ts';
import {
  hostName, migrationId, requestId, siteVm, vmName, type SiteName, type VmName,
} from '../../contracts/identity.ts';
import { limits } from '../../contracts/limits.ts';
import {
  defaultPolicy, type MigrateVmInput, type MigrationFailed, type MigrationOutcome, type MigrationPolicy,
} from '../../contracts/migration.ts';
import type { MigrationPlan } from '../../contracts/migration/plan.ts';
import { plainReport, type VerificationReport } from '../../contracts/migration/verification.ts';
import { whereItRuns } from '../../contracts/migration/vm-location.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { FakeDatacentre, surveyed } from './support/fake-datacentre.ts';
import {
  allWorkers, controlWorker, hostWorker, Running, timeSkippingBench, type Bench,
} from './support/workbench.ts';

const bench: Bench = await timeSkippingBench();
if (bench.env === null) console.warn(`skipped: time-skipped workflow tests need ${bench.missing}`);
const [hostA, hostB, hostC] = [hostName('host-a'), hostName('host-b'), hostName('host-c')];

describe.skipIf(bench.env === null)('migrateVm', () => {
  const env = bench.env!;
  let centre: FakeDatacentre;
  let workers: Running;
  let vm: VmName;
  let vmNumber = 0;

  afterAll(() => env.teardown());
  beforeEach(async () => {
    centre = await FakeDatacentre.open();
    workers = await allWorkers({ env, centre });
    vmNumber += 1;
    vm = await centre.runningVm(`vm-${vmNumber}`, hostA);
  });
  afterEach(async () => {
    await workers.stop();
    await centre.close();
  });

  const input = (request: string, policy: Partial<MigrationPolicy> = {}, target = hostB): MigrateVmInput => ({
    version: 1, vm, target, request: requestId(request), policy: { ...defaultPolicy, ...policy },
  });
  const move = async (request: string, policy: Partial<MigrationPolicy> = {}): Promise<MigrationOutcome> => {
    const { handle } = await startMigration(env.client, input(request, policy));
    return handle.result();
  };

  it('leaves a stopped VM on its source when the copy fails, and names a runner that is too old', async () => {
    await centre.control.propose([{ kind: 'desire', vm, epoch: 1, desired: 'stopped' }]);
    centre.faults.set('copyStoppedVm', () => { throw new CodedError('disk/full', hostB); });
    expect(await move('r1')).toMatchObject({
      kind: 'failed', offline: true, failure: { code: 'disk/full' }, runsOn: hostA, compensationFailures: [] });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA, epoch: 1, desired: 'stopped' });
    const { facts, publicKeyPem } = (await centre.control.listHosts()).find((one) => one.facts.name === hostB)!;
    await centre.control.propose([{ kind: 'join-host', facts: { ...facts, features: [] }, publicKeyPem }]);
    expect(await move('r2')).toMatchObject({ kind: 'failed', failure: { code: 'host/outdated' } });
  });

  it('moves the VM and ends the migration in the ledger', async () => {
    const outcome = await move('r1');
    expect(outcome).toMatchObject({
      kind: 'completed', source: hostA, target: hostB, epochBefore: 1, epochAfter: 2, warnings: [],
      digest: 'd1'.repeat(16),
    });
    expect(centre.whereRuns(vm)).toEqual([hostB]);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostB, epoch: 2 });
    expect(centre.sessions.size).toBe(0);
  });

  it('says what a move would be like, and moves nothing', async () => {
    centre.obstacles = ['preflight/memory', 'host/cordoned'];
    const plan = (request: string, target = hostB): Promise<MigrationPlan> =>
      runToEnd(env.client, planWorkflow, input(request, {}, target));
    expect(await plan('asked')).toEqual({
      version: 1, kind: 'planned', vm, source: hostA, target: hostB, keptBytes: 0,
      survey: surveyed, obstacles: [
        expect.objectContaining({ code: 'preflight/memory' }),
        expect.objectContaining({ code: 'host/cordoned' }),
      ],
    });
    expect(await plan('there', hostA)).toMatchObject({ kind: 'planned', survey: null });
    centre.faults.set('surveyMove', () => { throw new CodedError('vm/not-running', vm); });
    expect(await plan('stopped')).toMatchObject({
      kind: 'failed', failure: { code: 'vm/not-running' } });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA, epoch: 1 });
    expect(centre.calls.filter((call) => /prepare|copy|reserve/i.test(call))).toEqual([]);
  });

  it('answers for a VM on its way from the session that moves it', async () => {
    centre.copyMs = 60_000;
    const { handle } = await startMigration(env.client, input('long'));
    while (centre.sessions.size === 0) await sleep(10);
    expect(await runToEnd(env.client, planWorkflow, input('asked'))).toMatchObject({
      kind: 'under-way', migration: migrationId(vm, requestId('long')), source: hostA,
      progress: { phase: 'memory', sendBytesPerSecond: 1e8 },
    });
    expect(centre.calls).not.toContain(`${hostA} surveyMove`);
    await commandMigration(env.client, migrationId(vm, requestId('long')), {
      kind: 'cancel', by: 'test' });
    expect(await handle.result()).toMatchObject({ kind: 'cancelled' });
  });

  it('leaves a damaged VM to its operator, whoever asks, and settles when that is decided', async () => {
    const exactness: VerificationReport = {
      ...plainReport('exact', '2 pages of memory arrived wrong'), kind: 'damaged', damagedPageCount: 2,
    };
    centre.damage = exactness;
    expect(await move('r1')).toMatchObject({ kind: 'damaged', source: hostA, target: hostB, exactness });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'unsettled', owner: hostB });
    expect(centre.calls).not.toContain(`${hostA} releaseSource`);
    // The next request finds a move that nobody drives, and leaves it as it is.
    expect(await move('r2')).toMatchObject({ kind: 'failed', failure: { code: 'migration/open' } });
    expect(centre.calls).not.toContain(`${hostA} releaseSource`);
    const request = requestId('c1');
    const { outcome } = await runLifecycle(env.client, {
      step: 'resolve', input: { version: 1, vm, request, choice: 'accept' } });
    expect(outcome).toMatchObject({ kind: 'completed', host: hostB, runState: 'running' });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostB });
    expect(centre.calls).toContain(`${hostA} releaseSource`);
    const again = await runLifecycle(env.client, {
      step: 'resolve', input: { version: 1, vm, request: requestId('c2'), choice: 'cold' } });
    expect(again.outcome).toMatchObject({ kind: 'failed', failure: { code: 'migration/unknown' } });
  });

  it('carries the report of the check in its outcome', async () => {
    centre.damage = plainReport('unverified', 'the check did not end');
    expect(await move('r1')).toMatchObject({ kind: 'completed', exactness: centre.damage });
  });

  const before: readonly string[] = [
    'inspectVm', 'checkTarget', 'prepareTarget', 'copyMemoryAndSwitchOver', 'switchover',
  ];
  it.each(before)('undoes everything when %s fails for ever', async (step) => {
    centre.faults.set(step, () => { throw new CodedError('engine/failed', `${step} is broken`); });
    const outcome = await move('r1', { deadlineMs: 60_000 });
    expect(outcome).toMatchObject({
      kind: 'failed', runsOn: hostA, compensationFailures: [], failure: { code: 'engine/failed' },
    });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
    expect(centre.prepared.size).toBe(0);
    centre.faults.clear();
    expect(await move('r2')).toMatchObject({ kind: 'completed' });
  });

  it('copies afresh when a runner is started anew, and never for ever', async () => {
    let losses = 0;
    const lose = (countMax: number) => () => {
      losses += 1;
      if (losses <= countMax) throw new CodedError('runner/session-lost', `loss ${losses}`);
    };
    centre.disks = 1;
    vm = await centre.runningVm(`${vm}-lucky`, hostA);
    centre.faults.set('copyMemoryAndSwitchOver', lose(2));
    expect(await move('r1')).toMatchObject({ kind: 'completed' });
    expect(losses).toBe(3);
    vm = await centre.runningVm(`${vm}-unlucky`, hostA);
    losses = 0;
    centre.faults.set('copyMemoryAndSwitchOver', lose(99));
    const last = limits.migrationAttemptCountMax;
    expect(await move('r1')).toMatchObject({
      kind: 'failed', failure: { code: 'runner/session-lost', detail: `loss ${last}` }, runsOn: hostA });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(centre.prepared.has(`${hostB}/${vm}`)).toBe(false);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
  });

  it('goes on as a new run after more faults than fit one history, with what it was told', async () => {
    centre.disks = 1;
    vm = await centre.runningVm(`${vm}-often`, hostA);
    let losses = 0;
    const policies: MigrationPolicy[] = [];
    centre.faults.set('copyMemoryAndSwitchOver', (step) => {
      losses += 1;
      policies.push((step as unknown as { policy: MigrationPolicy }).policy);
      if (losses <= 7) throw new CodedError('runner/session-lost', `loss ${losses}`);
    });
    expect(await move('r1', { downtimeBudgetMs: 77 })).toMatchObject({ kind: 'completed', source: hostA });
    expect(losses).toBe(8);
    expect(new Set(policies.map(({ downtimeBudgetMs }) => downtimeBudgetMs))).toEqual(new Set([77]));
    const left = policies.map(({ deadlineMs }) => deadlineMs);
    expect(left).toEqual(left.toSorted((a, b) => b - a));
    expect(centre.calls.filter((call) => call.endsWith('checkTarget'))).toHaveLength(1);
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });

  it('undoes what an earlier run has prepared when the next one fails at once', async () => {
    centre.faults.set('copyMemoryAndSwitchOver', () => {
      if (centre.calls.filter((call) => call.endsWith('copyMemoryAndSwitchOver')).length === 3) {
        centre.faults.set('inspectVm', () => { throw new CodedError('engine/failed', 'odd'); });
      }
      throw new CodedError('runner/session-lost', 'again');
    });
    expect(await move('r1', { deadlineMs: 60_000 })).toMatchObject({
      kind: 'failed', failure: { code: 'engine/failed' }, runsOn: hostA, compensationFailures: [] });
    expect(centre.prepared.size).toBe(0);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
  });

  describe('whose hand-over is torn', () => {
    const once = (then: () => Promise<void> | void) => {
      let isDone = false;
      return async () => {
        if (isDone) return;
        isDone = true;
        await then();
      };
    };
    const tear = (): void => { throw new CodedError('migration/torn', 'the link was lost'); };
    const losses = (count: number, last: () => Promise<void>) => {
      let left = count;
      return async () => {
        left -= 1;
        if (left === 0) await last();
        if (left >= 0) throw new CodedError('runner/session-lost', 'its runner died');
      };
    };

    it.each<[string, string, () => () => Promise<void> | void, string]>([
      ['the link is cut', 'quiesced', () => once(tear), 'the link was lost'],
      ['the source finds its session dead', 'copyMemoryAndSwitchOver', () => once(tear), 'the link was lost'],
      ['the target loses its VMM', 'quiesced',
        () => once(() => { throw new CodedError('migration/target-gone', 'killed'); }), 'killed'],
      ['the hosts end it before a fresh copy', 'copyMemoryAndSwitchOver',
        () => losses(1, () => centre.abortAs(hostA, vm)), 'its runner died'],
      ['the hosts end it between two runs', 'copyMemoryAndSwitchOver',
        () => losses(3, () => centre.abortAs(hostA, vm)), 'its hosts ended it: aborted'],
    ])('hands over again under another id when %s', async (_how, step, fault, why) => {
      centre.faults.set(step, fault());
      const torn = { count: 1, why };
      const first = migrationId(vm, requestId('r1'));
      expect(await move('r1')).toMatchObject({
        kind: 'completed', migration: first, source: hostA, epochBefore: 1, warnings: [], torn });
      expect(centre.whereRuns(vm)).toEqual([hostB]);
      expect(await centre.control.migrationEnd(first)).toBe('aborted');
      expect(await centre.control.migrationEnd(migrationId(vm, requestId('r1'), 2))).toBe('committed');
      expect(centre.calls).toContain(`${hostB} finds what was set aside`);
      expect(centre.sessions.size).toBe(0);
    });

    it('gives up after a few, and keeps nothing at the target', async () => {
      centre.faults.set('quiesced', tear);
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code: 'migration/torn' }, runsOn: hostA, compensationFailures: [],
        torn: { count: limits.handOverCountMax - 1 },
      });
      expect(centre.calls.filter((call) => call === `${hostA} quiesced`))
        .toHaveLength(limits.handOverCountMax);
      expect(centre.whereRuns(vm)).toEqual([hostA]);
      expect([...centre.prepared, ...centre.aside]).toEqual([]);
      expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
    });

    it('does not hand over again after an end that would come again', async () => {
      const codes: readonly FailureCode[] = [
        'migration/deadline', 'migration/digest', 'engine/failed', 'disk/full', 'link/refused',
        'vm/stopped-itself', 'ownership/refused',
      ];
      for (const [index, code] of codes.entries()) {
        centre.faults.set('quiesced', () => { throw new CodedError(code, 'by the test'); });
        expect(await move(`r${index}`)).toMatchObject({ kind: 'failed', failure: { code } });
      }
      expect(centre.calls.filter((call) => call === `${hostA} quiesced`)).toHaveLength(codes.length);
      expect([...centre.prepared, ...centre.aside]).toEqual([]);
    });

    it('tells what keeps it from handing over again', async () => {
      centre.faults.set('quiesced', () => {
        centre.faults.set('checkTarget', () => { throw new CodedError('host/cordoned', 'meanwhile'); });
        tear();
      });
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code: 'host/cordoned' }, runsOn: hostA, torn: { count: 1 } });
      expect([...centre.prepared, ...centre.aside]).toEqual([]);
    });

    it('does not pass off a VM that was booted anew in between as the one that it began with', async () => {
      centre.faults.set('quiesced', once(tear));
      const { handle } = await startMigration(env.client, input('r1'));
      await expect.poll(() => centre.aside.size, { timeout: 10_000 }).toBe(1);
      await centre.bootAnew(vm);
      expect(await handle.result()).toMatchObject({
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: hostA, compensationFailures: [] });
      expect(centre.whereRuns(vm)).toEqual([hostA]);
      expect([...centre.prepared, ...centre.aside]).toEqual([]);
    });

    it('is cancelled in between, and keeps nothing at the target', async () => {
      centre.faults.set('quiesced', tear);
      const { handle } = await startMigration(env.client, input('r1'));
      await expect.poll(() => centre.aside.size, { timeout: 10_000 }).toBe(1);
      await handle.cancel();
      expect(await handle.result()).toMatchObject({ kind: 'cancelled', compensationFailures: [] });
      expect(centre.whereRuns(vm)).toEqual([hostA]);
      expect([...centre.prepared, ...centre.aside]).toEqual([]);
    });
  });

  it('undoes everything when the disk fails for ever', async () => {
    centre.disks = 1;
    vm = await centre.runningVm(`${vm}-disk`, hostA);
    centre.faults.set('copyDisk', () => { throw new CodedError('disk/full', 'target'); });
    expect(await move('r1')).toMatchObject({ kind: 'failed', failure: { code: 'disk/full' }, runsOn: hostA });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(centre.prepared.size).toBe(0);
  });

  // The last one is waited for, two minutes.
  it.each<FailureCode>(['preflight/memory', 'preflight/segment', 'host/cordoned', 'runner/finishing'])(
    'refuses with %s before anything moves', async (code) => {
      centre.faults.set('checkTarget', () => { throw new CodedError(code, 'named reason'); });
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code, detail: 'named reason' }, runsOn: hostA,
      });
      expect(centre.calls).not.toContain(`${hostB} prepareTarget`);
      expect((await centre.entry(vm))?.migration).toBeNull();
    });

  it('names an unknown VM, an unknown host and the same host', async () => {
    const known = vm;
    expect(await (await startMigration(env.client, { ...input('u1'), target: hostName('nowhere') }))
      .handle.result()).toMatchObject({ kind: 'failed', failure: { code: 'host/unknown' } });
    expect(await (await startMigration(env.client, input('u2', {}, hostA))).handle.result())
      .toMatchObject({ kind: 'failed', failure: { code: 'migration/same-host' }, runsOn: hostA });
    vm = `${vm}-none` as VmName;
    expect(await move('u3')).toMatchObject({ kind: 'failed', failure: { code: 'vm/unknown' }, source: null });
    vm = known;
  });

  it('goes forward when verify and release fail for a while, and warns when release never works', async () => {
    let verifies = 0;
    centre.faults.set('verifyTarget', () => {
      verifies += 1;
      if (verifies < 4) throw new CodedError('link/lost', 'again');
    });
    centre.faults.set('releaseSource', () => { throw new CodedError('vmm/protocol', 'odd'); });
    expect(await move('r1')).toMatchObject({
      kind: 'completed', warnings: [{ code: 'vmm/protocol' }],
    });
    // The fifth is the look behind Settle.
    expect(verifies).toBe(5);
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });

  it('counts what post-copy sent after the hand-over', async () => {
    centre.late = { bytesOnWire: 9_000_000, memoryBytesSent: 8_000_000 };
    const ended = await move('late').finally(() => { centre.late = null; });
    expect(ended).toMatchObject({
      kind: 'completed', figures: { bytesOnWire: 9_000_000, memoryBytesSent: 8_000_000 },
    });
  });

  it('says where the VM runs when the target cannot be verified', async () => {
    centre.faults.set('verifyTarget', () => { throw new CodedError('vmm/gone', 'target'); });
    expect(await move('r1')).toMatchObject({ kind: 'failed', failure: { code: 'vmm/gone' }, runsOn: hostB });
  });

  it('records compensations that fail', async () => {
    centre.faults.set('copyMemoryAndSwitchOver', () => { throw new CodedError('engine/tracking', 'x'); });
    centre.faults.set('discardTarget', () => { throw new CodedError('vmm/protocol', 'stuck'); });
    const outcome = await move('r1');
    expect(outcome).toMatchObject({
      kind: 'failed', failure: { code: 'engine/tracking' },
      compensationFailures: [{ code: 'vmm/protocol', detail: 'discardTarget: stuck' }],
    });
    expect(centre.calls).toContain(`${hostA} abortSource`);
  });

  it('takes the Commit that came before its session died', async () => {
    centre.faults.set('started', () => { throw new CodedError('link/refused', 'died after Started'); });
    expect(await move('r1')).toMatchObject({ kind: 'completed', epochAfter: 2 });
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });

  it.each(['started', 'verifyTarget', 'releaseSource'])(
    'tells a VM that was booted anew at the target as what it is (%s)', async (moment) => {
      let isDone = false;
      centre.faults.set(moment, async () => {
        if (!isDone) await centre.bootAnew(vm);
        isDone = true;
      });
      const outcome = await move('r1');
      // After the Settle the move is over, whatever becomes of the VM.
      expect(outcome).toMatchObject(moment === 'releaseSource' ? { kind: 'completed' } : {
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: hostB,
      });
      expect(centre.whereRuns(vm)).toEqual([hostB]);
      expect(centre.calls).toContain(`${hostA} releaseSource`);
    });

  it.each<[string, (now: FakeDatacentre) => Promise<void> | void, object]>([
    ['is booted anew', async (now) => {
      if (now.since === null) await now.bootAnew(vm);
      now.since = 'vm/memory-lost';
    }, { kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: hostB }],
    ['stays down', () => { throw new CodedError('migration/not-here', 'its VMM is gone'); },
      { kind: 'failed', failure: { code: 'vm/memory-lost', detail: 'its VMM is gone' }, runsOn: null }],
    ['is booted anew by a target that does not answer', async (now) => {
      if ((await now.entry(vm))?.epoch === 2) await now.bootAnew(vm);
      throw new CodedError('host/unreachable', 'silent');
    }, { kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: hostB }],
    ['nobody can say of', () => { throw new CodedError('host/unreachable', 'silent'); },
      { kind: 'completed', warnings: [{ code: 'host/unreachable' }] }],
  ])('tells a VM whose VMM died between the last look and Settle: one that %s', async (_what, then, told) => {
    let looks = 0;
    centre.faults.set('verifyTarget', async () => {
      looks += 1;
      if (looks > 1) await then(centre);
    });
    expect(await move('r1')).toMatchObject(told);
    expect(centre.calls).toContain(`${hostA} releaseSource`);
  });

  it('believes the target that a VM was booted anew', async () => {
    centre.faults.set('verifyTarget', async () => {
      if (centre.since === null) await centre.bootAnew(vm);
      centre.since = 'vm/memory-lost';
    });
    expect(await move('r1')).toMatchObject({
      kind: 'failed', failure: { code: 'vm/memory-lost', detail: 'test' }, runsOn: hostB });
  });

  it('says that a VM whose start was taken back, by whomever, runs at the source', async () => {
    // Handed over as far as the source saw; its sweep reads the ledger and takes the VM back.
    centre.faults.set('started', () => centre.takeBack(vm, hostA));
    expect(await move('r1')).toMatchObject({
      kind: 'failed', failure: { code: 'migration/taken-back' }, runsOn: hostA,
      compensationFailures: [],
    });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    // Nobody has yet, and the target says so.
    centre.faults.clear();
    centre.faults.set('verifyTarget', async () => {
      if (centre.since === null) await centre.takeBack(vm, null);
      centre.since = 'migration/taken-back';
    });
    const outcome = await move('r2');
    expect(outcome).toMatchObject({
      kind: 'failed', failure: { code: 'migration/taken-back' }, runsOn: hostA });
    expect(outcome).not.toHaveProperty('wasRebooted');
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('rolls back when the verification fails on a target that has declined its start', async () => {
    centre.faults.set('verifyTarget', async () => {
      await centre.takeBack(vm, null);
      throw new CodedError('internal', 'a test');
    });
    expect(await move('r1')).toMatchObject({ kind: 'failed', failure: { code: 'migration/taken-back' }, runsOn: hostA });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('ends if it finds no target for a VM that is deleted meanwhile', async () => {
    await workers.stop();
    workers = new Running();
    workers.add(await controlWorker({ env, centre, activities: {
      locate: () => Promise.reject(ApplicationFailure.create(failureFields('vm/unknown', vm))),
      rankTargets: async () => ({ vm, current: hostA, choice: null, candidates: [] }),
    } }));
    const { handle } = await startMigration(env.client, input('r1', {}, anyHost));
    expect(await handle.result()).toMatchObject({ kind: 'failed', failure: { code: 'evacuation/no-target' } });
  });

  describe('that another site takes over', () => {
    const atOtherSite = { kind: 'failed', failure: { code: 'vm/at-other-site' }, runsOn: null, source: hostA };
    const takeOverAt = (step: string, failure?: FailureCode) => centre.faults.set(step, async () => {
      if ((await centre.entry(vm))?.owner !== null) await centre.loseToOtherSite(vm);
      if (failure !== undefined) throw new CodedError(failure, 'the VM is gone');
    });
    beforeEach(async () => {
      Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
      const name = vmName(`${vm}-shared`);
      vm = await centre.runningVm(name, hostA, { vm: siteVm('west' as SiteName, name), epoch: 1 });
    });

    it.each([
      ['inspectVm', 'ownership/refused'], ['checkTarget', undefined], ['prepareTarget', 'ownership/refused'],
      ['copyMemoryAndSwitchOver', 'migration/torn'], ['quiesced', undefined], ['started', undefined],
      ['verifyTarget', undefined], ['verifyTarget', 'internal'],
    ] as const)('names no host of this site, at %s failing with %s', async (step, failure) => {
      takeOverAt(step, failure);
      const outcome = await move('r1');
      expect(outcome).toMatchObject(atOtherSite);
      expect(whereItRuns(outcome as MigrationFailed)).toBe('is at another site');
    });

    it('says so of a stopped VM whose files have arrived', async () => {
      await centre.control.propose([{ kind: 'desire', vm, epoch: (await centre.entry(vm))!.epoch, desired: 'stopped' }]);
      takeOverAt('offlineCommitted');
      expect(await move('r1')).toMatchObject({ ...atOtherSite, offline: true });
    });

    it('says so if that happens just before Settle, and to the next request', async () => {
      const propose = centre.control.propose.bind(centre.control);
      vi.spyOn(centre.control, 'propose').mockImplementation(async (events) => {
        if (events[0]?.kind === 'settle') await centre.loseToOtherSite(vm);
        return propose(events);
      });
      expect(await move('r1')).toMatchObject(atOtherSite);
      expect(await move('r2')).toMatchObject({ ...atOtherSite, source: null });
    });

    it.each([
      ['a takeover during the copy', () => takeOverAt('copyMemoryAndSwitchOver', 'ownership/refused'), atOtherSite],
      ['a target that has lost it', () => { centre.since = 'migration/taken-back'; }, atOtherSite],
      ['its arrival', () => undefined, { kind: 'completed' }],
    ])('tells %s from the other ends of a migration between sites', async (_, arrange, expected) => {
      arrange();
      const far = { site: 'east' as SiteName, address: '192.0.2.9', port: 7401 };
      const { handle } = await startMigration(env.client, { ...input('r1', {}, hostName('host-far')), far });
      expect(await handle.result()).toMatchObject(expected);
    });

    it('says so, and not that it was cancelled, if that happens during the rollback', async () => {
      centre.copyMs = 60_000;
      takeOverAt('abortSource');
      const { handle, migration } = await startMigration(env.client, input('r1'));
      while (centre.sessions.size === 0) await sleep(10);
      await commandMigration(env.client, migration, { kind: 'cancel', by: 'test' });
      expect(await handle.result()).toMatchObject(atOtherSite);
    });
  });

  describe('whose host is lost on the way', () => {
    beforeEach(async () => {
      [centre.disks, centre.shared] = [1, true];
      vm = await centre.runningVm(`${vm}-shared`, hostA);
    });

    it.each([hostB, hostC])('says that a failover has booted it on %s', async (to) => {
      centre.faults.set('copyMemoryAndSwitchOver', async () => {
        await centre.failOver(vm, to);
        throw new CodedError('vmm/gone', 'with its host');
      });
      expect(await move('r1')).toMatchObject({
        kind: 'failed', runsOn: to, compensationFailures: [],
        failure: { code: 'vm/memory-lost', detail: expect.stringContaining(to) as string },
      });
      expect(centre.whereRuns(vm)).toEqual([to]);
      expect(centre.prepared.size).toBe(0);
    });

    it.each([hostB, hostC])('says so of one that comes while the move is undone: %s', async (to) => {
      centre.faults.set('copyMemoryAndSwitchOver', () => { throw new CodedError('engine/tracking', 'x'); });
      centre.faults.set('abortSource', async () => {
        if ((await centre.entry(vm))?.owner === hostA) await centre.failOver(vm, to);
      });
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: to, compensationFailures: [] });
      expect(centre.whereRuns(vm)).toEqual([to]);
    });

    it.each([hostA, hostC])('says so of a target that is lost after the start: now on %s', async (to) => {
      centre.faults.set('started', () => centre.failOver(vm, to));
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: to, compensationFailures: [] });
      // Who boots it again has nothing to let go of.
      expect(centre.calls.includes(`${hostA} releaseSource`)).toBe(to === hostC);
    });

    it.each([[1, hostA], [2, hostA], [2, hostC]])(
      'says so of a target that is lost while it is asked for time %i: now on %s', async (lostAt, to) => {
        let looks = 0;
        centre.faults.set('verifyTarget', async () => {
          looks += 1;
          if (looks !== lostAt) return;
          await centre.failOver(vm, to);
          // Its first answer was on the way; the one behind Settle comes when it is back.
          if (looks === 2) centre.since = 'migration/taken-back';
        });
        expect(await move('r1').finally(() => { centre.since = null; })).toMatchObject({
          kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: to, compensationFailures: [] });
      });

    it.each([hostA, hostC])('says so of a lost target whose verification fails: now on %s', async (to) => {
      centre.faults.set('verifyTarget', async () => {
        await centre.failOver(vm, to);
        throw new CodedError('internal', 'the handle is closed');
      });
      expect(await move('r1')).toMatchObject({
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: to, compensationFailures: [] });
      expect(centre.calls.includes(`${hostA} releaseSource`)).toBe(to === hostC);
    });

    it('does not wait for a silent target whose VM runs elsewhere', async () => {
      await workers.stop();
      workers = new Running();
      workers.add(await controlWorker({ env, centre }));
      workers.add(await hostWorker({ env, centre }, hostA));
      const target = workers.add(await hostWorker({ env, centre }, hostB));
      centre.faults.set('started', () => workers.end(target));
      const { handle } = await startMigration(env.client, input('r1'));
      await expect.poll(async () => ((await handle.fetchHistory()).events ?? []).some((event) =>
        event.activityTaskScheduledEventAttributes?.activityType?.name === 'verifyTarget'),
      { timeout: 20_000 }).toBe(true);
      await centre.failOver(vm, hostC);
      const begunMs = await env.currentTimeMs();
      expect(await handle.result()).toMatchObject({
        kind: 'failed', failure: { code: 'vm/memory-lost' }, runsOn: hostC });
      // Time is skipped by steps of up to two minutes; one that still owns the VM has ten. Once
      // nothing is waited for any more the server may skip years.
      const { closeTime } = await handle.describe();
      expect(Number(closeTime) - begunMs).toBeLessThan(300_000);
    });
  });

  it('settles a VM whose guest shut it down at the target, and says so', async () => {
    centre.since = 'vm/stopped-itself';
    expect(await move('r1')).toMatchObject({
      kind: 'completed', warnings: [{ code: 'vm/stopped-itself' }] });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostB });
  });

  it('reports a guest that stopped itself', async () => {
    centre.faults.set('copyMemoryAndSwitchOver', () => {
      throw new CodedError('vm/stopped-itself', 'poweroff');
    });
    expect(await move('r1')).toMatchObject({
      kind: 'failed', failure: { code: 'vm/stopped-itself' }, runsOn: null,
    });
  });

  it('gives a copy up at its deadline, and the VM goes on', async () => {
    // Time is skipped only while no activity runs, so the copy fails again and again for an hour.
    centre.faults.set('copyMemoryAndSwitchOver', () => {
      throw new CodedError('host/unreachable', 'the link is down');
    });
    const outcome = await move('r1', { deadlineMs: 3600_000 });
    expect(outcome).toMatchObject({ kind: 'failed', failure: { code: 'migration/deadline' }, runsOn: hostA });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostA });
  });

  it('names a target whose runner is silent, and waits for one that falls silent in a move', async () => {
    const lonely = await FakeDatacentre.open(['host-a', 'host-b', 'host-x']);
    await workers.stop();
    workers = new Running();
    const target = await hostWorker({ env, centre: lonely }, hostB);
    for (const worker of [
      await controlWorker({ env, centre: lonely }),
      await hostWorker({ env, centre: lonely }, hostA), target,
    ]) workers.add(worker);
    // It answers, and then fetches no further step until the other move has ended.
    lonely.faults.set('checkTarget', () => target.shutdown());
    vm = await lonely.runningVm(`${vm}-b`, hostA);
    const { handle: patient } = await startMigration(env.client, input('r1'));
    await expect.poll(() => target.getState(), { timeout: 10_000 }).toBe('STOPPED');
    vm = await lonely.runningVm(`${vm}-x`, hostA);
    const { handle } = await startMigration(env.client, input('r1', {}, hostName('host-x')));
    expect(await handle.result()).toMatchObject({
      kind: 'failed', failure: { code: 'host/unreachable' }, runsOn: hostA,
    });
    workers.add(await hostWorker({ env, centre: lonely }, hostB));
    expect(await patient.result()).toMatchObject({ kind: 'completed', target: hostB });
    await lonely.close();
  });

  it.each([
    [hostB, 'migration/same-host'], [hostC, 'ownership/refused'],
  ])('names the new host when it loses the race against a migration to %s', async (winner, code) => {
    centre.faults.set('checkTarget', async () => {
      centre.faults.clear();
      await (await startMigration(env.client, input('winner', {}, winner))).handle.result();
    });
    expect(await move('loser')).toMatchObject({
      kind: 'failed', source: hostA, runsOn: winner,
      failure: { code, detail: `another request moved ${vm} from ${hostA} to ${winner} meanwhile` },
    });
    expect(centre.whereRuns(vm)).toEqual([winner]);
  });

  it('says that the source has rebooted the VM during the preflight', async () => {
    centre.faults.set('checkTarget', () => centre.bootAnew(vm));
    expect(await move('r1')).toMatchObject({
      kind: 'failed', failure: { code: 'ownership/refused' }, runsOn: hostA, wasRebooted: true });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('refuses another target while a move runs, with the running id', async () => {
    centre.copyMs = 500;
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.sessions.size, { timeout: 10_000 }).toBe(1);
    const other = await startMigration(env.client, input('r2', {}, hostC));
    expect(await other.handle.result()).toMatchObject({
      kind: 'failed', failure: { code: 'migration/open', detail: first.migration },
    });
    expect(await first.handle.result()).toMatchObject({ kind: 'completed' });
  });

  it('ends a terminated move with the next request, before the Commit', async () => {
    centre.copyMs = 60_000;
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.sessions.size, { timeout: 10_000 }).toBe(1);
    await first.handle.terminate('test');
    centre.copyMs = 50;
    const second = await startMigration(env.client, input('r2', {}, hostC));
    expect(await second.handle.result()).toMatchObject({ kind: 'completed', target: hostC });
    expect(centre.whereRuns(vm)).toEqual([hostC]);
    expect(await centre.control.migrationEnd(first.migration)).toBe('aborted');
    expect(centre.prepared.has(`${hostB}/${vm}`)).toBe(false);
  });

  it('ends a terminated move with the next request, after the Commit', async () => {
    centre.faults.set('verifyTarget', () => new Promise(() => {}));
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.calls.includes(`${hostB} verifyTarget`), { timeout: 10_000 }).toBe(true);
    await first.handle.terminate('test');
    centre.faults.clear();
    const second = await startMigration(env.client, input('r2', {}, hostC));
    expect(await second.handle.result()).toMatchObject({ kind: 'completed', source: hostB, target: hostC });
    expect(await centre.control.migrationEnd(first.migration)).toBe('committed');
    expect(centre.whereRuns(vm)).toEqual([hostC]);
  });

  it('the sweep ends a terminated move without a new request', async () => {
    centre.copyMs = 60_000;
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.sessions.size, { timeout: 10_000 }).toBe(1);
    const sweep = (id: string) => env.client.workflow.execute('sweepMigrations', {
      workflowId: `sweep-${vm}-${id}`, taskQueue: 'control',
    });
    expect(await sweep('1')).toEqual([]);
    await first.handle.terminate('test');
    expect(await sweep('2')).toEqual([first.migration]);
    await expect.poll(async () => (await centre.entry(vm))?.phase, { timeout: 10_000 }).toBe('owned');
    await expect.poll(() => centre.prepared.size, { timeout: 10_000 }).toBe(0);
    expect(centre.whereRuns(vm)).toEqual([hostA]);
  });

  it('a terminated request can be given again and goes on', async () => {
    centre.copyMs = 1000;
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.sessions.size, { timeout: 10_000 }).toBe(1);
    await first.handle.terminate('test');
    const again = await startMigration(env.client, input('r1'));
    expect(await again.handle.result()).toMatchObject({ kind: 'completed' });
    expect(centre.calls.filter((call) => call.endsWith('switchover'))).toHaveLength(1);
  });

  it('a request that was terminated behind the start can be given again and is completed', async () => {
    centre.faults.set('verifyTarget', () => new Promise(() => {}));
    const first = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.calls.includes(`${hostB} verifyTarget`), { timeout: 10_000 }).toBe(true);
    await first.handle.terminate('test');
    centre.faults.clear();
    expect(await move('r1')).toMatchObject({ kind: 'completed', source: hostA, epochAfter: 2 });
    expect(await centre.entry(vm)).toMatchObject({ phase: 'owned', owner: hostB });
  });

  it('a cancellation in Temporal before the Commit leaves the VM where it is', async () => {
    centre.copyMs = 60_000;
    const { handle } = await startMigration(env.client, input('r1'));
    await expect.poll(() => centre.sessions.size, { timeout: 10_000 }).toBe(1);
    await handle.cancel();
    expect(await handle.result()).toMatchObject({ kind: 'cancelled', compensationFailures: [] });
    expect(centre.whereRuns(vm)).toEqual([hostA]);
    expect(centre.prepared.size).toBe(0);
  });

  it('a cancellation after the Commit changes nothing', async () => {
    let isVerifying = false;
    centre.faults.set('verifyTarget', async () => {
      isVerifying = true;
      await new Promise((resolve) => setTimeout(resolve, 500));
    });
    const { handle } = await startMigration(env.client, input('r1'));
    await expect.poll(() => isVerifying, { timeout: 10_000 }).toBe(true);
    await handle.cancel();
    expect(await handle.result()).toMatchObject({ kind: 'completed' });
    expect(centre.whereRuns(vm)).toEqual([hostB]);
  });
});
