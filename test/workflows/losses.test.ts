/** The runners' checks for a lost network or protection, under the real workflows and ledger. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { rolloutLedgerSteps } from '../../activities/rollout-activities.ts';
import { runWorkflow } from '../../client/temporal/runs.ts';
import { hostName } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type { SegmentLink } from '../../contracts/placement/connectivity.ts';
import { defaultRetention } from '../../contracts/recovery/repository.ts';
import { encryptSecrets, repositoryOf } from '../../lib/repository/registry.ts';
import type { HostConfig } from '../../runners/config.ts';
import { HostConnectivity } from '../../runners/host/connectivity/host-connectivity.ts';
import { withLossChecks } from '../../runners/host/connectivity/loss-checks.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Running } from './support/workbench.ts';

const bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: they need ${bench.missing}`);
const [h1, h2, h3] = [hostName('h1'), hostName('h2'), hostName('h3')];

describe.skipIf(bench.env === null)('a host without the VM\'s network or repository', () => {
  const env = bench.env!;
  const root = mkdtempSync(join(tmpdir(), 'novacron-losses-'));
  const repositoryIn = (folder: string) => ({
    name: 'offsite', url: `file://${join(root, folder)}`, endpoint: null, region: null,
    retention: [...defaultRetention], secrets: encryptSecrets({ key: 'a'.repeat(64), credentials: {} }, null),
  });
  const config = {
    vmBridge: 'br0', segments: ['lab'], routed: null, payloadKeysPath: null, stateDir: root, edge: false,
  } as unknown as HostConfig;
  const connectivities = new Map<HostName, HostConnectivity>();
  /** What each host has; the hosts share one file system, so each gets a path of its own. */
  let links: Record<string, SegmentLink>;
  let folders: Record<string, string>;
  let centre: FakeDatacentre;
  let workers: Running;

  beforeAll(async () => {
    centre = await FakeDatacentre.open([h1, h2, h3]);
    Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
    for (const folder of ['shared', 'twin']) await repositoryOf(repositoryIn(folder), null).check({ create: true });
    const [spec, operations, hosts] = [centre.spec.bind(centre), centre.operations.bind(centre), await centre.control.listHosts()];
    centre.spec = (name) => ({ ...spec(name), nics: [{
      name: 'net0', segment: 'lab', macAddress: `52:54:00:00:00:${name.slice(-2)}` }] });
    centre.operations = (host) => {
      const ledger = {
        readVm: (vm) => centre.control.readVm(vm), listVms: (query) => centre.control.listVms(query),
        listHosts: () => centre.control.listHosts(),
        listRepositories: async () => [repositoryIn(folders[host] ?? 'shared')],
      } satisfies Partial<Ledger> as unknown as Ledger;
      const { facts } = hosts.find((one) => one.facts.name === host)!;
      const connectivity = new HostConnectivity({ config, host, facts, ledger, log: pino({ enabled: false }) },
        async () => ({ lab: links[host] ?? 'uplink' }));
      connectivities.set(host, connectivity);
      const own = operations(host);
      return withLossChecks({
        ...own, inspectVm: async (step, call) => ({ ...await own.inspectVm(step, call), nics: centre.spec(step.vm).nics }),
      }, { config, host, ledger, connectivity });
    };
    await centre.ledger.as({ role: 'operator', name: 'test' })
      .propose([{ kind: 'add-repository', repository: repositoryIn('shared') }]);
    workers = await allWorkers({ env, centre });
  });
  beforeEach(() => void ([links, folders] = [{}, {}]));
  afterAll(async () => {
    await workers.stop();
    await centre.close();
    await env.teardown();
    rmSync(root, { recursive: true });
  });

  let count = 10;
  const run = (type: string, input: object) => runWorkflow<object>(
    env.client, { type, input: { throwOnFailure: false, ...input }, workflowId: `run-${count += 1}` });
  const newVm = (host = h1) => centre.runningVm(`vm${count += 1}`, host);
  async function heartbeats(): Promise<void> {
    for (const { facts: { name }, publicKeyPem } of await centre.control.listHosts()) {
      const connectivity = connectivities.get(hostName(name))!;
      await connectivity.readLinks();
      await centre.control.propose([{ kind: 'join-host', facts: connectivity.facts, publicKeyPem }]);
    }
  }

  it('keeps a VM from a drain and a rollout until the loss is accepted', async () => {
    const vm = await newVm();
    links = { h2: 'host-local', h3: 'no-carrier' };
    await heartbeats();
    await expect(rolloutLedgerSteps(centre.control, async () => false).checkDrainable({ hosts: [h1] }))
      .rejects.toThrow('h2: it has no working uplink for segment lab');
    const hinted = { code: 'evacuation/no-target', detail: expect.stringMatching(/no carrier on h3.*--accept-loss/) };
    expect(await run('migrateVm', { vm })).toMatchObject({ kind: 'failed', failure: hinted });
    expect(await run('evacuateHost', { host: h1, policy: { cordon: false } }))
      .toMatchObject({ kind: 'partial', skipped: [{ vm, failure: hinted }] });
    expect(await run('evacuateHost', { host: h1, policy: { cordon: false, move: { acceptLoss: true } } }))
      .toMatchObject({ kind: 'completed', warnings: [{ vm, failure: { code: 'vm/network-loss' } }] });
  });

  it.each(['running', 'stopped'] as const)('needs consent to cut off a %s VM', async (desired) => {
    const vm = await newVm();
    await centre.control.propose([{ kind: 'desire', vm, epoch: 1, desired }]);
    links = { h2: 'host-local' };
    const detail = 'the bridge br0 of segment lab has no uplink on h2; on h1 it is connected';
    const [refusal, warning] = [{ code: 'preflight/network-loss', detail }, { code: 'vm/network-loss', detail }];
    const [plain, accepting] = [{ vm, target: h2 }, { vm, target: h2, policy: { acceptLoss: true } }];
    expect(await run('planMove', plain)).toMatchObject({ obstacles: [refusal], warnings: [] });
    expect(await run('planMove', accepting)).toMatchObject({ obstacles: [], warnings: [warning] });
    expect(await run('migrateVm', plain)).toMatchObject({ kind: 'failed', failure: refusal, runsOn: h1 });
    expect(await run('migrateVm', accepting)).toMatchObject({ kind: 'completed', warnings: [warning] });
    expect(await run('migrateVm', { vm, target: h1 })).toMatchObject({ kind: 'completed' });
  });

  it('warns between two empty bridges, and refuses a missing one despite consent', async () => {
    const [vm, neighbour] = [await newVm(h3), await newVm(h3)];
    links = { h1: 'missing', h2: 'host-local', h3: 'host-local' };
    expect(await run('migrateVm', { vm, target: h1, policy: { acceptLoss: true } }))
      .toMatchObject({ failure: { code: 'preflight/segment', detail: expect.stringContaining('does not exist on h1') } });
    expect(await run('migrateVm', { vm, target: h2 })).toMatchObject({
      kind: 'completed', warnings: [{ code: 'vm/network-loss', detail: expect.stringContaining(neighbour) }] });
  });

  it('needs consent to end a protection, but lets a VM move during an outage of the store', async () => {
    const vm = await newVm();
    await centre.control.propose([{ kind: 'protect', vm, epoch: 1, protection: {
      repository: 'offsite', id: vm, branch: 'b', rpoMs: 5_000, fencing: 'manual', group: null,
      applicationConsistentEveryMs: null } }]);
    for (const { facts, publicKeyPem } of await centre.control.listHosts()) {
      await centre.control.propose([{ kind: 'join-host', facts: { ...facts, features: ['direct-engine', 'replication'] }, publicKeyPem }]);
    }
    const refusal = (text: string) =>
      ({ failure: { code: 'preflight/protection-loss', detail: expect.stringContaining(text) } });
    folders = { h2: 'absent', h3: 'twin' };
    expect(await run('migrateVm', { vm, target: h2 })).toMatchObject(refusal('h2 has no such directory'));
    expect(await run('migrateVm', { vm, target: h3 })).toMatchObject(refusal('the directory is not shared'));
    expect(connectivities.get(h2)!.facts.features).toContain('no-repository:offsite');
    folders = { h1: 'absent', h2: 'absent' };
    expect(await run('migrateVm', { vm, target: h2 }))
      .toMatchObject({ kind: 'completed', warnings: [{ code: 'vm/protection-loss' }] });
    folders = {};
    expect(await run('migrateVm', { vm, target: h1 })).toMatchObject({ kind: 'completed', warnings: [] });
    expect(connectivities.get(h1)!.facts.features).not.toContain('no-repository:offsite');
  });

  it('counts a host that does not respond as not checked', async () => {
    expect(await run('repositoryStatus', { repository: 'offsite', hosts: ['gone'] })).toEqual({
      controlWorker: { state: 'usable' }, hosts: [{ host: 'gone', state: 'not-checked', reason: 'it did not respond' }] });
  });

  it('is avoided by a failover, which goes there with a warning if it must', async () => {
    const [first, second] = [await newVm(h3), await newVm(h3)];
    links = { h2: 'host-local' };
    await heartbeats();
    await centre.lose(h3);
    const fenceProof = 'power is off';
    const avoided = await run('failoverVm', { vm: first, fenceProof });
    expect(avoided).toMatchObject({ kind: 'completed', host: h1 });
    expect(avoided).not.toHaveProperty('warnings');
    expect(await run('failoverHost', { host: h3, policy: { fenceProof, targets: [h2] } })).toMatchObject({
      kind: 'completed', rows: expect.arrayContaining([expect.objectContaining({
        vm: second, target: h2, warnings: [expect.objectContaining({ code: 'vm/network-loss' })] })]) });
  });
});
