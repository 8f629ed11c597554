/** Checks of an Azure subscription that create nothing. */
import type { Usage } from '@azure/arm-compute';
import type { CloudFinding, CloudPurpose, VmShape } from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { gib } from '../../contracts/units.ts';
import { findings, ifAllowed, ifFound } from '../session.ts';
import { checkQuota, checkType } from '../shape.ts';
import type { Azure } from './account.ts';
import { fromAzure, isOldVersion, listBlobs } from './blobs.ts';
import { checkLocalDisks } from './local-disks.ts';
import { getFirewall } from './network.ts';
import { getJson, isSame, listAll, located } from './operations.ts';
import { deleteVersions, requiredActions } from './policy.ts';
import { canDeleteVersions, missingRights } from './rights.ts';
import { instanceTypes } from './sizes.ts';

const bootDiskBytesMax = 4095 * gib;
const reservedAddressCount = 5;

const { storage: storageActions = [], other: groupActions = [] } = Object.groupBy(requiredActions,
  (action) => (action.startsWith('Microsoft.Storage/') ? 'storage' : 'other'));

const sum = (amounts: number[]): number => amounts.reduce((total, one) => total + one, 0);

async function checkRights(azure: Azure, scope: string, actions: readonly string[]): Promise<void> {
  const missing = await missingRights(azure, scope, actions);
  if (missing.length > 0) throw new CloudError('denied', `${missing.join(', ')} on ${scope}`);
}

/** The rights on the configured group say nothing of a network in another. */
async function checkJoin(azure: Azure, id: string, type: string): Promise<void> {
  if (isSame(located(id)[0], azure.group)) return;
  const action = `Microsoft.Network/${type}/join/action`;
  const missing = await ifAllowed(missingRights(azure, id, [action]));
  if (missing?.length) throw new CloudError('denied', `${action} on ${id}`);
}

async function checkSubnet(azure: Azure, needed: number): Promise<void> {
  const { session, network, config } = azure;
  const [, group, name, wanted] =
    /resourceGroups\/([^/]+)\/.*\/virtualNetworks\/([^/]+)\/subnets\/([^/]+)$/i
      .exec(config.subnet) ?? [];
  if (group === undefined || name === undefined) {
    throw new CloudError('rejected', `subnet ${config.subnet} is not a subnet's resource id`);
  }
  const { location, subnets } = await session.read('virtualNetworks.get', (abortSignal) =>
    network.virtualNetworks.get(group, name, { abortSignal }));
  const subnet = subnets?.find((found) => isSame(found.name, wanted));
  if (subnet === undefined || !isSame(location, config.region)) {
    throw new CloudError('not-found',
      `network ${name} has no subnet ${wanted} in ${config.region}`);
  }
  if (subnet.delegations?.length) {
    throw new CloudError('rejected', `subnet ${wanted} is delegated to a service; choose another`);
  }
  await checkJoin(azure, config.subnet, 'virtualNetworks/subnets');
  // With several ranges, or with IPv6, the answer does not tell how many addresses are free.
  const [range, ...more] = subnet.addressPrefixes ?? [subnet.addressPrefix];
  if (!range?.includes('.') || more.length > 0) return;
  checkQuota(`addresses of subnet ${wanted}`, {
    limit: 2 ** (32 - Number(range.split('/')[1])) - reservedAddressCount,
    used: subnet.ipConfigurations?.length ?? 0, needed,
  });
}

function requireRegion({ config: { region } }: Azure, what: string, location = region): void {
  if (isSame(location, region)) return;
  throw new CloudError('rejected', `${what} is in ${location}; choose one in ${region}`);
}

async function checkSecurityGroup(azure: Azure): Promise<void> {
  const { securityGroup: id } = azure.config;
  if (id === undefined) return;
  requireRegion(azure, `security group ${id}`, (await ifAllowed(getFirewall(azure, id)))?.location);
  await checkJoin(azure, id, 'networkSecurityGroups');
}

const readStorage = <T>(azure: Azure, operation: string, path = ''): Promise<T | undefined> =>
  ifAllowed(getJson<T>(azure, operation,
    `${azure.endpoint}${azure.storageAccountId}${path}?api-version=2023-05-01`));

