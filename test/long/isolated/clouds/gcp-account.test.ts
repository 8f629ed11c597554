/** The GCP adapter's errors, ownership, claims and checks. */
import { describe, expect, it } from 'vitest';
import { runConformance } from '../../../../cloud-adapters/conformance.ts';
import { openCloud, sweep } from '../../../../cloud-adapters/index.ts';
import { nameOf, tagsOf } from '../../../../cloud-adapters/naming.ts';
import type { CloudAdapter } from '../../../../contracts/cloud/adapter.ts';
import { gcpConfig } from '../../../../contracts/cloud/config.ts';
import { gib } from '../../../../contracts/units.ts';
import { readAt } from '../../../../lab/cloud/disk-files.ts';
import type { WireRequest } from '../../../../lab/cloud/test-cloud.ts';
import { gcpProblems } from '../../../support/api-models.ts';
import { cloudStage } from '../../../support/cloud-stage.ts';
import { gcpStage, inProject, inZone, key, realError, source } from '../../../support/gcp-stage.ts';

describe('errors', () => {
  it('takes neither a missing project nor a missing bucket for absence', async () => {
    const { cloud, adapter, prepare, failOnce } = await gcpStage();
    const prepared = await prepare();
    const { id } = await adapter.launch(prepared);
    failOnce(/instances.get/, realError("'projects/p' was not found"));
    await expect(adapter.describe(id)).rejects.toMatchObject({ kind: 'rejected' });
    const lost = await openCloud(gcpConfig.parse({ ...cloud.config, project: 'other', bucket: 'other' }));
    await expect(lost.revoke(prepared)).rejects.toMatchObject({ kind: 'rejected' });
    await expect(lost.remove(prepared.disks[0]!)).rejects.toMatchObject({ kind: 'rejected' });
    expect(await adapter.describe('absent')).toBeNull();
  });

  it.each([
    ['a page with status 200 for a piece', /objects.insert.*pieces/, { status: 200, html: '<html>' }],
    ['a page with status 200 for a listing', /objects.list/, { status: 200, html: '<html>' }],
    ['a page with status 403', /disks.get/, { status: 403, html: '<html>' }],
    ['a backend error with status 410', /objects.insert/, realError('410')],
    ['an internal error at the end of a launch', /instances.insert/, realError('INTERNAL_ERROR')],
    ['a rate limit at the end of an import', /disks.insert/, realError('RATE_EXCEEDED')],
  ])('gets past %s', async (_, request, error) => {
    const { cloud, adapter, prepare, failOnce } = await gcpStage();
    failOnce(request, error);
    const { id } = await adapter.launch(await prepare());
    expect(readAt(cloud.diskFiles(id)[0]!, 510, 2).toString('hex')).toBe('55aa');
  });

  it('does not take a policy\'s refusal of a piece for its existence', async () => {
    const { adapter, failOnce } = await gcpStage();
    failOnce(/objects.insert.*pieces/, realError('412'));
    await expect(adapter.write({ key, source })).rejects.toThrow('Constraint');
  });

  it('launches no VM whose block was deleted or weakened', async () => {
    const { cloud, adapter, prepare, api } = await gcpStage();
    const prepared = await prepare();
    const path = `${inProject}/global/firewalls/${nameOf('novacron', key, 'block-out')}`;
    const rule = await api('GET', path);
    for (const change of [{ disabled: true }, { priority: 1_000 }, { targetTags: ['other'] }, null]) {
      await api('DELETE', path);
      if (change) await api('POST', `${inProject}/global/firewalls`, { ...rule, ...change });
      await expect(adapter.launch(prepared)).rejects.toThrow('would not be isolated');
    }
    const { id } = await adapter.launch(await prepare());
    expect(cloud.canSendOut(id)).toBe(false);
    await adapter.connect(prepared);
    expect(cloud.canSendOut(id)).toBe(true);
  });

  it('frees the quota of a revoked launch for the next one', async () => {
    const { cloud, adapter, prepare, failOnce } = await gcpStage();
    cloud.faults.gcp.quotas.SSD_TOTAL_GB = 2;
    const point = await adapter.write({ key, source });
    const first = await prepare([point, point]);
    failOnce(/instances.insert/, realError('POOL_EXHAUSTED'));
    await expect(adapter.launch(first)).rejects.toMatchObject({ kind: 'capacity' });
    await adapter.revoke(first);
    await adapter.revoke(first);
    expect(await adapter.launch(await prepare([point, point], 'next'))).toMatchObject({ power: 'running' });
  });
});

