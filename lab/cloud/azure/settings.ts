/** What differs between Azure subscriptions. */
export const location = 'eastus';
export const storageAccount = 'testaccount';

export interface Size {
  readonly name: string;
  readonly family: string;
  readonly vcpus: number;
  readonly memoryGib: number;
  /** They add to, or replace, those of an x64 size with SCSI disks. */
  readonly capabilities?: Readonly<Record<string, string | number>>;
  /** The subscription may not use it in the region. */
  readonly isRestricted?: boolean;
}

export interface AzureSettings {
  sizes: readonly Size[];
  /** Limits by the name of their usage, such as `StandardSSDDiskCount` or a size's family. */
  quotas: Record<string, number>;
  storageLocation: string;
  storageSku: 'Standard_LRS' | 'Premium_LRS';
  softDeleteDays: number;
  hasVersioning: boolean;
}

const size = (name: string, vcpus: number, memoryGib: number, more: Partial<Size> = {}): Size => ({
  name: `Standard_${name}`, family: `standard${name.replace(/[\d-]+/, '').replace('_', '')}Family`,
  vcpus, memoryGib, ...more,
});

const temporary = (gib: number): Partial<Size> =>
  ({ capabilities: { MaxResourceVolumeMB: 1024 * gib } });

const sizes = [
  size('B1s', 1, 1, temporary(4)), size('B1ms', 1, 2, temporary(4)),
  size('B2s', 2, 4, temporary(8)), size('B2ms', 2, 8, temporary(16)),
  size('B4ms', 4, 16, temporary(32)), size('D2s_v3', 2, 8, temporary(16)),
  size('D4s_v3', 4, 16, temporary(32)), size('D8s_v3', 8, 32, temporary(64)), size('D2s_v5', 2, 8),
  size('D4s_v5', 4, 16), size('D8s_v5', 8, 32), size('D16s_v5', 16, 64), size('E2s_v5', 2, 16),
  size('E4s_v5', 4, 32), size('F2s_v2', 2, 4, temporary(16)), size('F4s_v2', 4, 8, temporary(32)),
  size('D2as_v5', 2, 8, { isRestricted: true }),
  size('D2as_v6', 2, 8, { capabilities: { DiskControllerTypes: 'NVMe', HyperVGenerations: 'V2' } }),
  size('D2ps_v5', 2, 8, { capabilities: { CpuArchitectureType: 'Arm64' } }),
  size('DC2as_v5', 2, 8, { capabilities: { ConfidentialComputingType: 'SNP' } }),
  size('E4-2s_v5', 4, 32, { capabilities: { vCPUsAvailable: 2 } }),
  size('NC4as_T4_v3', 4, 28, { capabilities: { GPUs: 1 } }),
];

/** The storage account is as the portal creates it. */
export const defaultAzureSettings = (): AzureSettings => ({
  sizes, quotas: {}, storageLocation: location, storageSku: 'Standard_LRS', softDeleteDays: 7,
  hasVersioning: false,
});
