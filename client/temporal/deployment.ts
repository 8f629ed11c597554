/** Selects the control worker version that receives new workflows. */
import type { Client } from '@temporalio/client';
import { retryOnError } from '../../lib/poll.ts';

/** The server learns of a version when its first poll arrives. */
const registrationMsMax = 30_000;
const pollEveryMs = 250;
/** Temporal's version statuses Inactive and Created. */
const unusedStatuses: readonly number[] = [1, 6];

/** `always`: take over at once (one machine). `first`: only where no version is current yet. */
export type TakeOver = 'always' | 'first';

export interface ControlVersion {
  readonly deploymentName: string;
  readonly buildId: string;
}

/**
 * `current` is the build that new workflows go to, empty while there is none. `unused` are the
 * builds that have never been current or ramping.
 */
export async function describeDeployment(client: Client, deploymentName: string) {
  const { workerDeploymentInfo: info, conflictToken } =
    await client.workflowService.describeWorkerDeployment({
      namespace: client.options.namespace, deploymentName });
  const current = info?.routingConfig?.currentDeploymentVersion?.buildId ?? '';
  const ramping = info?.routingConfig?.rampingDeploymentVersion?.buildId ?? '';
  const versions = (info?.versionSummaries ?? [])
    .map((one) => ({ buildId: one.deploymentVersion?.buildId ?? '', status: one.status ?? 0 }));
  const known = versions.map(({ buildId }) => buildId);
  const unused = versions.filter(({ status }) => unusedStatuses.includes(status))
    .map(({ buildId }) => buildId);
  return { current, ramping, known, unused, conflictToken };
}

/** Visibility query for the running workflows pinned to this build. */
export const pinnedTo = ({ deploymentName, buildId }: ControlVersion): string => [
  `TemporalWorkerDeploymentVersion = "${deploymentName}:${buildId}"`,
  'TemporalWorkflowVersioningBehavior = "Pinned"', 'ExecutionStatus = "Running"',
].join(' AND ');

export interface BuildInUse {
  readonly buildId: string;
  /** Whether it gets new workflows. */
  readonly isRouted: boolean;
}

/** The builds that need a worker. A rollout may pin a workflow to a drained one. */
export async function buildsInUse(client: Client, deploymentName: string): Promise<BuildInUse[]> {
  const { current, ramping, known } = await describeDeployment(client, deploymentName);
  const builds: BuildInUse[] = [];
  for (const buildId of known) {
    const isRouted = buildId === current || buildId === ramping;
    const query = pinnedTo({ deploymentName, buildId });
    const isUsed = isRouted || (await client.workflow.count(query)).count > 0;
    if (isUsed) builds.push({ buildId, isRouted });
  }
  return builds;
}

/**
 * Makes a build current once its pollers have registered, and returns whether it is current.
 * Running PINNED workflows stay on their build. In production only the first build makes itself
 * current; `novacron upgrade` or a rollout does so for later ones.
 */
export async function makeCurrent(
  client: Client,
  version: ControlVersion,
  takeOver: TakeOver,
): Promise<boolean> {
  const { deploymentName, buildId } = version;
  const { workflowService } = client;
  const namespace = client.options.namespace;
  return await retryOnError(async () => {
    const { current, conflictToken } = await describeDeployment(client, deploymentName);
    if (current === buildId) return true;
    if (current !== '' && takeOver === 'first') return false;
    await workflowService.setWorkerDeploymentCurrentVersion({
      namespace, deploymentName, buildId, conflictToken, identity: 'novacron-control',
      // Old builds may poll queues that a new one does not have; there is one queue here.
      ignoreMissingTaskQueues: true,
    });
    return true;
  }, { timeoutMs: registrationMsMax, intervalMs: pollEveryMs });
}
