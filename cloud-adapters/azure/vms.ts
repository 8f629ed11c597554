/** Azure VMs and their networks: preparation, launch and power. */
import { buffer } from 'node:stream/consumers';
import type { VirtualMachine } from '@azure/arm-compute';
import type { SecurityRule } from '@azure/arm-network';
import type {
  CloudKey, CloudVm, IsolatedNetwork, Power, PrepareRequest, PreparedVm,
} from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { nameOf, tagsOf } from '../naming.ts';
import { ifFound, ignoring, present, shutdownMsMax } from '../session.ts';
import { ensure, failedOperation, operate } from './account.ts';
import type { Azure } from './account.ts';

const consoleBytesMax = 256 * 1024;

/** The resource group and the name in a resource id. */
const located = (id: string): [string, string] =>
  [id.split('/')[4] ?? '', id.split('/').at(-1) ?? ''];

const findVm = ({ session, compute, group }: Azure, name: string) =>
  ifFound(session.read('virtualMachines.get', (abortSignal) =>
    compute.virtualMachines.get(group, name, { expand: 'instanceView', abortSignal })));

export async function requireVm(azure: Azure, name: string): Promise<VirtualMachine> {
  const vm = await findVm(azure, name);
  if (vm !== undefined) return vm;
  throw new CloudError('not-found', `VM ${name} is not in resource group ${azure.group}`);
}

/** Resource ids, the OS disk first. */
export const disksOf = ({ storageProfile: profile }: VirtualMachine): string[] =>
  [profile?.osDisk, ...(profile?.dataDisks ?? []).toSorted((a, b) => a.lun - b.lun)]
    .map((disk) => present(disk?.managedDisk?.id, 'a managed disk'));

const statusOf = ({ instanceView }: VirtualMachine, prefix: string) =>
  instanceView?.statuses?.find(({ code }) => code?.startsWith(prefix));

const powers: Record<string, Power> = {
  running: 'running', stopping: 'stopping', deallocating: 'stopping', stopped: 'stopped',
  deallocated: 'stopped',
};

const powerOf = (vm: VirtualMachine): Power =>
  powers[statusOf(vm, 'PowerState/')?.code?.split('/')[1] ?? ''] ?? 'starting';

export async function describe(azure: Azure, id: string): Promise<CloudVm | null> {
  const { session, compute, network } = azure;
  const vm = await findVm(azure, id);
  if (vm === undefined) return null;
  const disks = await Promise.all(disksOf(vm).map((disk) =>
    session.read('disks.get', (abortSignal) =>
      compute.disks.get(...located(disk), { abortSignal }))));
  const nic = await session.read('networkInterfaces.get', (abortSignal) =>
    network.networkInterfaces.get(
      ...located(vm.networkProfile?.networkInterfaces?.[0]?.id ?? ''), { abortSignal }));
  return {
    id, power: powerOf(vm), instanceType: vm.hardwareProfile?.vmSize ?? '',
    firmware: disks[0]?.hyperVGeneration === 'V2' ? 'uefi' : 'bios',
    diskBytes: disks.map(({ diskSizeBytes = 0 }) => diskSizeBytes),
    privateAddress: nic.ipConfigurations?.[0]?.privateIPAddress ?? null,
  };
}

/** A security group that denies traffic from or to the given addresses. */
async function denyingGroup(
  azure: Azure, key: CloudKey, part: string, rules: readonly ['Inbound' | 'Outbound', string][],
): Promise<string> {
  const securityRules = rules.map(([direction, peer], index): SecurityRule => ({
    name: `deny-${index}`, priority: 100 + index, access: 'Deny', direction, protocol: '*',
    sourcePortRange: '*', destinationPortRange: '*',
    sourceAddressPrefix: direction === 'Inbound' ? peer : '*',
    destinationAddressPrefix: direction === 'Inbound' ? '*' : peer,
  }));
  return (await ensure(azure, ['networkSecurityGroups', azure.network.networkSecurityGroups],
    { name: nameOf(azure.config.owner, key, part), key, body: { securityRules } })).id;
}

/** A wildcard does not cover Azure's resolver, which would be a way out. */
const resolver: ['Outbound', string] = ['Outbound', 'AzurePlatformDNS'];

export async function isolate(azure: Azure, key: CloudKey): Promise<IsolatedNetwork> {
  const firewall =
    await denyingGroup(azure, key, 'isolation', [['Outbound', 'Internet'], resolver]);
  const { id } = await ensure(azure, ['virtualNetworks', azure.network.virtualNetworks], {
    name: nameOf(azure.config.owner, key, 'network'), key,
    body: {
      addressSpace: { addressPrefixes: ['10.0.0.0/16'] },
      subnets: [{ name: 'isolated', addressPrefix: '10.0.0.0/20', defaultOutboundAccess: false }],
    },
  });
  return { network: id, subnet: `${id}/subnets/isolated`, firewall };
}

export async function prepare(azure: Azure, request: PrepareRequest): Promise<PreparedVm> {
  const { config, compute, container, storageAccountId } = azure;
  const { key, firmware, network } = request;
  const disks = await Promise.all(request.disks.map(({ id }, index) =>
    ensure(azure, ['disks', compute.disks], {
      name: nameOf(config.owner, key, `disk-${index}`), key,
      body: {
        sku: { name: 'StandardSSD_LRS' },
        creationData:
          { createOption: 'Import', storageAccountId, sourceUri: container.getBlobClient(id).url },
        ...index > 0
          ? {} : { osType: 'Linux', hyperVGeneration: firmware === 'uefi' ? 'V2' : 'V1' },
      },
    })));
  const firewall = network?.firewall
    ?? await denyingGroup(azure, key, 'block', [['Inbound', '*'], ['Outbound', '*'], resolver]);
  const nic = await ensure(azure, ['networkInterfaces', azure.network.networkInterfaces], {
    name: nameOf(config.owner, key, 'nic'), key,
    body: {
      networkSecurityGroup: { id: firewall },
      ipConfigurations: [{ name: 'primary', subnet: { id: network?.subnet ?? config.subnet } }],
    },
  });
  return { ...request, parts: { nic: nic.id, disks: disks.map(({ id }) => id).join(' ') } };
}

