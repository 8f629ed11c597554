/** A serverless control worker that does not answer may only be starting. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { CodedError } from '../../contracts/failures.ts';
import { controlDeployment } from '../../contracts/identity.ts';
import { codedOf, isUnworked } from '../failure-of-error.ts';
import { describeDeployment } from '../temporal/deployment.ts';

/** Covers the scaler's poll, which starts a worker at the latest, and that worker's start. */
const coldStartMsMax = 60_000;
const lookupMsMax = 3_000;
const retryEveryMs = 1_000;
/** A control worker responds in milliseconds, or after replay if it was restarted. */
const answerTimeoutMs = 10_000;

const isServerless = (client: Client): Promise<boolean> =>
  client.withDeadline(Date.now() + lookupMsMax, async () => {
    const { current: buildId } = await describeDeployment(client, controlDeployment);
    const { workerDeploymentVersionInfo: info } =
      await client.workflowService.describeWorkerDeploymentVersion({
        namespace: client.options.namespace,
        deploymentVersion: { deploymentName: controlDeployment, buildId },
      });
    return Object.keys(info?.computeConfig?.scalingGroups ?? {}).length > 0;
  }).catch(() => false);

/** Repeats an idempotent call that no worker has answered, if Temporal starts the workers. */
export async function throughColdStart<Answer>(
  client: Client, call: () => Promise<Answer>, isUnanswered: (error: unknown) => boolean,
): Promise<Answer> {
  const untilMs = performance.now() + coldStartMsMax;
  for (;;) {
    try {
      return await call();
    } catch (error) {
      const mayStart = isUnanswered(error) && performance.now() < untilMs;
      if (!mayStart || !await isServerless(client)) throw error;
    }
    await sleep(retryEveryMs);
  }
}

/** Runs a query or an update, and blames a timeout on the control worker. */
export async function askWorker<Answer>(
  client: Client, workflowId: string, ask: () => Promise<Answer>,
): Promise<Answer> {
  try {
    return await throughColdStart(
      client, () => client.withDeadline(Date.now() + answerTimeoutMs, ask), isUnworked);
  } catch (error) {
    if (!isUnworked(error)) throw codedOf(error);
    throw new CodedError('control/unreachable',
      `no worker responded for ${workflowId} in ${answerTimeoutMs / 1_000} s`, error);
  }
}
