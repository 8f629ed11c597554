/** What a pool does over hours of simulated time. */
import { Registry } from 'prom-client';
import { describe, expect, it, vi } from 'vitest';
import { statusResult } from '../../cli/commands/status.ts';
import type { PoolView } from '../../contracts/pools/view.ts';
import { registerClusterMetrics } from '../../runners/metrics/cluster-metrics.ts';
import { imageOf, poolSite, templateOf } from './pool-site.ts';

const namesOf = ({ members }: PoolView) => members.map(({ vm }) => vm);
const stuck = (pattern: RegExp) => ({ state: 'stuck', problems: [expect.stringMatching(pattern)] });

describe('the size', () => {
  it('grows at once, and shrinks after half an hour', async () => {
    const { create, run, world, vms } = await poolSite();
    expect(await create()).toMatchObject({ state: 'steady', load: 30, members: [{ address: '192.0.2.11' }, { address: '192.0.2.12' }] });
    world.load = 290;
    expect(await run(10, ({ size }) => expect(size).toBeLessThanOrEqual(5))).toMatchObject({ state: 'steady', servingCount: 5 });
    world.load = 10;
    expect(await run(29)).toMatchObject({ servingCount: 5 });
    expect(namesOf(await run(5))).toEqual(['web-1', 'web-2']);
    expect(await vms()).toHaveLength(2);
  });

  it('holds while one sample is missing, and for half an hour after it or after a time without passes', async () => {
    const { create, run, world, ok, view } = await poolSite();
    await create({ min: 4 });
    world.unmeasured.add('web-2');
    await ok('PATCH /v1/pools/web', { min: 1 });
    expect(await run(40)).toMatchObject({ servingCount: 4, ...stuck(/web-2 has no CPU sample/) });
    world.unmeasured.clear();
    expect(await run(20)).toMatchObject({ servingCount: 4, state: 'steady' });
    vi.setSystemTime(Date.now() + 3_600_000);
    expect(await view()).toMatchObject(stuck(/not reconciled since/));
    await run(25);
    vi.setSystemTime(Date.now() + 240_000);
    expect(await run(29)).toMatchObject({ servingCount: 4 });
    expect(await run(5)).toMatchObject({ servingCount: 1, state: 'steady' });
  });

  it('stays within the quota, says so in status and metrics, and still replaces members', async () => {
    const { create, run, world, ok, api } = await poolSite();
    const project = { segments: ['lab'], templates: ['web'] };
    await ok('PUT /v1/projects/shop', { ...project, quota: { vmCount: 3 } });
    const pool = await create({ project: 'shop', min: 5 });
    expect(pool).toMatchObject({ servingCount: 3, ...stuck(/cannot grow to 5: .* quota of 3 for vmCount/) });
    const status = statusResult({ parts: [], hosts: [], vms: [], migrations: [], certificates: [], pools: [pool] }, 0);
    expect([status.exitCode, status.lines.join('\n')]).toEqual([9, expect.stringMatching(/STUCK POOL.*\nweb +it cannot grow/)]);
    const registry = new Registry();
    registerClusterMetrics(registry, () => api.ledger.core);
    expect((await registry.metrics()).split('\n')).toEqual(expect.arrayContaining(
      ['novacron_pool_stuck{pool="web"} 1', 'novacron_pool_members{pool="web",phase="serving"} 3']));
    world.health.set('web-1', 'unhealthy').set('web-2', 'unhealthy');
    expect(await run(8)).toMatchObject({ servingCount: 3, replacedCount: 2 });
    await ok('PUT /v1/projects/shop', project);
    expect(await run(3)).toMatchObject({ servingCount: 5, state: 'steady' });
    expect([...world.runs.values()].filter(Boolean)).toEqual([]);
  });

  it('writes to the ledger only every five minutes while nothing changes', async () => {
    const { create, run } = await poolSite();
    await create();
    const times = new Set();
    await run(20, ({ checkedAtMs }) => times.add(checkedAtMs));
    expect(times.size).toBe(5);
  });
});

