/** Checks of a VM's shape that are the same for every provider. */
import type { InstanceType, VmShape } from '../contracts/cloud/adapter.ts';
import type { CloudProvider } from '../contracts/cloud/config.ts';
import { CloudError } from '../contracts/cloud/errors.ts';
import { cloudTraits } from '../contracts/cloud/traits.ts';
import { formatBytes, gib } from '../contracts/units.ts';

/** What a master boot record can address. */
const biosBootDiskBytesMax = 2048 * gib;

export function checkDiskSize(provider: CloudProvider, sizeBytes: number): void {
  const { diskBytesMax } = cloudTraits[provider];
  if (sizeBytes > 0 && sizeBytes <= diskBytesMax) return;
  throw new CloudError('rejected', `a disk of ${formatBytes(sizeBytes)} does not fit ${provider}, `
    + `which takes up to ${formatBytes(diskBytesMax)}`);
}

export function checkDisks(provider: CloudProvider, { diskBytes, firmware }: VmShape): void {
  for (const sizeBytes of diskBytes) checkDiskSize(provider, sizeBytes);
  if (firmware === 'bios' && (diskBytes[0] ?? 0) > biosBootDiskBytesMax) {
    throw new CloudError('rejected', 'a boot disk above 2 TiB needs UEFI firmware');
  }
}

/** Returns the VM's type if the region offers it and it can take the VM. */
export function checkType<T extends InstanceType & { disksMax: number }>(
  types: readonly T[], { instanceType, firmware, diskBytes }: VmShape,
): T {
  const type = types.find(({ name }) => name === instanceType);
  const problem = type === undefined ? 'is not offered here, or is not a supported x86-64 type'
    : !type.firmware.includes(firmware) ? `cannot boot with ${firmware} firmware`
      : diskBytes.length > type.disksMax ? `takes at most ${type.disksMax} disks` : null;
  if (type !== undefined && problem === null) return type;
  throw new CloudError('rejected', `instance type ${instanceType} ${problem}`);
}

export function checkQuota(name: string, quota: { limit: number; used: number; needed: number }):
void {
  if (quota.used + quota.needed <= quota.limit) return;
  throw new CloudError('quota',
    `${name}: ${quota.used} of ${quota.limit} are in use, and the VM needs ${quota.needed}`);
}
