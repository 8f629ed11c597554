/** Recoveries, moves, standbys and sweeps in a real cluster, when providers refuse and clusters share an account. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { openCloud, sweep } from '../../../../cloud-adapters/index.ts';
import { cloudProviders, type CloudProvider } from '../../../../contracts/cloud/config.ts';
import { sharedStandbyRun } from '../../../../contracts/cloud/standby.ts';
import { readAt } from '../../../../lab/cloud/disk-files.ts';
import type { CloudStage } from '../../../../lab/scenarios/cloud/stage.ts';
import { recordLabHistory } from '../../../replay/lab-history.ts';
import { addPoint, diskBytes, exhaustFirstType, raiseWithoutGuests, writePlan } from '../../../support/cloud-site.ts';
import { fileSource } from '../../../support/cloud-stage.ts';

const waiting = { timeout: 90_000, interval: 500 };
const otherCluster = 'c0123456789abcdef';

let stage: CloudStage;
let diskFile: string;
beforeAll(async () => {
  stage = await raiseWithoutGuests(cloudProviders);
  diskFile = join(stage.lab.directories.data, 'disk.raw');
  writeFileSync(diskFile, Buffer.alloc(1 << 20, 7));
});
afterEach(() => {
  for (const { faults } of stage.clouds.values()) {
    Object.assign(faults, {
      onRequest: () => undefined, hasCapacity: true, hasExpiredCredentials: false, deniedPermissions: [], vcpuQuota: 32 });
  }
});
afterAll(() => stage?.lower());

function at(provider: CloudProvider) {
  const name = stage.nameOf(provider);
  const cloud = stage.clouds.get(name)!;
  const before = cloud.leftovers();
  const added = (): string[] => cloud.leftovers().filter((resource) => !before.includes(resource));
  return { name, cloud, added, clouds: stage.novacron.clouds };
}
const recover = (plan: string, to: string, ...flags: string[]) => stage.ask('recover', plan, '--to', to, ...flags);
const residenceOf = async (vm: string) => (await stage.novacron.vms.get(vm)).entry.cloud!;
async function remove(vm: string): Promise<void> {
  const { cloud, run } = await stage.novacron.clouds.release(vm);
  await stage.novacron.clouds.sweep(cloud, { run: run! });
}

describe('a recovery', () => {
  it.each(cloudProviders)('into %s takes the next type, and keeps only that launch', async (provider) => {
    const { name, cloud, added } = at(provider);
    const [data, asked] = [await addPoint(stage, provider), exhaustFirstType(cloud)];
    expect(await recover(writePlan(stage, name, [provider]), name))
      .toMatchObject({ ok: true, vms: [{ state: 'healthy', failure: null }] });
    const { instance, instanceType, privateAddress } = await residenceOf(provider);
    expect([instanceType, cloud.runningVms(), privateAddress]).toEqual([[...asked][1], [instance], expect.any(String)]);
    expect(readAt(cloud.diskFiles(instance)[0]!, 0, data.length)).toEqual(data);
    await recordLabHistory(stage.services, 'cloud-recovery-next-type', 'WorkflowType = "recoverVms"');
    await remove(provider);
    expect(added()).toEqual([]);
  });

  it('gets further with another type, without its standby, and when it is repeated twice at once', async () => {
    const { name, cloud, clouds, added } = at('aws');
    const data = await addPoint(stage, 'stuck');
    const plan = writePlan(stage, name, ['stuck'], { instanceTypes: { aws: 't3.small' } });
    await clouds.standbys.start(plan);
    cloud.faults.hasCapacity = false;
    expect(await recover(plan, name)).toMatchObject({ vms: [{ state: 'sealed', failure: { code: 'cloud/capacity' } }] });
    const { instanceType, run } = await residenceOf('stuck');
    expect(instanceType).toBe('t3.small');
    await sweep(await openCloud(cloud.config), run!, { keepVms: true });
    await clouds.standbys.stop(plan);
    cloud.faults.hasCapacity = true;
    const outcomes = await Promise.all([1, 2].map(() => recover(plan, name, '--instance-type', 't3.medium')));
    expect(outcomes.map(({ ok }) => ok), JSON.stringify(outcomes)).toContain(true);
    const residence = await residenceOf('stuck');
    expect([residence.instanceType, cloud.runningVms()]).toEqual(['t3.medium', [residence.instance]]);
    expect(readAt(cloud.diskFiles(residence.instance)[0]!, 0, data.length)).toEqual(data);
    await remove('stuck');
    expect(added()).toEqual([]);
  });

  it('spreads its VMs over families whose quotas each have room for one', async () => {
    const { name, cloud: { faults: { azure } }, added } = at('azure');
    const vms = ['left', 'right'];
    for (const vm of vms) await addPoint(stage, vm);
    azure.quotas = Object.fromEntries(azure.sizes.map(({ family }) => [family, 2]));
    onTestFinished(() => { azure.quotas = {}; });
    const outcome = await recover(writePlan(stage, name, vms), name);
    expect(outcome, JSON.stringify(outcome)).toMatchObject({ ok: true });
    expect((await residenceOf('left')).instanceType).not.toBe((await residenceOf('right')).instanceType);
    for (const vm of vms) await remove(vm);
    expect(added()).toEqual([]);
  });

  it('is refused before the upload if only one of its VMs fits the quota', async () => {
    const { name, cloud, added } = at('aws');
    for (const vm of ['one', 'two']) await addPoint(stage, vm);
    cloud.faults.vcpuQuota = 3;
    expect(await recover(writePlan(stage, name, ['one', 'two']), name))
      .toMatchObject({ failure: { code: 'cloud/quota' }, vms: [{ state: 'unchanged' }, { state: 'unchanged' }] });
    expect(added()).toEqual([]);
  });
});

it('a drill takes the next type, and leaves nothing', async () => {
  const { name, cloud, added } = at('aws');
  await addPoint(stage, 'drilled');
  const asked = exhaustFirstType(cloud);
  const result = await stage.ask('drill', 'run', writePlan(stage, name, ['drilled']));
  expect(JSON.stringify(result)).toContain(`"Instance types":"${[...asked][1]}"`);
  expect([result.ok, added()]).toEqual([true, []]);
});

describe('a standby', () => {
  const rowOf = async (plan: string) => (await stage.novacron.clouds.standbys.get(plan))[0]!.vms?.[0];
  const failsWith = (plan: string, code: string | null) => expect.poll(async () => {
    const row = await rowOf(plan);
    return row && (row.failure?.code ?? null);
  }, waiting).toBe(code);

  it('sends only the changes after a failed update, and keeps one copy', async () => {
    const { name, cloud, clouds, added } = at('aws');
    const plan = writePlan(stage, name, ['warm']);
    await addPoint(stage, 'warm', diskBytes);
    await clouds.standbys.start(plan, { every: '2s' });
    await failsWith(plan, null);
    cloud.faults.deniedPermissions = ['ebs:CompleteSnapshot'];
    await addPoint(stage, 'warm');
    await failsWith(plan, 'cloud/denied');
    const before = cloud.traffic.bytesIn;
    cloud.faults.deniedPermissions = [];
    await failsWith(plan, null);
    expect(cloud.traffic.bytesIn - before).toBeLessThan(diskBytes / 4);
    await expect.poll(added, waiting).toHaveLength(1);
    await clouds.standbys.stop(plan);
    await recordLabHistory(stage.services, 'cloud-standby-failed', 'WorkflowType = "keepStandby"');
    expect(added()).toEqual([]);
  });

  it('takes no point of a namesake, and neither does a drill', async () => {
    const { name, cloud, clouds, added } = at('gcp');
    await addPoint(stage, 'twin');
    await clouds.adopt(name, await cloud.createForeignVm([diskFile]), { as: 'twin' });
    const plan = writePlan(stage, name, ['twin']);
    expect(JSON.stringify(await stage.ask('drill', 'run', plan))).toContain('are of another twin');
    await clouds.standbys.start(plan);
    await failsWith(plan, 'repository/no-point');
    await clouds.standbys.stop(plan);
    await clouds.release('twin');
    expect(added()).toEqual([]);
  });

  it('states its cost, and pauses above its limit or while replaced disks pile up', async () => {
    const { name, cloud, clouds, added } = at('aws');
    const plan = writePlan(stage, name, ['dear']);
    await addPoint(stage, 'dear');
    writeFileSync(join(stage.lab.directories.data, 'clouds/prices.yaml'),
      `${name}: { date: 2026-12-01, storagePerGibMonth: 5 }`);
    expect(await stage.command('cloud', 'standby', 'start', plan, '--plan')).toContain('$5.00');
    await clouds.standbys.start(plan, { every: '1s', maxCost: 4 });
    await failsWith(plan, 'cloud/cost');
    expect(added()).toEqual([]);
    await clouds.standbys.start(plan, { every: '1s' });
    await failsWith(plan, null);
    cloud.faults.deniedPermissions = ['ec2:DeleteSnapshot'];
    for (const code of ['cloud/denied', 'cloud/cost']) {
      await addPoint(stage, 'dear');
      await failsWith(plan, code);
    }
    expect(added()).toHaveLength(3);
    cloud.faults.deniedPermissions = [];
    await failsWith(plan, null);
    await clouds.standbys.stop(plan);
    expect(added()).toEqual([]);
  });
});

describe('beside another cluster', () => {
  it('neither a sweep nor the end of a standby deletes its runs', async () => {
    const { name, cloud, clouds, added } = at('aws');
    const adapter = await openCloud(cloud.config);
    const runs = ['move-0123456789ab', sharedStandbyRun('same', name)];
    for (const run of runs) await adapter.write({ key: { run, name: 'disk' }, source: fileSource(diskFile) });
    const plan = writePlan(stage, name, ['same']);
    await clouds.standbys.start(plan);
    await clouds.standbys.get(plan);
    await clouds.standbys.stop(plan);
    await clouds.sweep(name);
    expect(added()).toHaveLength(2);
    for (const run of runs) await clouds.sweep(name, { run });
    expect(added()).toEqual([]);
  });

  it('a VM is adopted, moved and deleted only by the cluster that has marked it', async () => {
    const { name, cloud, clouds, added } = at('aws');
    const adapter = await openCloud(cloud.config);
    await addPoint(stage, 'prize');
    await recover(writePlan(stage, name, ['prize']), name);
    const { instance, run } = await residenceOf('prize');
    const obstacles = async () => (await clouds.plan('prize', { to: 'h1' })).obstacles.map(({ code }) => code);
    await expect(adapter.claim(instance, otherCluster)).rejects.toMatchObject({ kind: 'rejected' });

    // The other cluster takes it over, and moves it away.
    await adapter.unclaim(instance, (await adapter.holder(instance))!);
    await adapter.stop(instance, true);
    expect(await obstacles()).toEqual(['vm/not-running']);
    await adapter.claim(instance, otherCluster);
    expect(await obstacles()).toEqual(['cloud/claimed']);

    await clouds.release('prize');
    await expect(clouds.adopt(name, instance, { as: 'prize' })).rejects.toMatchObject({ code: 'cloud/claimed' });
    expect((await clouds.sweep(name, { run: run! })).runs).toMatchObject([{ keptFor: `the cluster ${otherCluster}` }]);
    await adapter.start(instance);
    await clouds.adopt(name, instance, { as: 'prize', takeFrom: otherCluster });
    expect(await obstacles()).toEqual([]);
    await clouds.release('prize');
    expect(await adapter.holder(instance)).toBeNull();
    await clouds.sweep(name, { run: run! });
    expect(added()).toEqual([]);
  });
});

it.each(['resume', 'cancel'])('a move whose source is deleted waits in isolation for %s', async (command) => {
  const [from, to, vm] = [at('aws'), at('azure'), `to-${command}`];
  await addPoint(stage, vm);
  await recover(writePlan(stage, from.name, [vm]), from.name);
  const [{ instance: id, run }, adapter] = [await residenceOf(vm), await openCloud(from.cloud.config)];
  to.cloud.faults.onRequest = async (_, { body }) => {
    if (body.includes('"vmSize"')) await adapter.remove({ kind: 'vm', id, run: run! });
    return undefined;
  };
  const move = await stage.novacron.migrations.submit(vm, { to: to.name, trustGuest: true });
  await expect.poll(async () => (await move.progress()).status.waitingFor?.what, waiting)
    .toContain(`novacron migration ${command} ${vm}`);
  const networks = () => to.cloud.runningVms().map((one) => to.cloud.canSendOut(one));
  expect(networks()).toEqual([false]);
  await stage.ask('migration', command, vm);
  expect([await move.wait(), networks()]).toMatchObject(
    command === 'resume' ? [{ kind: 'completed', warnings: [] }, [true]] : [{ kind: 'failed', runsOn: null }, []]);
  await recordLabHistory(stage.services, 'cloud-move-held', `WorkflowId = "${move.id}"`);
  await remove(vm);
  expect([from.added(), to.added()]).toEqual([[], []]);
});

it('a move is abandoned while its target is out of reach, and the next one takes the next type', async () => {
  const [from, to] = [at('aws'), at('azure')];
  const { clouds, migrations } = stage.novacron;
  const source = await from.cloud.createForeignVm([diskFile]);
  await clouds.adopt(from.name, source, { as: 'web' });
  expect(await stage.command('migrate', 'web', '--to', to.name, '--trust-guest', '--plan'))
    .toMatch(/or else [^]*while Azure imports the disks/);
  const move = await migrations.submit('web', { to: to.name, trustGuest: true, healthText: 'never' });
  const waitsFor = async () => (await move.progress()).status.waitingFor?.what;
  await expect.poll(waitsFor, waiting).toContain('on the console');
  await expect(clouds.abandon('web', { fence: 'too early' })).rejects.toMatchObject({ code: 'migration/open' });
  to.cloud.faults.hasExpiredCredentials = true;
  await expect.poll(waitsFor, waiting).toContain('novacron cloud abandon web');
  expect(from.cloud.runningVms()).not.toContain(source);
  expect(await clouds.abandon('web', { fence: 'a wrong guess' })).toMatchObject({ isRunning: true, warnings: [] });
  expect(await move.wait()).toMatchObject({ kind: 'failed', runsOn: from.name });
  expect(from.cloud.runningVms()).toContain(source);
  expect(to.cloud.runningVms().map((vm) => to.cloud.canSendOut(vm))).toEqual([false]);
  to.cloud.faults.hasExpiredCredentials = false;
  await clouds.sweep(to.name);
  expect(to.added()).toEqual([]);

  const asked = exhaustFirstType(to.cloud);
  const next = await migrations.submit('web', { to: to.name, trustGuest: true });
  expect(await next.wait())
    .toMatchObject({ kind: 'completed', warnings: [], cloud: { instance: { instanceType: [...asked][1] } } });
  await recordLabHistory(stage.services, 'cloud-move-next-type', `WorkflowId = "${next.id}"`);
  const { runs: [kept] } = await clouds.sweep(to.name, { dryRun: true });
  expect(kept!.resources.filter(({ kind }) => kind === 'disk')).toHaveLength(1);
  await remove('web');
  expect([from.added(), to.added()]).toEqual([[], []]);
});