describe('health', () => {
  it('replaces an unhealthy member, but not one of unknown health, and none while paused', async () => {
    const { create, run, world, ok } = await poolSite();
    await create({ min: 3 });
    await ok('POST /v1/pools/web/pause', {});
    world.health.set('web-1', 'unhealthy');
    expect(await run(3)).toMatchObject({ state: 'paused', servingCount: 2, replacedCount: 0 });
    world.health.set('web-2', 'unknown');
    await ok('POST /v1/pools/web/resume', {});
    expect(namesOf(await run(5))).toEqual(['web-2', 'web-3', 'web-4']);
  });

  it('keeps all but one member while successors fail too, and tries ever more slowly', async () => {
    const { create, run, world } = await poolSite();
    await create({ min: 4 });
    world.faltering.add('web-3').add('web-4');
    world.health.set('web-1', 'unhealthy').set('web-2', 'unhealthy');
    await run(0.5);
    world.health.set('v1', 'unhealthy');
    expect(await run(60)).toMatchObject({ replacedCount: 1, ...stuck(/keeps trying/) });
    expect(world.runs.size).toBeLessThan(30);
    world.health.clear();
    expect(await run(0.5)).toMatchObject({ servingCount: 3 });
    expect(await run(12)).toMatchObject({ state: 'steady', servingCount: 4 });
  });

  it('stays stuck while a deletion fails', async () => {
    const { create, run, world } = await poolSite();
    await create();
    world.isRemovalBroken = true;
    world.health.set('web-1', 'unhealthy');
    await run(2);
    await run(20, (pool) => expect(pool).toMatchObject({ servingCount: 2, ...stuck(/web-1 cannot be deleted/) }));
    expect(world.runs.size).toBeLessThan(10);
    world.isRemovalBroken = false;
    expect(await run(11)).toMatchObject({ state: 'steady' });
  });

  it('replaces the members of a lost host unless most hosts are silent, and deletes them at its return unless paused', async () => {
    const { ok, create, run, world, vms } = await poolSite();
    await create();
    world.silent.add('h1').add('h2');
    expect(await run(6)).toMatchObject({ servingCount: 2, replacedCount: 0, state: 'stuck' });
    world.silent.delete(world.host = 'h2');
    expect(await run(1)).toMatchObject({ servingCount: 0, replacedCount: 0 });
    expect(await run(8)).toMatchObject({ servingCount: 2, replacedCount: 2, state: 'stuck' });
    await ok('POST /v1/pools/web/pause', {});
    world.silent.clear();
    await run(2);
    expect(await vms()).toHaveLength(4);
    await ok('POST /v1/pools/web/resume', {});
    expect(await run(2)).toMatchObject({ state: 'steady' });
    expect((await vms()).map(({ owner }) => owner)).toEqual(['h2', 'h2']);
  });
});

describe('an update', () => {
  const oneAtATime = ({ servingCount, members }: PoolView) => {
    expect(servingCount).toBeGreaterThanOrEqual(3);
    expect(members.length).toBeLessThanOrEqual(4);
  };

  it('takes one member at a time, and a successor keeps the MAC address of its IP address', async () => {
    const { create, run, setImage, vms, view, ledger } = await poolSite();
    await create({ min: 3 });
    const card = async () => (await ledger.readVm('web-2' as never))?.spec.nics;
    const before = await card();
    await setImage('v2');
    expect(await view()).toMatchObject({ state: 'pending' });
    expect(await run(20, oneAtATime)).toMatchObject({ state: 'steady', replacedCount: 0 });
    expect((await vms()).map(imageOf)).toEqual(['v2', 'v2', 'v2']);
    expect(await card()).toEqual(before);
  });

  it.each(['unhealthy', 'unknown', 'starting', 'missing'])('to an image that is %s costs no member, and the pool grows with the old one', async (image) => {
    const { create, run, setImage, vms, world, ok } = await poolSite();
    await create({ min: 3 });
    world.health.set(image, image);
    await setImage(image);
    expect(await run(15, oneAtATime)).toMatchObject(stuck(/rolled back, because web-4 failed/));
    await ok('PATCH /v1/pools/web', { min: 4 });
    await run(3);
    expect((await vms()).map(imageOf)).toEqual(['v1', 'v1', 'v1', 'v1']);
    await setImage('v1');
    expect(await run(1)).toMatchObject({ state: 'steady' });
  });

  it('rolls updated members back after a late failure, and can be retried', async () => {
    const { create, run, setImage, vms, world, ok } = await poolSite();
    await create({ min: 3 });
    await setImage('v2');
    await run(7);
    expect((await vms()).map(imageOf).filter((image) => image === 'v2')).toHaveLength(2);
    world.health.set('web-4', 'unhealthy');
    await run(15);
    expect((await vms()).map(imageOf)).toEqual(['v1', 'v1', 'v1']);
    await ok('POST /v1/pools/web/retry', {});
    expect(world.sent.at(-1)).toMatchObject({ kind: 'unpause' });
    await run(20, oneAtATime);
    expect((await vms()).map(imageOf)).toEqual(['v2', 'v2', 'v2']);
  });

  it.each(['unhealthy', 'unknown', 'starting'])('mends a pool whose members are all %s', async (health) => {
    const { create, run, setImage, vms, world } = await poolSite();
    await create({ min: 3 });
    world.health.set('v1', health);
    await run(10);
    await setImage('v2');
    expect(await run(20)).toMatchObject({ state: 'steady' });
    expect((await vms()).map(imageOf)).toEqual(['v2', 'v2', 'v2']);
  });
});

