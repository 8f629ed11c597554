/** Activity proxies of rollouts. */
import { proxyActivities } from '@temporalio/workflow';
import { nonRetryableCodes } from '../../contracts/failures.ts';
import { controlTaskQueue, hostTaskQueue, type HostName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { RolloutActivities, RolloutHostActivities } from '../../contracts/rollout/rollout.ts';

const retry = {
  initialInterval: 100, maximumInterval: 2_000, nonRetryableErrorTypes: [...nonRetryableCodes],
};

/** Retried without limit: a rollout outlasts an outage of the ledger or of its workers. */
export const rolloutSteps = proxyActivities<RolloutActivities>({
  retry, taskQueue: controlTaskQueue, startToCloseTimeout: '5 minutes',
  heartbeatTimeout: timing.heartbeatTimeoutMs,
});

/** Steps that ask a service whose silence is a result. */
export const boundedSteps = (timeoutMs: number): RolloutActivities => proxyActivities({
  retry, taskQueue: controlTaskQueue, scheduleToCloseTimeout: timeoutMs,
  heartbeatTimeout: timing.heartbeatTimeoutMs,
});

/** The runner may restart, or its host reboot, within `timeoutMs`. */
export const onHost = (host: HostName, timeoutMs: number): RolloutHostActivities =>
  proxyActivities({
    retry, taskQueue: hostTaskQueue(host), scheduleToCloseTimeout: timeoutMs,
    heartbeatTimeout: timing.heartbeatTimeoutMs, summary: host,
  });

/** For a host that is up. */
export const promptMs = 30_000;
