/** 100 simulated hosts with 5,000 protected and labelled VMs, on the real ledger and Temporal. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ClusterStatus } from '../../client/diagnosis/cluster-status.ts';
import { connect } from '../../client/index.ts';
import type { HostName } from '../../contracts/identity.ts';
import { hostKey, nameKey } from '../../contracts/vm-index/query.ts';
import { ScaleCluster } from '../../lab/bench/scale/cluster.ts';
import { sampleHost, sampleSpec, sampleVm } from '../../lab/bench/scale/samples.ts';

const [hostCount, vmCount] = [100, 5_000];
const stack = new AsyncDisposableStack();
let cluster: ScaleCluster;

beforeAll(async () => {
  cluster = await ScaleCluster.start(stack, hostCount);
  await cluster.growTo(vmCount);
});
afterAll(() => stack.disposeAsync());

const ownedBy = async (host: HostName) =>
  (await cluster.plane.operator.listVms({ keys: [hostKey(host)] })).filter(({ owner }) => owner === host);

/** Every VM runs once, on its owner, and apart from the others of its application. */
async function expectOrder(count: number): Promise<void> {
  const entries = await cluster.plane.operator.listVms();
  const copies = [...cluster.hosts.values()].flatMap(({ name, running }) => [...running.keys()].map((vm) => `${vm} ${name}`));
  expect(copies.sort()).toEqual(entries.map(({ vm, owner }) => `${vm} ${owner}`).sort());
  expect(entries.filter(({ phase, epoch, lastStarted }) => phase !== 'owned' || lastStarted !== epoch)).toEqual([]);
  expect(new Set(entries.map(({ owner, spec }) => `${owner} ${spec.labels?.['app']}`)).size).toBe(count);
}

it('shows the status of every host and VM', async () => {
  const status = await cluster.run<ClusterStatus>('status');
  expect(status.parts.filter(({ problem }) => problem !== null)).toEqual([]);
  expect([status.hosts?.length, status.vms?.length]).toEqual([hostCount, vmCount]);
  expect(status.replication?.filter(({ state }) => state === 'replicating')).toHaveLength(vmCount);
});

it('creates a VM apart from its peers, and refuses an address that is taken', async () => {
  const client = stack.adopt(await connect({ config: cluster.plane.operatorConfigPath }), (one) => one.close());
  const { labels, placement, nics } = sampleSpec(0);
  await client.vms.create({ ...sampleSpec(vmCount), labels, placement });
  await expectOrder(vmCount + 1);
  await expect(client.vms.create({ ...sampleSpec(vmCount + 1), nics })).rejects.toMatchObject({ code: 'preflight/address-taken' });
  expect(await cluster.plane.operator.listVms({ keys: [nameKey(sampleVm(vmCount + 1))] })).toEqual([]);
});

it('drains a host', async () => {
  const host = sampleHost(20);
  expect((await ownedBy(host)).length).toBeGreaterThanOrEqual(50);
  expect(await cluster.run('host', 'drain', host, '--concurrency', '4', '--watch')).toMatchObject({ ok: true });
  expect(await ownedBy(host)).toEqual([]);
  await expectOrder(vmCount + 1);
});

it('fails a host over', async () => {
  const host = sampleHost(40);
  expect((await ownedBy(host)).length).toBeGreaterThanOrEqual(50);
  await cluster.cutPower(host);
  expect(await cluster.run('host', 'failover', host, '--watch')).toMatchObject({ ok: true });
  expect(await ownedBy(host)).toEqual([]);
  await expectOrder(vmCount + 1);
});
