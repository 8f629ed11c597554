/** What the Azure adapter finds out before anything is uploaded or shut down. */
import { expect, it, vi } from 'vitest';
import { minimalPolicy, openCloud, sweep } from '../../../../cloud-adapters/index.ts';
import type { CloudFinding, VmShape } from '../../../../contracts/cloud/adapter.ts';
import { gib } from '../../../../contracts/units.ts';
import { azureStage, run } from '../../../support/azure/stage.ts';

vi.mock('node:timers/promises', () => import('../../../support/cloud-campaign/clock.ts'));

const vm: VmShape = { instanceType: 'Standard_D2s_v5', firmware: 'uefi', diskBytes: [gib, gib] };
const text = (found: CloudFinding[]) => found.map(({ kind, detail }) => `${kind}: ${detail}`).join('\n');

it.each([
  ['move-in', { storageLocation: 'westus' }, /^rejected: .*testaccount is in westus/],
  ['move-in', { quotas: { standardDsv5Family: 3 } }, /^quota: standardDsv5Family.* 4$/],
  ['move-in', { quotas: { StandardSSDDiskCount: 3 } }, /^quota: StandardSSDDiskCount/],
  ['move-in', { quotas: { virtualMachines: 1 } }, /^quota: virtualMachines/],
  ['move-in', { storageSku: 'Premium_LRS' }, /^$/],
  ['standby', { storageSku: 'Premium_LRS' }, /^rejected: .*premium/],
  ['standby', { hasVersioning: true }, /^$/],
  ['move-out', { quotas: { cores: 0 }, storageLocation: 'westus', sizes: [] }, /^$/],
  ['move-out', { quotas: { StandardSnapshotCount: 3 } }, /^quota: StandardSnapshotCount/],
] as const)('checks a %s of two VMs with %j', async (purpose, settings, expected) => {
  const { cloud, adapter } = await azureStage();
  Object.assign(cloud.faults.azure, settings);
  expect(text(await adapter.preflight(vm, purpose, [vm]))).toMatch(expected);
});

it('names a missing account or group, a full or delegated subnet, and too large a boot disk', async () => {
  const { adapter, user: { config, network, group, groupId } } = await azureStage();
  for (const change of [{ storageAccount: 'absent' }, { securityGroup: `${groupId}/providers/Microsoft.Network/networkSecurityGroups/absent` }]) {
    expect(text(await (await openCloud({ ...config, ...change })).preflight())).toMatch(/^not-found: .*absent/);
  }
  expect(text(await adapter.preflight({ ...vm, diskBytes: [4096 * gib] }))).toMatch(/^rejected: .*boot disk/);
  for (const [subnet, expected] of [[{ addressPrefix: '10.0.0.0/29' }, /^quota: addresses/], [{ delegations: [{ name: 'web' }] }, /delegated/]] as [object, RegExp][]) {
    await network.virtualNetworks.createOrUpdate(group, 'main', { location: 'eastus', subnets: [{ name: 'vms', ...subnet }] }).submitted();
    expect(text(await adapter.preflight(vm, 'move-in', [vm, vm, vm]))).toMatch(expected);
  }
});

it.each([
  ['an adopted', {}, /^$/],
  ['an adopted', { MaxResourceVolumeMB: 4096 }, /^rejected: .*temporary disk.*novacron-local-disks=discard/],
  ['an adopted', { NvmeDiskSizeInMiB: 112_640 }, /^rejected: .*local NVMe/],
  ['an adopted', null, /^rejected: .*may have local disks/],
  ['its own', { MaxResourceVolumeMB: 4096 }, /^$/],
  ['its own', { MaxResourceVolumeMB: 4096, NvmeDiskSizeInMiB: 112_640 }, /^rejected: .*local NVMe/],
] as const)('checks what the stop erases of %s VM whose size has %j', async (origin, capabilities, expected) => {
  const { cloud: { faults: { azure } }, adapter, prepare, user: { compute: { virtualMachines }, group } } = await azureStage();
  const source = { ...await adapter.launch(await prepare()), ...!capabilities && { instanceType: 'Standard_A0' } };
  azure.sizes = azure.sizes.map((size) => ({ ...size, capabilities: capabilities ?? {} }));
  const setTags = (tags: Record<string, string>) => virtualMachines.update(group, source.id, { tags }).submitted();
  if (origin === 'an adopted') await setTags({ team: 'shop' });
  expect(text(await adapter.preflight(source, 'move-out'))).toMatch(expected);
  await setTags({ 'novacron-local-disks': 'discard' });
  expect(await adapter.preflight(source, 'move-out')).toEqual([]);
  await setTags({ team: 'shop' });
  await adapter.stop(source.id, true);
  expect(await adapter.preflight(source, 'move-out')).toEqual([]);
});

it('offers only sizes that can boot the guest, and describes the others for adoption', async () => {
  const { adapter } = await azureStage();
  const offered = Object.fromEntries((await adapter.instanceTypes()).map((type) => [type.name.slice(9), type]));
  expect(offered).toMatchObject({ 'E4-2s_v5': { vcpus: 2, isGeneral: false }, NC4as_T4_v3: { isGeneral: false }, D2s_v5: { isGeneral: true } });
  for (const name of ['D2as_v5', 'D2as_v6', 'DC2as_v5']) {
    expect(offered).not.toHaveProperty(name);
    expect(await adapter.describeType(`standard_${name}`)).toMatchObject({ vcpus: 2, memoryBytes: 8 * gib });
  }
  expect(await adapter.describeType('Standard_D2ps_v5')).toBeNull();
});

it('prints the right to follow disk operations, and demands nothing beyond the role of 0.2.0', async () => {
  const { cloud, adapter, prepare } = await azureStage();
  const diskOperations = 'Microsoft.Compute/locations/diskOperations/read';
  expect(JSON.stringify(minimalPolicy(cloud.config))).toContain(diskOperations);
  cloud.faults.deniedPermissions = [
    ...['read', 'blobServices/read', 'blobServices/containers/blobs/deleteBlobVersion/action'].map((right) => `Microsoft.Storage/storageAccounts/${right}`),
    'Microsoft.Network/publicIPAddresses/read', diskOperations,
  ];
  for (const purpose of ['move-in', 'move-out', 'standby'] as const) expect(await adapter.preflight(vm, purpose)).toEqual([]);
  // Where Azure enforces this right, 0.2.0 did not work either.
  cloud.faults.deniedPermissions.pop();
  await adapter.claim((await adapter.launch(await prepare())).id, 'c1');
  await sweep(adapter, run);
  expect(cloud.leftovers()).toEqual([]);
});
