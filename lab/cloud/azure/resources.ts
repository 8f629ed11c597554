/** Disks, snapshots, networks and VMs, after the Compute and Network REST references. */
import { randomInt } from 'node:crypto';
import { rmSync, statSync } from 'node:fs';
import { runCommand } from '../../command.ts';
import { copyFile, readAt } from '../disk-files.ts';
import { randomHex, refuse } from '../world.ts';
import type { World } from '../world.ts';
import { BlobService, storageAccount } from './blobs.ts';

export const location = 'eastus';
export const subscription = '00000000-0000-0000-0000-000000000001';
export const groupId = `/subscriptions/${subscription}/resourceGroups/test`;
export const idOf = (type: string, name: string): string =>
  `${groupId}/providers/Microsoft.${/etwork/.test(type) ? 'Network' : 'Compute'}/${type}/${name}`;

/** Name, vCPUs and GiB of memory. */
export const sizes = ([
  ['B1s', 1, 1], ['B1ms', 1, 2], ['B2s', 2, 4], ['B2ms', 2, 8], ['B4ms', 4, 16], ['D2s_v3', 2, 8],
  ['D4s_v3', 4, 16], ['D8s_v3', 8, 32], ['D2s_v5', 2, 8], ['D4s_v5', 4, 16], ['D8s_v5', 8, 32],
  ['D16s_v5', 16, 64], ['E2s_v5', 2, 16], ['E4s_v5', 4, 32], ['F2s_v2', 2, 4], ['F4s_v2', 4, 8],
] as const).map(([name, vcpus, memoryGib]) => ({ name: `Standard_${name}`, vcpus, memoryGib }));

type Reference = { id: string };
type AttachedDisk = { createOption: string; deleteOption?: string; managedDisk: Reference };

/** The properties of all types that the rules below read. */
export interface Properties {
  provisioningState?: string;
  creationData?: {
    createOption: string; sourceUri?: string; storageAccountId?: string; sourceResourceId?: string;
  };
  diskSizeBytes?: number; osType?: string; hyperVGeneration?: string; incremental?: boolean;
  securityRules?: { properties: Record<string, string | number> }[];
  subnets?: { name: string }[];
  networkSecurityGroup?: Reference;
  ipConfigurations?: { properties: { subnet: Reference; privateIPAddress?: string } }[];
  hardwareProfile?: { vmSize: string };
  storageProfile?: { osDisk: AttachedDisk; dataDisks?: AttachedDisk[] };
  networkProfile?: { networkInterfaces: Reference[] };
  diagnosticsProfile?: { bootDiagnostics?: { enabled?: boolean } };
  osProfile?: object;
}

export interface Resource {
  readonly id: string;
  readonly name: string;
  readonly type: string;
  tags?: object | undefined;
  properties: Properties;
  /** Ids of the resources that cannot be deleted before this one. */
  uses: string[];
  isForeign: boolean;
  failure?: string;
  data?: { file: string; sizeBytes: number; lineage: string; createdMs: number };
  signature?: string | undefined;
}

/** Checks a PUT at once, and returns the part of it that runs in the background. */
type Creator = (resource: Resource) => () => unknown;

const invalid = (message: string): never => refuse(400, 'InvalidParameter', message);
const nothing = (): void => undefined;

export class ResourceGroup {
  readonly resources = new Map<string, Resource>();
  readonly world: World;
  readonly storage: BlobService;

  constructor(world: World) {
    this.world = world;
    this.storage = new BlobService(world);
  }

  all = (type: string): Resource[] =>
    [...this.resources.values()].filter((resource) => resource.type === type);

  /** A reference in a request body. */
  referenced(id: string | undefined): Resource {
    const resource = this.resources.get(id ?? '')
      ?? refuse(400, 'InvalidResourceReference', `Resource ${id} was not found.`);
    if (resource.properties.provisioningState === 'Succeeded') return resource;
    return refuse(429, 'RetryableError', `Resource ${id} is not in the Succeeded state.`);
  }

  vcpusUsed = (): number => this.all('virtualMachines')
    .filter(({ name }) => (this.world.machines.get(name)?.power ?? 'stopped') !== 'stopped')
    .reduce((sum, vm) => sum + this.sizeOf(vm).vcpus, 0);

  sizeOf = ({ properties }: Resource) => sizes.find(({ name }) =>
    name === properties.hardwareProfile?.vmSize) ?? invalid('The VM size is not valid.');

  /** Checks the quota at once; the returned function finds out about capacity later. */
  allocate(vm: Resource): () => void {
    const { vcpuQuota, hasCapacity } = this.world.faults;
    if (this.vcpusUsed() + this.sizeOf(vm).vcpus > vcpuQuota) {
      refuse(409, 'OperationNotAllowed', 'Operation could not be completed as it results in '
        + 'exceeding approved Total Regional Cores quota.');
    }
    return () => hasCapacity || refuse(200, 'AllocationFailed', 'There is not enough capacity.');
  }

  addData(resource: Resource, sizeBytes: number, lineage = randomHex(8)): string {
    resource.data = { file: this.world.newPath(), sizeBytes, lineage, createdMs: Date.now() };
    resource.properties.diskSizeBytes = sizeBytes;
    return resource.data.file;
  }

