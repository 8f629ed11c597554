/** Activity proxies of the cloud workflows. */
import {
  ActivityCancellationType, ActivityFailure, ApplicationFailure, patched, proxyActivities, sleep,
  TimeoutFailure, uuid4,
} from '@temporalio/workflow';
import type { ActivityOptions } from '@temporalio/workflow';
import type {
  CloudActivities, CloudControlActivities, GuestActivities,
} from '../../contracts/cloud/activities.ts';
import { cloudTaskQueue } from '../../contracts/cloud/move.ts';
import type { Place } from '../../contracts/cloud/places.ts';
import type { CloudRunActivities } from '../../contracts/cloud/runs.ts';
import { nonRetryableCodes } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { controlTaskQueue, hostTaskQueue } from '../../contracts/identity.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { ReplicationHostActivities } from '../../contracts/recovery/protection.ts';
import { codedFailure, failureOf, timeoutDetail } from '../failure-of.ts';
import { patches } from '../patches.ts';

/** Temporal's failure for an activity that the worker does not have. */
const unknownActivity = 'NotFoundError';
const retry = {
  initialInterval: 200, maximumInterval: 5_000, nonRetryableErrorTypes: [...nonRetryableCodes],
};
const longSteps = {
  // Loading an SDK blocks the worker for seconds.
  heartbeatTimeout: 10_000, startToCloseTimeout: '30 days',
  cancellationType: ActivityCancellationType.WAIT_CANCELLATION_COMPLETED,
} satisfies ActivityOptions;

const unchecked = { findings: [], prices: null, obstacle: null };
const noHelper = 'the cloud worker is too old to run a helper guest';
/** A cloud worker of release 0.2.0 lacks these steps, and goes on as it did without them. */
const withoutStep: {
  readonly [Name in keyof CloudActivities]?: () => Awaited<ReturnType<CloudActivities[Name]>>
} = {
  checkAccount: () => unchecked, checkSource: () => unchecked, listUnproven: () => [],
  readHolder: () => null, claimInstance: () => false, confirmClaim: () => 'marked',
  unclaimInstance: () => undefined,
  findHelperObstacle: () => noHelper,
  inspectCopy: () => { throw codedFailure('cloud/guest', noHelper); },
  discardUpload: () => {
    throw codedFailure('cloud/not-found', 'the cloud worker is too old to continue these disks');
  },
};

function onCloudWorker(maximumAttempts: number, options: ActivityOptions = {}): CloudActivities {
  const nonRetryableErrorTypes = [...nonRetryableCodes, unknownActivity];
  const steps = proxyActivities<Record<string, (input: unknown) => Promise<unknown>>>({
    ...longSteps, taskQueue: cloudTaskQueue, ...options,
    retry: { ...retry, maximumAttempts, nonRetryableErrorTypes },
  });
  const call = (name: keyof CloudActivities, input: unknown) =>
    steps[name]!(input).catch((error: unknown) => {
      const cause = error instanceof ActivityFailure ? error.cause : undefined;
      if (cause instanceof TimeoutFailure) {
        throw codedFailure('cloud/unreachable', timeoutDetail(name, cause));
      }
      const isUnknown = cause instanceof ApplicationFailure && cause.type === unknownActivity;
      if (isUnknown && withoutStep[name] !== undefined) return withoutStep[name]();
      throw error;
    });
  return new Proxy({} as CloudActivities,
    { get: (_, name: keyof CloudActivities) => (input: unknown) => call(name, input) });
}

/** For a request's first steps, and for loops that show each failure: they fail soon. */
export const firstCloudSteps = onCloudWorker(3, { scheduleToStartTimeout: timing.hostSilentMsMax });
/** They wait for a worker that restarts, and their attempts cover two hours of an outage. */
export const cloudSteps = onCloudWorker(60, { scheduleToStartTimeout: '10 minutes' });
/** A second attempt would meet the first one's resources. */
export const singleCloudSteps = onCloudWorker(1);

/** Ledger steps, retried without limit. */
export const cloudLedger = proxyActivities<CloudControlActivities & CloudRunActivities>({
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

/** Null if the ledger has no such VM. */
export const readEntry = (vm: VmName): Promise<VmEntry | null> =>
  cloudLedger.readCloudVm({ vm }).then(({ entry }) => entry, (error: unknown) => {
    if (failureOf(error).code === 'vm/unknown') return null;
    throw error;
  });

/**
 * Repeats a step, also after failures that only an operator can fix. Returns null once it has
 * passed, or its last failure once the operator has gone another way.
 */
export async function persist(step: () => Promise<unknown>, { onFailure, isNeeded }: {
  readonly onFailure: (failure: FailureReport) => void;
  readonly isNeeded: () => Promise<boolean>;
}): Promise<FailureReport | null> {
  for (let waitMs = 5_000; ; waitMs = Math.min(2 * waitMs, 300_000)) {
    const failure = await step().then(() => null, failureOf);
    if (failure === null) return null;
    onFailure(failure);
    await sleep(waitMs);
    if (patched(patches.endsCloudWaits) && !await isNeeded()) return failure;
  }
}
