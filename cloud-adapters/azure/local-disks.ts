/** A size's local disks have no snapshots, and a deallocation erases them. */
import type { CloudVm, VmShape } from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import type { Azure } from './account.ts';
import { hasMark } from './marks.ts';
import { describeType } from './sizes.ts';
import { requireVm, statusOf } from './vms.ts';

const consentTag = 'novacron-local-disks';
const losses = {
  temporary: 'has a temporary disk', nvme: 'has local NVMe disks',
  unknown: 'has an unlisted size and may have local disks',
};

export async function checkLocalDisks(azure: Azure, source: VmShape | CloudVm): Promise<void> {
  if (!('id' in source)) return;
  const vm = await requireVm(azure, source.id);
  if (vm.tags?.[consentTag] === 'discard' || statusOf(vm, 'PowerState/deallocated')) return;
  const disks = (await describeType(azure, source.instanceType))?.localDisks ?? 'unknown';
  // Our own guests came with all their disks, and got this one unasked. The plan warns of it.
  const isOurs = hasMark({ type: 'virtualMachines', name: source.id }, vm.tags);
  if (disks === 'none' || (disks === 'temporary' && isOurs)) return;
  throw new CloudError('rejected', `VM ${source.id} ${losses[disks]}, which a move erases: copy `
    + `what you need to a managed disk, and tag the VM ${consentTag}=discard`);
}