  readonly creators: Record<string, Creator> = {
    disks: (disk) => this.#importDisk(disk),
    snapshots: (snapshot) => this.#snapshot(snapshot),
    virtualMachines: (vm) => this.#createVm(vm),
    virtualNetworks: () => nothing,
    networkSecurityGroups: ({ properties: { securityRules = [] } }) =>
      (securityRules.every(({ properties: { priority = 0 } }) =>
        +priority >= 100 && +priority <= 4096)
        ? nothing : refuse(400, 'SecurityRuleInvalidPriority', 'A priority is from 100 to 4096.')),
    networkInterfaces: (nic) => {
      const { ipConfigurations, networkSecurityGroup: group } = nic.properties;
      const address =
        ipConfigurations?.[0]?.properties ?? invalid('An IP configuration is missing.');
      const [networkId, subnet] = address.subnet.id.split('/subnets/');
      const network = this.referenced(networkId);
      if (!network.properties.subnets?.some(({ name }) => name === subnet)) {
        invalid('No such subnet.');
      }
      nic.uses = [network.id, ...group ? [this.referenced(group.id).id] : []];
      address.privateIPAddress ??= `10.0.${randomInt(16)}.${randomInt(4, 250)}`;
      return nothing;
    },
  };

  /** Checks a DELETE at once, and returns its background part. */
  deleter(resource: Resource): () => Promise<void> {
    const user = [...this.resources.values()].find(({ uses }) => uses.includes(resource.id));
    if (user !== undefined) {
      const [status, code] = resource.type === 'disks' ? [409, 'OperationNotAllowed']
        : [400, { networkInterfaces: 'NicInUse', virtualNetworks: 'InUseSubnetCannotBeDeleted' }[
          resource.type] ?? 'InUseNetworkSecurityGroupCannotBeDeleted'];
      refuse(status, code, `${resource.name} is in use by ${user.id}.`);
    }
    if (resource.signature !== undefined) {
      refuse(409, 'OperationNotAllowed', 'There is an active shared access signature.');
    }
    return async () => {
      await this.world.machines.get(resource.name)?.stop(true);
      const { osDisk, dataDisks = [] } = resource.properties.storageProfile ?? {};
      const disks = [osDisk, ...dataDisks].filter((disk) => disk?.deleteOption === 'Delete');
      for (const id of [resource.id, ...disks.map((disk) => disk?.managedDisk.id ?? '')]) {
        const file = this.resources.get(id)?.data?.file;
        if (file !== undefined) void this.world.idle().then(() => rmSync(file, { force: true }));
        this.resources.delete(id);
      }
    };
  }

  #importDisk(disk: Resource): () => Promise<void> {
    const { createOption, sourceUri = '', storageAccountId } = disk.properties.creationData ?? {};
    if (createOption !== 'Import' || !storageAccountId?.endsWith(`/${storageAccount}`)) {
      invalid('An import needs sourceUri and storageAccountId.');
    }
    const blob = this.storage.find(new URL(sourceUri));
    const sizeBytes = statSync(blob.file).size - 512;
    const file = this.addData(disk, sizeBytes);
    return async () => {
      const footer = readAt(blob.file, sizeBytes, 512);
      // QEMU is a second reader of the footer, and checks its checksum.
      const info = await runCommand(['qemu-img', 'info', '--output=json', '--image-opts',
        `driver=vpc,force_size_calc=current_size,file.filename=${blob.file}`]).catch(() => '{}');
      if (footer.readUInt32BE(60) !== 2 || JSON.parse(info)['virtual-size'] !== sizeBytes
        || sizeBytes % 2 ** 20 !== 0 || sizeBytes < 20 * 2 ** 20) {
        refuse(200, 'InvalidVhd', 'The blob is not a fixed VHD of a whole number of MiB.');
      }
      await copyFile(blob.file, file, sizeBytes);
    };
  }

  #snapshot(snapshot: Resource): () => Promise<void> {
    const disk = this.referenced(snapshot.properties.creationData?.sourceResourceId);
    const { file, sizeBytes, lineage } = disk.data ?? invalid('The source is not a disk.');
    if (this.all('snapshots').filter(({ data }) =>
      data?.lineage === lineage && Date.now() - data.createdMs < 300_000).length >= 7) {
      refuse(429, 'TooManyRequests', 'A disk allows 7 incremental snapshots in 5 minutes.');
    }
    const copy =
      this.addData(snapshot, sizeBytes, snapshot.properties.incremental ? lineage : undefined);
    const machine = [...this.world.machines.values()].find(({ spec }) => spec.disks.includes(file));
    return () => machine?.snapshot([[file, copy]]) ?? copyFile(file, copy);
  }

  /** Isolation means that the NIC's group denies everything or the Internet. */
  #isReachable(nicId: string): boolean {
    const group = this.resources.get(nicId)?.properties.networkSecurityGroup;
    return !this.resources.get(group?.id ?? '')?.properties.securityRules?.some(
      ({ properties: rule }) => rule['access'] === 'Deny' && rule['direction'] === 'Outbound'
        && ['*', 'Internet'].includes(String(rule['destinationAddressPrefix'])));
  }

  #createVm(vm: Resource): () => Promise<void> {
    const { storageProfile, networkProfile, osProfile } = vm.properties;
    const { osDisk, dataDisks = [] } = storageProfile ?? invalid('storageProfile is missing.');
    if (osDisk.createOption !== 'Attach' || osProfile) {
      invalid('An attached disk has no osProfile.');
    }
    const disks = [osDisk, ...dataDisks].map(({ managedDisk }) => this.referenced(managedDisk.id));
    if (disks[0]?.properties.osType === undefined) {
      invalid('The disk has no operating system type.');
    }
    const nic = this.referenced(networkProfile?.networkInterfaces[0]?.id);
    const findCapacity = this.allocate(vm);
    vm.uses = [nic.id, ...disks.map(({ id }) => id)];
    return async () => {
      findCapacity();
      if (!this.resources.has(vm.id)) return;
      await this.world.addMachine(vm.name, {
        disks: disks.map(({ data }) => data?.file ?? ''),
        isUefi: disks[0]?.properties.hyperVGeneration === 'V2',
        isReachable: () => this.#isReachable(nic.id),
      }).start();
    };
  }
}
