/** Finds names, addresses and quota for new members. The ledger checks each creation again. */
import { refuseTakenAddresses } from '../../../activities/new-vm.ts';
import { specsOf, usageOf, type Amounts } from '../../../contracts/api/project.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmRequest } from '../../../contracts/input/vm-request.ts';
import type { Ledger, VmEntry } from '../../../contracts/ownership.ts';
import { slotCountOf } from '../../../contracts/pools/addresses.ts';
import { inPhase, type Member, type Revision } from '../../../contracts/pools/pool.ts';
import { addressKeys, nameKey, projectKey } from '../../../contracts/vm-index/query.ts';
import { memberName, memberSpec, type PoolSetup } from '../../../lib/templates/pool-member.ts';
import type { Room } from './observation.ts';

interface Search {
  readonly ledger: Pick<Ledger, 'listVms'>;
  readonly setup: PoolSetup;
  readonly revision: Revision;
  readonly members: readonly Member[];
}

/** The tightest quota, and how many more members it allows. */
async function quotaRoom({ ledger, setup: { project }, revision: { template }, members }: Search) {
  if (project === undefined) return { count: Infinity, limit: '' };
  const specs = specsOf(project.name, await ledger.listVms({ keys: [projectKey(project.name)] }));
  const unrecordedCount = inPhase(members, 'creating')
    .filter(({ vm }) => !specs.some(({ name }) => name === vm)).length;
  const used = usageOf(specs);
  const each: Amounts = {
    vmCount: 1, vcpuCount: template.vcpuCount, memoryBytes: template.memoryBytes,
    diskBytes: template.disks.reduce((sum, { sizeBytes = 0 }) => sum + sizeBytes, 0),
  };
  return (Object.keys(each) as (keyof Amounts)[]).filter((key) => each[key] > 0).map((key) => ({
    count: Math.floor(((project.quota[key] ?? Infinity) - used[key]) / each[key]) - unrecordedCount,
    limit: `the project ${project.name} has a quota of ${project.quota[key]} for ${key}; raise it `
      + 'with `novacron project set`',
  })).reduce((a, b) => (b.count < a.count ? b : a));
}

function isFree(request: VmRequest, others: readonly VmEntry[]): boolean {
  try {
    refuseTakenAddresses(request, others,
      others.flatMap(({ spec }) => spec.nics.map(({ segment }) => segment)));
    return others.every(({ vm }) => vm !== request.name);
  } catch (error) {
    if (error instanceof CodedError) return false;
    throw error;
  }
}

export async function findRoom(search: Search, count: number): Promise<Room> {
  const { ledger, setup, revision, members } = search;
  const [quota, names] = [await quotaRoom(search), new Array<string>()];
  for (let slot = 1; slot <= slotCountOf(revision.addresses); slot += 1) {
    if (names.length >= Math.min(count, quota.count)) return { names, limit: quota.limit };
    const vm = memberName(setup.pool.name, slot);
    if (members.some((one) => one.vm === vm)) continue;
    const request = memberSpec(setup, revision, { vm, token: revision.id });
    const keys = [nameKey(vm), ...addressKeys(request.nics)];
    if (isFree(request, await ledger.listVms({ keys }))) names.push(vm);
  }
  return { names, limit: 'all its names or addresses are in use; give it a longer range' };
}