describe('other VMs', () => {
  it('keep their name and address, and outlive the pool even as exact copies of a member', async () => {
    const { create, run, api, vms, remove, ok, call, world, ledger } = await poolSite();
    await api.addVm('web-1', { nics: [{ name: 'eth0', segment: 'lab', macAddress: '52:54:00:00:00:01', address: '192.0.2.12/24' }] });
    expect(namesOf(await create())).toEqual(['web-3', 'web-4']);
    const { spec } = (await ledger.readVm('web-3' as never))!;
    await remove('web-3');
    await api.addVm('web-3', spec);
    expect(await run(3)).toMatchObject({ servingCount: 2, ...stuck(/web-3 has the pool's label but is no member/) });
    await ok('PATCH /v1/vms/web-4/labels', { remove: ['novacron.pool'] });
    await ok('DELETE /v1/pools/web');
    expect((await call('PATCH /v1/pools/web', { max: 3 })).status).toBe(400);
    await run(4);
    expect((await vms()).map(({ vm }) => vm).toSorted()).toEqual(['web-1', 'web-3', 'web-4']);
    expect(world.sent.at(-1)).toEqual({ scheduleId: 'novacron-pool-web', kind: 'delete' });
    for (const of of ['pool', 'pool-state', 'pool-revision'] as const) expect((await ledger.readRecords({ of })).records).toEqual([]);
  });

  it('include a failed member that somebody has protected', async () => {
    const { create, run, world, parts, ledger, vms } = await poolSite();
    await create();
    vi.spyOn(parts.ledger, 'listVms').mockImplementation(async (query) =>
      (await ledger.listVms(query as never)).map((one) => (one.vm === 'web-1' ? { ...one, protection: {} } : one)) as never);
    world.health.set('web-1', 'unhealthy');
    expect(await run(3)).toMatchObject({ servingCount: 2, ...stuck(/web-1 .* is no member/) });
    expect(await vms()).toHaveLength(3);
  });

  it('survive a deletion that starts after they have taken the member\'s name', async () => {
    const { create, pass, start, api, remove, world, ledger, run } = await poolSite();
    await create();
    world.health.set('web-1', 'unhealthy');
    const { runs } = await pass();
    expect(runs.map(({ type }) => type)).toEqual(['deleteVm', 'createVm']);
    await remove('web-1');
    await api.addVm('web-1');
    await start(runs);
    expect(await run(5)).toMatchObject({ state: 'steady' });
    expect(await ledger.readVm('web-1' as never)).not.toBeNull();
  });
});

it('creates each member once, although passes overlap, lose their result, or find a new Temporal', async () => {
  const { ok, pass, run, world, vms, setImage } = await poolSite();
  await setImage('v1', { health: undefined });
  expect((await ok('POST /v1/pools/web', { template: 'web', min: 2, max: 10, cpu: 60 })).notices).toEqual([expect.stringContaining('no health checks')]);
  const [first, second] = await Promise.all([pass(), pass()]);
  expect(second.runs).toEqual(first.runs);
  await run(0.5);
  world.runs.clear();
  expect(await run(3)).toMatchObject({ state: 'steady' });
  expect([world.runs.size, (await vms()).length]).toEqual([0, 2]);
});

it('refuses settings that cannot work', async () => {
  const { call, ok, create } = await poolSite();
  await ok('PUT /v1/templates/fixed', { spec: templateOf('v1', { health: { checks: [{ tcp: 80, address: '192.0.2.1' }] } }) });
  const good = { template: 'web', min: 2, max: 3, cpu: 60, addresses: '2001:db8::1-2001:db8::ffff:ffff:ffff/64' };
  for (const [change, text] of [
    [{ min: 4 }, 'above max'], [{ min: 0 }, 'never grow'], [{ cpu: undefined }, 'needs a load'], [{ query: 'up', perMember: 1 }, 'either'],
    [{ cpu: undefined, query: 'up' }, 'need each other'], [{ addresses: undefined }, 'needs `addresses`'],
    [{ addresses: '192.0.2.1-192.0.2.3/24' }, 'an update need 4'], [{ addresses: '192.0.2.250-192.0.2.255/24' }, 'one subnet'],
    [{ addresses: '192.0.2.0/24' }, 'one subnet'], [{ gateway: '192.0.2.1' }, 'same IP version'], [{ names: ['a.example.net'] }, 'none holds'],
    [{ template: 'none' }, 'no template'], [{ template: 'fixed' }, 'one address for all'], [{ project: 'none' }, 'project/unknown'], [{ every: '1h' }, '5min'],
  ] as const) expect(JSON.stringify((await call('POST /v1/pools/web', { ...good, ...change })).body)).toContain(text);
  expect((await create(good)).members[1]!.address).toBe('2001:db8::2');
  await ok('POST /v1/pools/web', { ...good, warmUp: '60s' });
  expect((await call('POST /v1/pools/web', { ...good, max: 4 })).status).toBe(409);
  expect(JSON.stringify((await call('DELETE /v1/templates/web')).body)).toContain('the pool web uses');
});