async function awaitRunning(azure: Azure, name: string): Promise<void> {
  await azure.session.until(`VM ${name} to run`, async () => {
    const vm = await requireVm(azure, name);
    const { code, message } = statusOf(vm, 'ProvisioningState/failed') ?? {};
    if (code !== undefined) throw failedOperation(`VM ${name}`, code.split('/')[2], message);
    if (powerOf(vm) !== 'stopped') return powerOf(vm) === 'running';
    throw new CloudError('rejected', `VM ${name} is stopped`);
  }, shutdownMsMax);
}

export async function launch(azure: Azure, { key, instanceType, parts }: PreparedVm):
Promise<CloudVm> {
  const { config, compute, group } = azure;
  const name = nameOf(config.owner, key, 'vm');
  // Attached disks need no provisioning agent in the guest.
  const [osDisk, ...dataDisks] = (parts['disks'] ?? '').split(' ')
    .map((id) => ({ createOption: 'Attach', deleteOption: 'Delete', managedDisk: { id } }));
  const vm: VirtualMachine = {
    location: config.region, tags: tagsOf(config.owner, key.run),
    hardwareProfile: { vmSize: instanceType },
    storageProfile: {
      osDisk: { ...present(osDisk, 'a disk'), osType: 'Linux' },
      dataDisks: dataDisks.map((disk, lun) => ({ ...disk, lun })),
    },
    networkProfile: { networkInterfaces: [{ id: present(parts['nic'], 'a NIC') }] },
    diagnosticsProfile: { bootDiagnostics: { enabled: true } },
  };
  // A VM that found no capacity still exists, and only another PUT makes Azure try again.
  const hasFailed = (await findVm(azure, name))?.provisioningState === 'Failed';
  const condition = hasFailed ? {} : { ifNoneMatch: '*' };
  await ignoring(operate(azure, 'virtualMachines.createOrUpdate', (options) =>
    compute.virtualMachines.createOrUpdate(group, name, vm, { ...options, ...condition })),
  'PreconditionFailed');
  await awaitRunning(azure, name);
  return present(await describe(azure, name), `VM ${name}`);
}

/** No VM can be created without the NIC, and Azure refuses to delete one that a VM has claimed. */
export async function revoke(azure: Azure, { key, parts }: PreparedVm): Promise<void> {
  const { config, compute, network, group } = azure;
  const name = nameOf(config.owner, key, 'vm');
  await azure.session.until(`the launch ${name} to settle`, async () => {
    await ifFound(operate(azure, 'virtualMachines.delete', (options) =>
      compute.virtualMachines.delete(group, name, options)));
    const deleted = ifFound(operate(azure, 'networkInterfaces.delete', (options) =>
      network.networkInterfaces.delete(...located(parts['nic'] ?? ''), options)));
    return await ignoring(deleted.then(() => true), 'NicInUse', 'NicReservedForAnotherVm');
  }, shutdownMsMax);
}

export async function connect(azure: Azure, { parts, network }: PreparedVm): Promise<void> {
  if (network !== undefined) throw new CloudError('rejected', 'the VM is in an isolated network');
  const { networkInterfaces } = azure.network;
  const place = located(parts['nic'] ?? '');
  const nic = await azure.session.read('networkInterfaces.get', (abortSignal) =>
    networkInterfaces.get(...place, { abortSignal }));
  const { securityGroup: id } = azure.config;
  if (id === undefined) delete nic.networkSecurityGroup;
  else nic.networkSecurityGroup = { id };
  await operate(azure, 'networkInterfaces.createOrUpdate', (options) =>
    networkInterfaces.createOrUpdate(...place, nic, options));
}

export async function readConsole(azure: Azure, name: string): Promise<string> {
  const { session, compute, group } = azure;
  const { serialConsoleLogBlobUri: url } =
    await session.read('virtualMachines.retrieveBootDiagnosticsData', (abortSignal) =>
      compute.virtualMachines.retrieveBootDiagnosticsData(group, name, { abortSignal }));
  if (url === undefined) return '';
  const log = await ifFound(session.read('GetBlob', async (abortSignal) => {
    const { readableStreamBody } =
      await azure.signedBlob(url).download(0, undefined, { abortSignal });
    return await buffer(present(readableStreamBody, 'the log'));
  }));
  // The log is a page blob, padded with zeros.
  return (log?.toString() ?? '').replaceAll('\0', '').slice(-consoleBytesMax);
}

/** Deallocates it, because a VM that is only powered off is still billed. */
export async function stop(azure: Azure, name: string, force: boolean): Promise<void> {
  const { compute: { virtualMachines }, group } = azure;
  if (force && powerOf(await requireVm(azure, name)) !== 'stopped') {
    await operate(azure, 'virtualMachines.powerOff', (options) =>
      virtualMachines.powerOff(group, name, { ...options, skipShutdown: true }));
  }
  await operate(azure, 'virtualMachines.deallocate', (options) =>
    virtualMachines.deallocate(group, name, options));
}

export async function start(azure: Azure, name: string): Promise<void> {
  await azure.session.until(`VM ${name} to finish stopping`, async () =>
    powerOf(await requireVm(azure, name)) !== 'stopping', shutdownMsMax);
  await operate(azure, 'virtualMachines.start', (options) =>
    azure.compute.virtualMachines.start(azure.group, name, options));
}