describe('ownership', () => {
  it('keeps backups that inherited the labels', async () => {
    const { cloud, adapter, prepare } = await gcpStage();
    await adapter.launch(await prepare());
    await cloud.createForeignCopies();
    const foreign = cloud.foreignResources();
    await sweep(adapter, key.run);
    expect([cloud.leftovers(), cloud.foreignResources()]).toEqual([[], foreign]);
    const copies = await adapter.unproven();
    expect(copies.map(({ kind }) => kind)).toEqual(['vm', 'disk', 'point']);
    for (const copy of copies) await expect(adapter.remove(copy)).rejects.toThrow('was not created by');
  });

  it('keeps a VM that was restored under its old names', async () => {
    const { cloud, adapter, prepare, api } = await gcpStage();
    const { id } = await adapter.launch(await prepare());
    const instance = await api('GET', `${inZone}/instances/${id}`);
    const { name, labels } = await api('GET', `${inZone}/disks/${nameOf('novacron', key, 'disk-0')}`);
    await api('POST', `${inProject}/global/snapshots`, { name, labels, sourceDisk: name });
    await sweep(adapter, key.run);
    await api('POST', `${inZone}/disks`, { name, labels, sourceSnapshot: name });
    await api('POST', `${inZone}/instances`, instance);
    expect([await sweep(adapter, key.run), cloud.runningVms()]).toEqual([[], [id]]);
  });

  it('removes what release 0.2.0 provably made, and reports the rest', async () => {
    const { cloud, adapter, api, upload, foreignVm } = await gcpStage();
    const sourceDisk = `${await foreignVm(Buffer.of(1))}-0`;
    const labels = tagsOf('novacron', key.run);
    const [network, exported, doubtful] = ['a', 'b', 'c'].map((part) => nameOf('novacron', key, part));
    await api('POST', `${inProject}/global/networks`,
      { name: network, description: JSON.stringify(labels), autoCreateSubnetworks: false });
    for (const name of [exported, doubtful]) await api('POST', `${inProject}/global/snapshots`, { name, labels, sourceDisk });
    await upload(`exports/${exported}`, Buffer.of(1));
    await sweep(adapter, key.run);
    expect(cloud.leftovers()).toEqual([`snapshots ${doubtful}`]);
    expect(await adapter.unproven(key.run)).toMatchObject([{ id: doubtful }]);
  });

  it('gives a VM to one of two clusters, and its copy to none', async () => {
    const { cloud, adapter, prepare } = await gcpStage();
    const { id } = await adapter.launch(await prepare());
    // The other cluster wins between this one's read and its write.
    cloud.faults.onRequest = async (operation) => {
      if (operation !== 'instances.setLabels') return undefined;
      cloud.faults.onRequest = () => undefined;
      await adapter.claim(id, 'c1');
      return undefined;
    };
    await expect(adapter.claim(id, 'c2')).rejects.toThrow('belongs to cluster c1');
    await adapter.unclaim(id, 'c2');
    await cloud.createForeignCopies();
    const [copy] = await adapter.unproven();
    expect([await adapter.holder(id), await adapter.holder(copy!.id)]).toEqual(['c1', null]);
    await adapter.unclaim(id, 'c1');
    expect(await adapter.holder(id)).toBeNull();
    expect(await adapter.owned()).toContainEqual({ kind: 'vm', id, run: key.run });
  });
});

