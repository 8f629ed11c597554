/** Activity proxies of the cloud workflows. */
import {
  ActivityCancellationType, ActivityFailure, proxyActivities, sleep, TimeoutFailure, uuid4,
} from '@temporalio/workflow';
import type { ActivityOptions } from '@temporalio/workflow';
import type {
  CloudActivities, CloudControlActivities, GuestActivities,
} from '../../contracts/cloud/activities.ts';
import { cloudTaskQueue } from '../../contracts/cloud/move.ts';
import type { Place } from '../../contracts/cloud/places.ts';
import { nonRetryableCodes } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { controlTaskQueue, hostTaskQueue } from '../../contracts/identity.ts';
import type { HostName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { ReplicationHostActivities } from '../../contracts/recovery/protection.ts';
import { codedFailure, failureOf } from '../failure-of.ts';

const retry = {
  initialInterval: 200, maximumInterval: 5_000, nonRetryableErrorTypes: [...nonRetryableCodes],
};
const longSteps = {
  // Loading an SDK blocks the worker for seconds.
  heartbeatTimeout: 10_000, startToCloseTimeout: '30 days',
  cancellationType: ActivityCancellationType.WAIT_CANCELLATION_COMPLETED,
} satisfies ActivityOptions;

function onCloudWorker(options: ActivityOptions): CloudActivities {
  const steps = proxyActivities<Record<string, (input: unknown) => Promise<unknown>>>(
    { ...longSteps, taskQueue: cloudTaskQueue, ...options });
  return new Proxy({} as CloudActivities, {
    get: (_, name: string) => (input: unknown) => steps[name]!(input).catch((error: unknown) => {
      if (!(error instanceof ActivityFailure && error.cause instanceof TimeoutFailure)) throw error;
      throw codedFailure('cloud/unreachable', `${name}: ${error.cause.timeoutType}`);
    }),
  });
}

/** The first steps of a request, which fail soon without a worker or a provider. */
export const firstCloudSteps = onCloudWorker({
  retry: { ...retry, maximumAttempts: 3 }, scheduleToStartTimeout: timing.hostSilentMsMax,
});
/** They wait for a worker that restarts, and their attempts cover ten minutes of failures. */
export const cloudSteps = onCloudWorker({
  retry: { ...retry, maximumAttempts: 120 }, scheduleToStartTimeout: '10 minutes',
});
/** A second attempt would meet the first one's resources. */
export const singleCloudSteps = onCloudWorker({ retry: { maximumAttempts: 1 } });

/** Ledger steps, retried without limit. */
export const cloudLedger = proxyActivities<CloudControlActivities>({
  retry, taskQueue: controlTaskQueue, startToCloseTimeout: 30_000,
});

export const sourceHostSteps = (host: HostName) =>
  proxyActivities<GuestActivities & ReplicationHostActivities>({
    ...longSteps, taskQueue: hostTaskQueue(host), retry: { ...retry, maximumAttempts: 20 },
    scheduleToStartTimeout: '2 minutes',
  });

/** Statuses and outcomes name a cloud where they name a host. */
export const asHost = (place: Place): HostName => place as HostName;

/** A new run's name: short, because providers limit the length of names. */
export const newRun = (prefix: string): string =>
  `${prefix}-${uuid4().replaceAll('-', '').slice(0, 12)}`;

/** Repeats a step that has no alternative, also after failures that only an operator can fix. */
export async function persist<Result>(
  step: () => Promise<Result>, onFailure: (failure: FailureReport) => void,
): Promise<Result> {
  for (let waitMs = 5_000; ; waitMs = Math.min(2 * waitMs, 300_000)) {
    try {
      return await step();
    } catch (error) {
      onFailure(failureOf(error));
      await sleep(waitMs);
    }
  }
}
