/** This cluster's mark on a cloud VM, which keeps other clusters from moving or deleting it. */
import { patched } from '@temporalio/workflow';
import type { ClaimRequest, OfInstance } from '../../contracts/cloud/activities.ts';
import type { CloudTenure } from '../../contracts/cloud/ownership.ts';
import { patches } from '../patches.ts';
import { cloudLedger, cloudSteps, firstCloudSteps } from './steps.ts';

/** Returns whether the VM has the mark. Failure: cloud/claimed. */
export async function claim(
  request: Omit<ClaimRequest, 'cluster'>, steps = firstCloudSteps,
): Promise<boolean> {
  if (!patched(patches.claimsCloudVms)) return false;
  return steps.claimInstance({ ...request, cluster: await cloudLedger.readClusterId() });
}

/**
 * A cluster that has taken a move's source may run it elsewhere. The mark goes with a deleted VM,
 * so that answer leaves it open. Failure: cloud/claimed.
 */
export async function confirmSource(
  { cloud: source, cloudMove }: CloudTenure,
): Promise<'marked' | 'deleted' | 'unchecked'> {
  if (source === undefined || cloudMove?.isSourceMarked !== true) return 'unchecked';
  const { cloud, instance } = source;
  return cloudSteps.confirmClaim({ cloud, instance, cluster: await cloudLedger.readClusterId() });
}

/** Undoes a claim, whether it has succeeded or not. */
export async function restoreHolder(vm: OfInstance, holder: string | null): Promise<void> {
  if (holder === null) return unclaim(vm);
  const takeFrom = await cloudLedger.readClusterId();
  await firstCloudSteps.claimInstance({ ...vm, cluster: holder, takeFrom });
}

export async function unclaim({ cloud, instance }: OfInstance): Promise<void> {
  if (!patched(patches.claimsCloudVms)) return;
  const cluster = await cloudLedger.readClusterId();
  await firstCloudSteps.unclaimInstance({ cloud, instance, cluster });
}

/** Null if no cluster has marked the VM. */
export const readHolder = async (vm: OfInstance): Promise<string | null> =>
  (patched(patches.claimsCloudVms) ? firstCloudSteps.readHolder(vm) : null);
