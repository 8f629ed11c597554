/** The control worker's rollout activities, with those that steer Temporal's worker versioning. */
import type { Client } from '@temporalio/client';
import { codedActivities, heartbeating } from '../../../activities/coded-activity.ts';
import { rolloutLedgerSteps } from '../../../activities/rollout-activities.ts';
import { grpcErrorOf, grpcStatus } from '../../../client/failure-of-error.ts';
import { startOnce } from '../../../client/temporal/runs.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { controlDeployment as deploymentName } from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import type { Ledger } from '../../../contracts/ownership.ts';
import { probeHostType } from '../../../contracts/rollout/rollout.ts';
import type { ProbeResult, RolloutActivities } from '../../../contracts/rollout/rollout.ts';
import { withDatabaseHealth } from '../../../contracts/status/control-plane.ts';
import { describeDeployment } from '../../../client/temporal/deployment.ts';
import { highestSample } from './prometheus.ts';

export interface RolloutParts {
  readonly ledger: Ledger & Pick<LedgerKeeping, 'readGroup'>;
  readonly prometheusUrl: string | null;
}

async function routeToBuild(client: Client, buildId: string, percent: number): Promise<void> {
  const { workflowService: service, options: { namespace } } = client;
  // There is one task queue, so no build can lack another's.
  const base = { namespace, deploymentName, identity: 'rollout', ignoreMissingTaskQueues: true };
  if (percent < 100) {
    await service.setWorkerDeploymentRampingVersion({ ...base, buildId, percentage: percent });
    return;
  }
  const { current, ramping } = await describeDeployment(client, deploymentName);
  if (current !== buildId) await service.setWorkerDeploymentCurrentVersion({ ...base, buildId });
  if (ramping !== '' && ramping !== buildId) {
    await service.setWorkerDeploymentRampingVersion({ ...base, buildId: '', percentage: 0 });
  }
}

export const rolloutActivities = (
  { ledger, prometheusUrl }: RolloutParts, client: Client,
  isWorkflowRunning: (workflowId: string) => Promise<boolean>,
): RolloutActivities => codedActivities(heartbeating<RolloutActivities>({
  ...rolloutLedgerSteps(ledger, isWorkflowRunning),
  readLedgerGroup: async () =>
    withDatabaseHealth(await ledger.readGroup(), await ledger.listHosts()),
  queryPrometheus: ({ query }) => highestSample(prometheusUrl, query),
  checkControlBuild: async ({ buildId }) => {
    const { current, known } = await describeDeployment(client, deploymentName).catch(unanswered);
    if (known.includes(buildId)) return current;
    throw new CodedError('rollout/refused',
      `start a control worker with buildId ${buildId}; Temporal knows ${known.join(', ')}`);
  },
  routeToBuild: ({ buildId, percent }) => routeToBuild(client, buildId, percent).catch(unanswered),
  probeOnBuild: async ({ buildId, workflowId, timeoutMs, probe }) => (await startOnce<ProbeResult>(
    client, {
      type: probeHostType, workflowId, input: probe, workflowExecutionTimeout: timeoutMs,
      versioningOverride: { pinnedTo: { deploymentName, buildId } },
    })).result(),
}));

/** Temporal limits the rate of deployment calls, and a rollback must outlast that. */
function unanswered(error: unknown): never {
  const { code } = grpcErrorOf(error) ?? {};
  const isFinal = code === grpcStatus.invalidArgument || code === grpcStatus.notFound
    || code === grpcStatus.permissionDenied || code === grpcStatus.failedPrecondition;
  throw new CodedError(isFinal ? 'rollout/refused' : 'temporal/unreachable', String(error), error);
}