/** Without the right to read the setting, the versions themselves show it. */
async function hasVersioning(azure: Azure): Promise<boolean> {
  const service = await readStorage<{ properties?: { isVersioningEnabled?: boolean } }>(
    azure, 'blobServices.get', '/blobServices/default');
  return service === undefined ? (await listBlobs(azure, 'nc-')).some(isOldVersion)
    : service.properties?.isVersioningEnabled === true;
}

interface StorageAccount {
  readonly location?: string;
  readonly kind?: string;
  readonly sku?: { readonly name: string };
  readonly properties?: { readonly isHnsEnabled?: boolean };
}

async function checkStorage(azure: Azure, purpose: CloudPurpose): Promise<void> {
  const what = `storage account ${azure.config.storageAccount}`;
  const { location, kind = 'StorageV2', sku, properties } =
    await readStorage<StorageAccount>(azure, 'storageAccounts.get') ?? {};
  await checkRights(azure, azure.storageAccountId, storageActions);
  await ifFound(azure.session.read('GetContainerProperties', (abortSignal) =>
    azure.container.getProperties({ abortSignal }).then(fromAzure)));
  // A move out only lists the container, when it sweeps.
  if (purpose === 'move-out') return;
  requireRegion(azure, what, location);
  if (!kind.startsWith('Storage') || properties?.isHnsEnabled) {
    throw new CloudError('rejected', `${what} cannot hold page blobs; choose a general-purpose `
      + 'account without a hierarchical namespace');
  }
  if (purpose !== 'standby') return;
  if (sku?.name.startsWith('Premium')) {
    throw new CloudError('rejected',
      `${what} is premium, where each update is billed as a whole disk; choose a standard one`);
  }
  if (!await canDeleteVersions(azure) && await hasVersioning(azure)) {
    throw new CloudError('rejected', `${what} has versioning, which would keep every change for `
      + `ever; add ${deleteVersions} to the role`);
  }
}

/** Amounts by the name of their quota. */
type Demand = readonly [quota: string, amount: number];

async function launchDemands(azure: Azure, vms: readonly VmShape[]): Promise<Demand[]> {
  const sizes = vms.length > 0 ? await instanceTypes(azure) : [];
  return vms.flatMap((vm): Demand[] => {
    const { quotaVcpus, family } = checkType(sizes, vm);
    if ((vm.diskBytes[0] ?? 0) > bootDiskBytesMax) {
      throw new CloudError('rejected', 'Azure takes a boot disk of at most 4095 GiB');
    }
    return [['cores', quotaVcpus], [family, quotaVcpus], ['virtualMachines', 1],
      ['StandardSSDDiskCount', vm.diskBytes.length]];
  });
}

function checkUsages(usages: readonly Usage[], demands: readonly Demand[]): void {
  for (const { name: { value = '', localizedValue = value }, limit, currentValue } of usages) {
    const needed = sum(demands.map(([quota, amount]) => (isSame(quota, value) ? amount : 0)));
    if (needed > 0) checkQuota(localizedValue, { limit, used: currentValue, needed });
  }
}

export async function preflight(azure: Azure, vms: readonly VmShape[], purpose: CloudPurpose):
Promise<CloudFinding[]> {
  let usages: Usage[] = [];
  const unusable = await findings(async () => {
    usages = await listAll(azure, 'usage.list', (options) =>
      azure.compute.usage.list(azure.config.region, options));
  });
  if (unusable.length > 0) return unusable;
  const account =
    [() => checkRights(azure, azure.groupId, groupActions), () => checkStorage(azure, purpose)];
  if (purpose === 'move-out') {
    return await findings(...account,
      ...vms.map((vm) => () => checkLocalDisks(azure, vm)),
      // A round is compared with the one before.
      async () => checkUsages(usages,
        vms.map(({ diskBytes }) => ['StandardSnapshotCount', 2 * diskBytes.length])));
  }
  return await findings(...account,
    () => checkSubnet(azure, vms.length),
    () => checkSecurityGroup(azure),
    async () => checkUsages(usages, await launchDemands(azure, vms)));
}
