/** What Resource Manager tells of the subscription: sizes, quotas and the storage account. */
import { refuse } from '../world.ts';
import type { ResourceGroup } from './resources.ts';
import { location, storageAccount } from './settings.ts';
import type { AzureSettings } from './settings.ts';

export const skusOf = ({ sizes }: AzureSettings): object[] => sizes.map((size) => ({
  resourceType: 'virtualMachines', name: size.name, family: size.family, locations: [location],
  restrictions: size.isRestricted
    ? [{ type: 'Location', values: [location], reasonCode: 'NotAvailableForSubscription' }] : [],
  capabilities: Object.entries({
    vCPUs: size.vcpus, vCPUsAvailable: size.vcpus, MemoryGB: size.memoryGib,
    MaxDataDiskCount: 2 * size.vcpus, CpuArchitectureType: 'x64', HyperVGenerations: 'V1,V2',
    MaxResourceVolumeMB: 0, ...size.capabilities,
  }).map(([name, value]) => ({ name, value: String(value) })),
}));

export function usagesOf(group: ResourceGroup, place: string | undefined): object[] {
  if (place !== location) {
    refuse(400, 'NoRegisteredProviderFound', `No resource provider found for location '${place}'.`);
  }
  const { vcpuQuota, azure: { quotas } } = group.world.faults;
  return Object.entries({ cores: vcpuQuota, ...quotas }).map(([value, limit]) => ({
    unit: 'Count', limit, currentValue: group.used(value),
    name: { value, localizedValue: value === 'cores' ? 'Total Regional vCPUs' : value },
  }));
}

export const storageAccountOf = (settings: AzureSettings, name: string | undefined): object =>
  (name === storageAccount
    ? { name, kind: 'StorageV2', location: settings.storageLocation,
      sku: { name: settings.storageSku } }
    : refuse(404, 'ResourceNotFound', `The resource 'storageAccounts/${name}' was not found.`));

export const blobServiceOf = ({ hasVersioning, softDeleteDays: days }: AzureSettings): object => ({
  name: 'default',
  properties: {
    isVersioningEnabled: hasVersioning,
    deleteRetentionPolicy: days > 0 ? { enabled: true, days } : { enabled: false },
  },
});
