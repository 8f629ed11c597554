/** The region's VM sizes. VMs get no availability zone, so restrictions of zones do not matter. */
import type { Firmware, InstanceType } from '../../contracts/cloud/adapter.ts';
import { gib } from '../../contracts/units.ts';
import type { Azure } from './account.ts';
import { isSame, listAll } from './operations.ts';

/**
 * D and E from version 3, and F from version 2. Not among them: burstable sizes, which throttle a
 * busy guest, and those that are isolated, tuned for storage or have vCPUs switched off.
 */
const generalSize = /^Standard_([DE]\d+[adls]*_v([3-9]|\d\d)|F\d+[adlms]*_v\d+)$/;

interface Size extends InstanceType {
  readonly family: string;
  readonly disksMax: number;
  /** Those that are switched off count too. */
  readonly quotaVcpus: number;
  readonly takesGuests: boolean;
  /** `nvme` may come with a temporary disk. */
  readonly localDisks: 'none' | 'temporary' | 'nvme';
}

async function allSizes(azure: Azure): Promise<Size[]> {
  const skus = await listAll(azure, 'resourceSkus.list', (options) =>
    azure.compute.resourceSkus.list(
      { ...options, filter: `location eq '${azure.config.region}'` }));
  return skus.flatMap((sku) => {
    const { name = '', family = '', resourceType, capabilities = [], restrictions = [] } = sku;
    const has: Record<string, string | undefined> =
      Object.fromEntries(capabilities.map((capability) => [capability.name, capability.value]));
    if (resourceType !== 'virtualMachines' || has['CpuArchitectureType'] !== 'x64') return [];
    return {
      name, family, isGeneral: generalSize.test(name),
      vcpus: Number(has['vCPUsAvailable'] ?? has['vCPUs']), quotaVcpus: Number(has['vCPUs']),
      memoryBytes: Math.round(Number(has['MemoryGB']) * gib),
      disksMax: 1 + Number(has['MaxDataDiskCount']),
      firmware: (has['HyperVGenerations'] ?? 'V1').split(',')
        .map((generation): Firmware => (generation.trim() === 'V2' ? 'uefi' : 'bios')),
      localDisks: Number(has['NvmeDiskSizeInMiB']) > 0 ? 'nvme'
        : Number(has['MaxResourceVolumeMB']) > 0 ? 'temporary' : 'none',
      takesGuests: (has['DiskControllerTypes'] ?? 'SCSI').includes('SCSI')
        && !/SNP|TDX/.test(has['ConfidentialComputingType'] ?? '')
        && !restrictions.some(({ type }) => type === 'Location'),
    };
  });
}

export const instanceTypes = async (azure: Azure): Promise<Size[]> =>
  (await allSizes(azure)).filter(({ takesGuests }) => takesGuests);

export const describeType = async (azure: Azure, name: string): Promise<Size | null> =>
  (await allSizes(azure)).find((size) => isSame(size.name, name)) ?? null;
