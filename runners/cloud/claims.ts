/** Which cluster manages a cloud VM (docs/models/VmCloudClaim.tla). */
import type { ClaimRequest, OfCluster } from '../../contracts/cloud/activities.ts';
import type { CloudAdapter } from '../../contracts/cloud/adapter.ts';
import { isCloudError } from '../../contracts/cloud/errors.ts';
import { CodedError, failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';

export async function claimObstacle(
  adapter: CloudAdapter, { cloud, instance, cluster, takeFrom, isForMove }: ClaimRequest,
): Promise<FailureReport | null> {
  const holder = await adapter.holder(instance);
  if (holder !== null) {
    return holder === cluster || holder === takeFrom ? null
      : failureReport('cloud/claimed', `${instance} in ${cloud} belongs to the cluster ${holder}`);
  }
  if (isForMove !== true || (await adapter.describe(instance))?.power === 'running') return null;
  return {
    ...failureReport('vm/not-running', `${instance} in ${cloud} is stopped and has no mark of this `
      + 'cluster, so another cluster may have moved it away'),
    remedy: 'If it is still the current copy, start it or repeat `novacron cloud adopt`. '
      + 'Otherwise run `novacron cloud release VM`.',
  };
}

export async function claimInstance(adapter: CloudAdapter, request: ClaimRequest): Promise<true> {
  const { instance, cluster, takeFrom } = request;
  const requireFree = async (): Promise<void> => {
    const obstacle = await claimObstacle(adapter, request);
    if (obstacle !== null) throw new CodedError(obstacle.code, obstacle.detail);
  };
  await requireFree();
  if (takeFrom !== undefined && takeFrom !== cluster) await adapter.unclaim(instance, takeFrom);
  await adapter.claim(instance, cluster).catch(async (error: unknown) => {
    // The loser of a race gets the same failure as a latecomer.
    if (isCloudError(error, 'rejected')) await requireFree();
    throw error;
  });
  return true;
}

export async function confirmClaim(
  adapter: CloudAdapter, { cloud, instance, cluster }: OfCluster,
): Promise<'marked' | 'deleted'> {
  const holder = await adapter.holder(instance)
    ?? await adapter.awaitListings().then(() => adapter.holder(instance));
  if (holder === cluster) return 'marked';
  if (holder === null && await adapter.describe(instance) === null) return 'deleted';
  throw new CodedError('cloud/claimed', `${instance} in ${cloud} ${holder === null
    ? 'lost the mark of this cluster during the move, so another may have moved it away; start it '
      + 'with the provider\'s tools only if it is still the current copy'
    : `was taken by the cluster ${holder} during the move`}`);
}
