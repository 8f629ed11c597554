/** What the subscription's owner sees and does, past the API. */
import { statSync } from 'node:fs';
import { copyFile } from '../disk-files.ts';
import type { AccountView } from '../test-cloud.ts';
import { randomHex } from '../world.ts';
import { idOf } from './resources.ts';
import type { Resource, ResourceGroup } from './resources.ts';

export const instanceType = 'Standard_B1s';
export const subnet = `${idOf('virtualNetworks', 'main')}/subnets/vms`;

/** Returns the function that starts it. */
function addVm(group: ResourceGroup, name: string, disks: Resource[], tags?: object) {
  const [osDisk, ...dataDisks] =
    disks.map(({ id }) => ({ createOption: 'Attach', managedDisk: { id } }));
  const address = group.addForeign('publicIPAddresses', name, { ipAddress: '203.0.113.7' });
  const nic = group.addForeign('networkInterfaces', name, { ipConfigurations: [
    { properties: { subnet: { id: subnet }, publicIPAddress: { id: address.id } } },
  ] }, tags);
  group.creators['networkInterfaces']?.(nic);
  return group.creators['virtualMachines']?.(group.addForeign('virtualMachines', name, {
    hardwareProfile: { vmSize: instanceType },
    networkProfile: { networkInterfaces: [{ id: nic.id }] },
    diagnosticsProfile: { bootDiagnostics: { enabled: true } },
    ...osDisk
      && { storageProfile: { osDisk, dataDisks: dataDisks.map((one, lun) => ({ ...one, lun })) } },
  }, tags));
}

async function createVm(group: ResourceGroup, diskFiles: readonly string[]): Promise<string> {
  const name = `foreign-${randomHex(6)}`;
  const disks = await Promise.all(diskFiles.map(async (file, index) => {
    const disk = group.addForeign('disks', `${name}-${index}`,
      { osType: 'Linux', creationData: { createOption: 'FromImage' } });
    const sizeBytes = Math.ceil(statSync(file).size / 2 ** 30) * 2 ** 30;
    await copyFile(file, group.addData(disk, sizeBytes), sizeBytes);
    return disk;
  }));
  await addVm(group, name, disks, { 'novacron-local-disks': 'discard' })?.();
  return name;
}

/** Nobody reads the copies, so they have no content. */
function createCopies(group: ResourceGroup): void {
  const suffix = `-copy${randomHex(4)}`;
  const copy = ({ id, tags, properties }: Resource, type: string, name: string): Resource =>
    group.addForeign(type, name, {
      ...properties,
      ...properties.creationData
        && { creationData: { createOption: 'Copy', sourceResourceId: id } },
    }, tags);
  for (const original of [...group.resources.values()].filter(({ isForeign }) => !isForeign)) {
    const { type, name, tags, uses } = original;
    // A name is unique only within its type.
    if (type === 'disks') copy(original, 'snapshots', name);
    if (type === 'virtualMachines') {
      const disks = uses.slice(1).map((id) => group.referenced(id));
      addVm(group, name + suffix, disks.map((one) => copy(one, 'disks', one.name + suffix)), tags);
    } else if (type !== 'networkInterfaces') copy(original, type, name + suffix);
  }
  group.storage.createForeignCopies(suffix);
}

/** A disk is billed by its size, and a snapshot here by all of its data. */
const billedBytes = ({ type, data }: Resource): number => (type === 'snapshots' && data
  ? 512 * (statSync(data.file, { throwIfNoEntry: false })?.blocks ?? 0) : data?.sizeBytes ?? 0);

export function accountView(group: ResourceGroup): AccountView {
  const { resources, storage } = group;
  const listed = (isForeign: boolean): string[] => [
    ...[...resources.values()].filter((resource) => resource.isForeign === isForeign)
      .map(({ type, name }) => `${type} ${name}`),
    ...[...storage.blobs]
      .filter(([, blob]) => blob.states().some((state) => Boolean(state.isForeign) === isForeign))
      .map(([path]) => `blob ${path}`),
  ];
  return {
    leftovers: () => listed(false),
    foreignResources: () => listed(true),
    createForeignVm: (diskFiles) => createVm(group, diskFiles),
    createForeignCopies: async () => createCopies(group),
    canSendOut: (vm) => group.canSendOut(vm),
    billedBytes: () => [
      ...[...resources.values()].map(billedBytes),
      ...[...storage.blobs.values()].map((blob) => blob.billedBytes()),
    ].reduce((sum, bytes) => sum + bytes, 0),
  };
}
