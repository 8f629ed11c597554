/** Chooses where a VM goes: the best host, or the cheapest of its burst clouds if no host fits. */
import { isCancellation, proxyActivities, setWorkflowOptions } from '@temporalio/workflow';
import { formatUsd } from '../../contracts/cloud/cost.ts';
import { cloudMoveOptions } from '../../contracts/cloud/move.ts';
import type { CloudMoveOptions } from '../../contracts/cloud/move.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import { failureReport, nonRetryableCodes } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type {
  AdviceActivities, Alternative, CloudAlternative, PlacementAdvice,
} from '../../contracts/placement/advice.ts';
import type { RebalanceActivities } from '../../contracts/placement/rebalance.ts';
import type { VmPlacement } from '../../contracts/placement/rules.ts';
import { endByFailure } from '../../contracts/run-end.ts';
import { parsePlaceVmInput } from '../../contracts/workflow-input.ts';
import { cloudBreach } from '../../placement/constraints.ts';
import { placementVm } from '../../placement/fleet.ts';
import { describeMisses } from '../../placement/place.ts';
import { planCloudMove } from '../cloud/plan-move.ts';
import { cloudLedger } from '../cloud/steps.ts';
import { failureOf, rethrowCoded } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';

export const placementSteps = proxyActivities<AdviceActivities & RebalanceActivities>({
  retry: { maximumAttempts: 5, nonRetryableErrorTypes: [...nonRetryableCodes] },
  startToCloseTimeout: '10 minutes',
});

/** Workflow `placeVm`; see contracts/placement/advice.ts. */
export function placeVm(raw: unknown): Promise<PlacementAdvice> {
  return runPublic(raw, {
    parse: parsePlaceVmInput,
    run: ({ vm, policy }) => advise({ vm, policy }, { listsAllClouds: true })
      .then(({ advice }) => advice, rethrowCoded),
    endOf: ({ failure }) => endByFailure(failure),
  });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, placeVm);

export const burstOptions = (
  { clouds: _clouds, ...options }: NonNullable<VmPlacement['burst']>,
): CloudMoveOptions => cloudMoveOptions.parse(options);

/** The VM's burst clouds after the dry run of a move to each: those that pass, cheapest first. */
export async function rankClouds(
  vm: VmName, options: CloudMoveOptions,
): Promise<CloudAlternative[]> {
  const found = await cloudLedger.readCloudVm({ vm });
  const { entry } = found;
  const judged = await Promise.all((entry.spec.placement?.burst?.clouds ?? []).map(async (name) => {
    const excluded = (excludedBy: string) =>
      ({ kind: 'cloud' as const, name, score: null, excludedBy, notes: [], usd: Infinity });
    const breach = cloudBreach(placementVm(entry), name);
    if (breach !== null) return excluded(breach);
    try {
      const { obstacles: [obstacle], cost, instanceType } =
        await planCloudMove(found, name, options);
      if (obstacle !== undefined) return excluded(`${obstacle.message}: ${obstacle.detail}`);
      const usd = cost.totalUsd ?? cost.computeUsd;
      const notes = [`${instanceType}, ${formatUsd(usd)} a month${
        usd === cost.totalUsd ? '' : ' without storage'}`];
      return { ...excluded(''), excludedBy: null, notes, usd: usd ?? Number.MAX_VALUE };
    } catch (error) {
      if (isCancellation(error)) throw error;
      return excluded(`${failureOf(error).message}: ${failureOf(error).detail}`);
    }
  }));
  return judged.toSorted((a, b) => a.usd - b.usd || 0).map(({ usd: _usd, ...cloud }) => cloud);
}

export const noTarget = (candidates: readonly Alternative[]) => failureReport(
  'evacuation/no-target', describeMisses(candidates.map(({ name, excludedBy }) => ({
    host: name, detail: excludedBy ?? `this site has room; name it with --to ${name}/HOST`,
  }))) || 'there is no other host');

/** `cloud` is for a move to or from a cloud: the caller's options, or else those of `burst`. */
export async function advise(
  request: Parameters<AdviceActivities['rankTargets']>[0],
  given: { readonly listsAllClouds?: true; readonly cloud?: CloudMoveOptions | undefined },
): Promise<{ readonly advice: PlacementAdvice; readonly cloud: CloudMoveOptions | undefined }> {
  const { burst, ...ranked } = await placementSteps.rankTargets(request);
  const cloud = given.cloud ?? (burst && burstOptions(burst));
  const mayBurst = burst !== undefined && !isCloudName(ranked.current ?? '')
    && (ranked.choice === null || given.listsAllClouds === true);
  const clouds = mayBurst ? await rankClouds(request.vm, cloud!) : [];
  const choice = ranked.choice
    ?? clouds.find(({ excludedBy }) => excludedBy === null)?.name ?? null;
  const candidates = [...ranked.candidates, ...clouds];
  const failure = choice === null ? noTarget(candidates) : null;
  return { advice: { ...ranked, choice, candidates, failure }, cloud };
}