describe('checks', () => {
  const shape = (diskGib: number, instanceType = 'e2-standard-4') =>
    ({ instanceType, firmware: 'uefi', diskBytes: [diskGib * gib] } as const);
  const found = async (adapter: CloudAdapter, ...args: Parameters<CloudAdapter['preflight']>) =>
    (await adapter.preflight(...args)).map(({ kind, detail }) => `${kind}: ${detail}`).join('\n');

  it('names each quota that a move or a whole plan exceeds', async () => {
    const { cloud, adapter, foreignVm } = await gcpStage();
    expect(await found(adapter, shape(1_000))).toMatch(/^quota: SSD_TOTAL_GB in us-central1: 0 of 500/);
    expect(await found(adapter, shape(300))).toBe('');
    expect(await found(adapter, shape(300), 'move-in', [shape(300)])).toMatch(/SSD_TOTAL_GB.*600/);
    expect(await found(adapter, shape(1, 'n2d-standard-48'))).toMatch(/^quota: N2D_CPUS/);
    await foreignVm(Buffer.of(1), 300 * gib);
    expect(await found(adapter, shape(300, 'c3-standard-4'), 'move-out')).toMatch(/^quota: SSD_TOTAL_GB.*300 of 500/);
    cloud.faults.gcp.quotas.CPUS_ALL_REGIONS = 4;
    expect(await found(adapter, shape(1))).toMatch(/^quota: CPUS_ALL_REGIONS in test-project/);
  });

  it('names settings that stop a move out or make a standby costly', async () => {
    const { cloud: { faults: { gcp } }, adapter } = await gcpStage();
    gcp.hasPrivateGoogleAccess = false;
    expect(await found(adapter, shape(1), 'move-out')).toMatch(/^rejected: .*Private Google Access/);
    expect(await found(adapter, undefined, 'standby')).toBe('');
    gcp.bucket.storageClass = 'COLDLINE';
    expect(await found(adapter, undefined, 'standby')).toMatch(/^rejected: .*COLDLINE/);
    gcp.bucket.versioning = { enabled: true };
    expect(await found(adapter, undefined, 'standby')).toMatch(/^rejected: .*versioning/);
    expect(await found(adapter, shape(1))).toBe('');
    gcp.bucket.retentionPolicy = { retentionPeriod: '60' };
    expect(await found(adapter, shape(1))).toMatch(/^rejected: .*retention policy/);
  });

  it('refuses to move out a VM that its group would recreate', async () => {
    const { adapter, api, prepare } = await gcpStage();
    const { parts } = await prepare();
    await api('POST', `${inZone}/instances`, {
      name: 'member', machineType: 'e2-micro', networkInterfaces: [{ subnetwork: 'vms' }],
      disks: [{ source: parts['disks'], boot: true }],
      metadata: { items: [{ key: 'created-by', value: 'projects/1/zones/us-central1-a/instanceGroupManagers/web' }] },
    });
    expect(await found(adapter, (await adapter.describe('member'))!, 'move-out')).toMatch(/^rejected: .*instance group web/);
  });

  it('refuses to move out a VM with a local SSD, already in the plan', async () => {
    const { adapter, api, prepare } = await gcpStage();
    await api('POST', `${inZone}/instances`, {
      name: 'fast', machineType: 'n2-standard-2', networkInterfaces: [{ subnetwork: 'vms' }],
      disks: [{ source: (await prepare()).parts['disks'], boot: true }, { type: 'SCRATCH', diskSizeGb: '375' }],
    });
    await expect(adapter.capture('fast', key)).rejects.toThrow('local SSD');
    expect(await found(adapter, (await adapter.describe('fast'))!, 'move-out')).toMatch(/^rejected: .*local SSD/);
  });

  it('marks special types, and describes those that only an adopted VM can have', async () => {
    const { adapter } = await gcpStage();
    const special = (await adapter.instanceTypes()).filter(({ isGeneral }) => !isGeneral);
    expect(new Set(special.map(({ name }) => name.split('-')[1]))).toEqual(new Set(['megamem', 'ultramem']));
    const sizes = {
      'c3-standard-4': [4, 16], 'n4-standard-2': [2, 8], 'custom-6-8192': [6, 8], 'e2-custom-small-3072': [2, 3],
      'n2-custom-2-32768-ext': [2, 32], 't2a-standard-1': null, 'absent': null,
    };
    for (const [name, size] of Object.entries(sizes)) {
      const type = await adapter.describeType(name);
      expect(type && [type.vcpus, type.memoryBytes / gib], name).toEqual(size);
    }
  });
});

it('gets only answers that fit the discovery documents', async () => {
  const answered: { operation: string; request: WireRequest; answer: object | undefined }[] = [];
  const { adapter, instanceType } = await cloudStage('gcp', {
    onAnswer: ({ operation, request, answer: { status, body } }) => void answered.push(
      { operation, request, answer: status === 200 && typeof body === 'string' ? JSON.parse(body) : undefined }),
  });
  const { steps } = await runConformance(adapter, { run: 'models', instanceType });
  expect(steps.filter(({ passed }) => !passed)).toEqual([]);
  expect([...new Set(answered.flatMap(({ request, answer }) => gcpProblems(request, answer)))]).toEqual([]);
  const { request, answer } = answered.findLast((one) => one.operation === 'disks.get' && one.answer)!;
  expect(gcpProblems(request, { ...answer, sizeGb: 1, status: 'FINE', kind: 'disk', size: '1' })).toHaveLength(4);
});
