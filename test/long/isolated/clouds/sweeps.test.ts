/** What sweeps and moves must keep and report beside another cluster. The workflows run as in the error campaign. */
import { ApplicationFailure } from '@temporalio/common';
import { MockActivityEnvironment } from '@temporalio/testing';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { failureFields } from '../../../../contracts/failures.ts';
import { requestId } from '../../../../contracts/identity.ts';
import { parseMigrateVmInput } from '../../../../contracts/workflow-input.ts';
import { migrateWithCloud } from '../../../../workflows/cloud/cloud-move.ts';
import { manageCloud } from '../../../../workflows/cloud/manage-cloud.ts';
import { MigrationRun } from '../../../../workflows/migration/migration-run.ts';
import { clock } from '../../../support/cloud-campaign/clock.ts';
import { scenarios } from '../../../support/cloud-campaign/scenarios.ts';
import { repository } from '../../../support/cloud-campaign/site.ts';
import { Stage } from '../../../support/cloud-campaign/stage.ts';
import { useWorker } from '../../../support/cloud-campaign/workflow-runtime.ts';
import { hostA, spec, vm } from '../../../support/ledger-fixtures.ts';

vi.mock('node:timers/promises', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/clock.ts') }));
vi.mock('@temporalio/workflow', async (original) =>
  ({ ...await original<object>(), ...await import('../../../support/cloud-campaign/workflow-runtime.ts') }));
vi.mock('../../../../lab/cloud/disk-files.ts', async (original) =>
  (await import('../../../support/cloud-campaign/small-disks.ts')).smallDisks(await original()));
performance.now = clock.now;

const otherCluster = 'cfedcba9876543210';
let stage: Stage;
const call = (name: string, input: unknown): Promise<unknown> =>
  new MockActivityEnvironment().run(stage.activities[name]!, input);

beforeEach(async () => {
  stage = await Stage.open('aws', new AbortController().signal);
  useWorker({ schedule: (name, input) => () => call(name, input) });
  stage.site.createVm();
});
afterEach(() => stage.cloud.stop());

async function moveInAndRelease(): Promise<{ instance: string; run: string }> {
  expect(await scenarios['move in']!.run(stage)).toBeNull();
  const { instance, run } = stage.site.entry!.cloud!;
  await manageCloud({ op: 'release', vm });
  return { instance, run: run! };
}

it('keeps an adopted VM, even if the run that created it is named', async () => {
  const { instance, run } = await moveInAndRelease();
  stage.activities['specifyAdoptedVm'] = async () => spec();
  await manageCloud({ op: 'adopt', cloud: stage.name, instance, vm });
  const { result } = await manageCloud({ op: 'sweep', cloud: stage.name, run });
  expect(stage.cloud.runningVms()).toEqual([instance]);
  expect(result).toMatchObject({ runs: [{ run, keptFor: `the VM ${vm}` }] });
});

it('keeps the parts of a released VM that is no longer listed, until their run is named', async () => {
  const { instance, run } = await moveInAndRelease();
  await stage.adapter.remove({ kind: 'vm', id: instance, run });
  const parts = stage.cloud.leftovers();
  expect(parts).not.toEqual([]);
  expect([await stage.sweep(), stage.cloud.leftovers()]).toEqual([null, parts]);
  expect([await stage.sweep(run), stage.cloud.leftovers()]).toEqual([null, []]);
});

it('fails if the source of an undone move does not start', async () => {
  const move = { vm, run: 'move-0123456789ab' };
  await call('recordCloudEvent',
    { kind: 'cloud-open', ...move, epoch: 1, migration: 'terminated', to: stage.name, repository });
  await call('recordCloudEvent', { kind: 'cloud-stop', ...move });
  stage.activities['startVm'] = () => Promise.reject(ApplicationFailure.create(failureFields('vm/unknown', vm)));
  expect(await stage.sweep()).toMatchObject({ detail: expect.stringContaining(`${vm}: start on`) });
});

/** Runs `act` before the first call of a step. */
function before(name: string, act: () => unknown): void {
  const step = stage.activities[name]!;
  stage.activities[name] = async (input) => {
    stage.activities[name] = step;
    await act();
    return step(input);
  };
}
const deny = (): never => { throw ApplicationFailure.create(failureFields('cloud/denied', 'scripted')); };

async function takeOver(instance: string): Promise<void> {
  const takeFrom = await stage.adapter.holder(instance) ?? undefined;
  await call('claimInstance', { cloud: stage.name, instance, cluster: otherCluster, takeFrom });
}

describe('a move out', () => {
  let instance: string;
  beforeEach(async () => {
    expect(await scenarios['move in']!.run(stage)).toBeNull();
    ({ instance } = stage.site.entry!.cloud!);
  });

  it.each([
    ['undone move out', 'kept'], ['undone move out', 'removed'], ['move out', 'kept'], ['move out', 'removed'],
  ])('%s runs no copy after another cluster has taken the source and %s its mark', async (scenario, mark) => {
    before('runHealthCheck', async () => {
      await takeOver(instance);
      if (mark === 'removed') await stage.adapter.unclaim(instance, otherCluster);
    });
    await scenarios[scenario]!.run(stage);
    expect([stage.runningCount, stage.site.entry!.lastCloudMove?.end]).toEqual([0, 'returned']);
  });

  it('does not stop a source that was taken during the copy', async () => {
    before('downloadDisks', () => takeOver(instance));
    expect(await scenarios['move out']!.run(stage)).toMatchObject({ failure: { code: 'cloud/claimed' } });
    expect(stage.cloud.runningVms()).toEqual([instance]);
  });

  it('does not boot the target if the source was taken during the last round', async () => {
    before('stopInstance', () => takeOver(instance));
    before('startVm', deny);
    expect(await scenarios['move out']!.run(stage)).toMatchObject({ failure: { code: 'cloud/claimed' } });
  });

  it('does not delete a source that was taken after the point of no return', async () => {
    before('awaitFilled', () => takeOver(instance));
    await scenarios['move out']!.run(stage);
    await stage.adapter.unclaim(instance, otherCluster);
    await stage.sweep();
    expect(await stage.adapter.describe(instance)).not.toBeNull();
  });

  it.each([['runHealthCheck', 'committed'], ['confirmClaim', 'stopping']])(
    'is held if its source is deleted before %s, and only `abandon` undoes it', async (step, heldAt) => {
      before(step, () => stage.adapter.remove({ kind: 'vm', id: instance, run: stage.site.entry!.cloud!.run! }));
      const run = new MigrationRun(parseMigrateVmInput(
        { vm, target: hostA, cloud: { guest: 'trust' } }, { runId: requestId('held'), isScheduled: false }));
      await Promise.race([migrateWithCloud(run), vi.waitUntil(() => run.isPaused, 120_000)]);
      expect(run.status.waitingFor?.what).toContain('novacron migration resume');
      // This site takes every workflow for terminated.
      expect(await stage.sweep()).toMatchObject({ detail: expect.stringContaining('only copy') });
      expect(stage.site.entry!.cloudMove?.stage).toBe(heldAt);
      expect((await manageCloud({ op: 'abandon', vm, fence: 'it is off' })).result).toMatchObject({ isRunning: false });
    });

  it('leaves no sweep a source that was adopted, and then released with its mark', async () => {
    before('awaitFilled', () => before('sweepRun', deny));
    await scenarios['move out']!.run(stage);
    // This site's ledger shows only one VM.
    stage.activities['recordCloudEvent'] = async () => null;
    expect((await manageCloud({ op: 'adopt', cloud: stage.name, instance, vm })).result)
      .toMatchObject({ warnings: [{ code: 'vm/not-running' }] });
    expect(await stage.sweep()).toBeNull();
    expect(await stage.adapter.describe(instance)).not.toBeNull();
  });

  it('does not delete a source that was adopted while the disks filled', async () => {
    const { cloud } = stage.site.entry!;
    before('awaitFilled', () => call('recordCloudEvent',
      { kind: 'cloud-adopt', vm: 'old', spec: { ...spec(), name: 'old', nics: [] }, cloud: { ...cloud, run: null } }));
    await scenarios['move out']!.run(stage);
    expect(stage.site.entry!.lastCloudMove?.end).toBe('settled');
    expect(await stage.adapter.describe(instance)).not.toBeNull();
  });

  it('leaves a source that it could not delete to the next sweep', async () => {
    before('awaitFilled', () => before('sweepRun', deny));
    await scenarios['move out']!.run(stage);
    expect(await stage.adapter.describe(instance)).not.toBeNull();
    expect([await stage.sweep(), stage.cloud.leftovers()]).toEqual([null, []]);
  });
});

it('a refused adoption gives the mark back', async () => {
  const { instance } = await moveInAndRelease();
  await takeOver(instance);
  stage.activities['specifyAdoptedVm'] = async () => spec();
  before('recordCloudEvent', deny);
  const { failure } = await manageCloud(
    { op: 'adopt', cloud: stage.name, instance, vm, takeFrom: otherCluster, throwOnFailure: false });
  expect([failure?.code, await stage.adapter.holder(instance)]).toEqual(['cloud/denied', otherCluster]);
});

it('takes only a VM that still runs when it has the new mark', async () => {
  const { instance } = await moveInAndRelease();
  await takeOver(instance);
  stage.activities['specifyAdoptedVm'] = async () => spec();
  const take = () =>
    manageCloud({ op: 'adopt', cloud: stage.name, instance, vm, takeFrom: otherCluster, throwOnFailure: false });
  before('claimInstance', () => stage.adapter.stop(instance, true));
  expect([(await take()).failure?.code, await stage.adapter.holder(instance)]).toEqual(['cloud/claimed', otherCluster]);
  await stage.adapter.start(instance);
  expect((await take()).result).toMatchObject({ warnings: [{ detail: expect.stringContaining('stop, start or delete') }] });
});

it('asks once for the id of the cluster, however many VMs it keeps', async () => {
  const readClusterId = vi.fn(stage.activities['readClusterId']);
  Object.assign(stage.activities, {
    readClusterId, readHolder: async () => otherCluster,
    listResources: async () => ['a', 'b'].map((id) => ({ kind: 'vm', id, run: `move-${id}` })),
  });
  expect([await stage.sweep(), readClusterId.mock.calls.length]).toEqual([null, 1]);
});

it('keeps a VM whose mark cannot be read, and sweeps the rest', async () => {
  const { instance, run } = await moveInAndRelease();
  await scenarios['sweep']!.setUp!(stage);
  stage.activities['readHolder'] = deny;
  expect(await stage.sweep()).toMatchObject({ code: 'cloud/denied', detail: expect.stringContaining(run) });
  expect(stage.cloud.runningVms()).toEqual([instance]);
  expect((await manageCloud({ op: 'sweep', cloud: stage.name, dryRun: true })).result)
    .toMatchObject({ runs: [{ run, keptFor: expect.stringContaining('cannot be read') }] });
});

it('removes listed resources in the order of their kinds, and names all that remain', async () => {
  await scenarios['sweep']!.setUp!(stage);
  stage.cloud.faults.deniedPermissions = ['ec2:DeleteSnapshot'];
  const resources = (await stage.adapter.owned()).toReversed();
  await expect(call('removeResources', { cloud: stage.name, resources })).rejects.toThrow(/remains.*remains/);
  await stage.adapter.awaitListings();
  expect((await stage.adapter.owned()).filter(({ kind }) => kind !== 'point')).toEqual([]);
});
