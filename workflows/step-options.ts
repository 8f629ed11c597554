/**
 * Activity proxies with the timeouts and retry policy of each kind of step; they are set only here.
 * Codes that the failure table marks as not retryable end the retries.
 */
import { ActivityCancellationType, proxyActivities } from '@temporalio/workflow';
import type { ActivityOptions, RetryPolicy } from '@temporalio/workflow';
import { nonRetryableCodes } from '../contracts/failures.ts';
import type { HostName } from '../contracts/identity.ts';
import { controlTaskQueue, hostTaskQueue } from '../contracts/identity.ts';
import { timing } from '../contracts/limits.ts';
import type { EdgeActivities } from '../contracts/edge/activities.ts';
import type { EvacuationActivities } from '../contracts/evacuation.ts';
import type { ForecastActivities } from '../contracts/forecast/history.ts';
import { functionLimits } from '../contracts/functions/function.ts';
import type { FunctionActivities } from '../contracts/functions/function.ts';
import type { GossipViewActivities } from '../contracts/gossip-view.ts';
import type { HostFailoverActivities } from '../contracts/host-failover.ts';
import type { ControlActivities, HostActivities, StepInput } from '../contracts/migration.ts';
import type { OfflineHostActivities } from '../contracts/migration/offline.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { DrillControlActivities } from '../contracts/recovery/drill.ts';
import type { ReplicationHostActivities } from '../contracts/recovery/protection.ts';
import type {
  RestoreControlActivities, RestoreHostActivities,
} from '../contracts/recovery/restore.ts';
import type { CopyActivities } from '../contracts/recovery/copy.ts';
import type { MaintenanceActivities } from '../contracts/recovery/maintenance.ts';
import type { RunActivities } from '../contracts/run-end.ts';
import type { ReprotectionActivities } from '../contracts/sites/reprotection.ts';
import type { SiteFailbackActivities } from '../contracts/sites/failback.ts';
import type { EditControlActivities, EditHostActivities } from '../contracts/guest/edit.ts';
import type { ImageActivities } from '../contracts/guest/images.ts';
import type {
  LifecycleControlActivities, LifecycleHostActivities,
} from '../contracts/vm-lifecycle.ts';

const retry: RetryPolicy = {
  initialInterval: 100,
  backoffCoefficient: 2,
  maximumInterval: 3_000,
  nonRetryableErrorTypes: [...nonRetryableCodes],
};
export const hostDefaults = {
  retry,
  heartbeatTimeout: timing.heartbeatTimeoutMs,
  scheduleToStartTimeout: timing.hostSilentMsMax,
  // The next step may undo this one: it waits until the attempt is known to be over.
  cancellationType: ActivityCancellationType.WAIT_CANCELLATION_COMPLETED,
} satisfies ActivityOptions;

/** Short steps take seconds; two minutes cover a slow disk and a restarting runner. */
const shortStepMs = 120_000;
/** A command normally returns within a second; the rest is for a session that is starting. */
const commandMs = 4_000;
/** Timeout of an optional request. */
const hintMs = 2_000;
/** After the point of no return the target is waited for longer: its guest runs. */
const targetSilentMs = 600_000;
/** Post-copy pulls its pages at the pace of the link; a day is far beyond any memory. */
const verifyMs = 24 * 3_600_000;

export type HostSteps =
  HostActivities & PlanHostActivities & LifecycleHostActivities & GossipViewActivities
  & OfflineHostActivities & FunctionActivities & EditHostActivities & ForecastActivities
  & ImageActivities;
export type ControlSteps = ControlActivities & LifecycleControlActivities & EvacuationActivities
  & EdgeActivities & EditControlActivities
  & HostFailoverActivities & SiteFailbackActivities & ReprotectionActivities & RunActivities;

const onHost = (host: HostName, options: ActivityOptions): HostSteps =>
  proxyActivities<HostSteps>({ ...hostDefaults, taskQueue: hostTaskQueue(host), ...options });

/** Steps that take seconds. */
export const hostSteps = (host: HostName): HostSteps =>
  onHost(host, { startToCloseTimeout: shortStepMs, scheduleToCloseTimeout: shortStepMs });

/**
 * Creating a VM's disks takes as long as its images need. The heartbeat detects a dead host, and
 * the attempts cover about two minutes of failures.
 */
const copying =
  { retry: { ...retry, maximumAttempts: 45 }, startToCloseTimeout: '30 days' } as const;
export const creationSteps = (host: HostName): HostSteps => onHost(host, copying);

/** The VM is down while its disks are encrypted, so this also waits for a runner that restarts. */
export const conversionSteps = (host: HostName): HostSteps =>
  onHost(host, { ...copying, scheduleToStartTimeout: shortStepMs });

/**
 * Steps that read a point or wait for a guest, which takes as long as it takes. They wait for a
 * runner that restarts, and the attempts cover about two minutes of failures.
 */
export const restoreSteps = (host: HostName): RestoreSteps => proxyActivities<RestoreSteps>({
  ...hostDefaults, taskQueue: hostTaskQueue(host), retry: { ...retry, maximumAttempts: 45 },
  scheduleToStartTimeout: shortStepMs, startToCloseTimeout: '30 days',
});
type RestoreSteps = RestoreHostActivities & LifecycleHostActivities
  & Pick<ReplicationHostActivities, 'takePoint'>;

/** The removal of a copy waits long enough for its host to reboot. */
export const hostCleanUpSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: '10 minutes', startToCloseTimeout: shortStepMs,
  scheduleToCloseTimeout: '10 minutes',
});

/** A merge may copy whole disks. After a few failures, the schedule's next firing takes over. */
export const maintenanceSteps = proxyActivities<MaintenanceActivities & CopyActivities>({
  retry: { ...retry, initialInterval: 1_000, maximumAttempts: 5 }, taskQueue: controlTaskQueue,
  startToCloseTimeout: '7 days', heartbeatTimeout: timing.heartbeatTimeoutMs,
});

/** The control worker's part of restores and drills. It waits for a worker that restarts. */
export const restoreControlSteps = proxyActivities<
  RestoreControlActivities & DrillControlActivities & LifecycleControlActivities
>({
  retry: { ...retry, maximumAttempts: 45 }, taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
});

/**
 * Steps of a migration in progress. Its hosts were reachable, so a silent one is cut off from
 * Temporal or is restarting its runner, and gets more time.
 */
export const begunSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: timing.linkAwayMsMax,
  startToCloseTimeout: shortStepMs,
  scheduleToCloseTimeout: timing.linkAwayMsMax + shortStepMs,
});

/** The host whose queue runs the target's steps. The source relays them to a remote site. */
export const targetQueueHost = ({ source, target, far }: StepInput): HostName =>
  (far === undefined ? target : source);

/** Steps that stop a VM; the timeouts include the guest's grace period. */
export const stopSteps = (host: HostName, graceMs: number): HostSteps => onHost(host, {
  startToCloseTimeout: graceMs + shortStepMs,
  scheduleToCloseTimeout: graceMs + shortStepMs,
});

/** The disk and memory copies, bounded by the time left until the deadline. */
export const copySteps = (host: HostName, remainingMs: number): HostSteps => onHost(host, {
  scheduleToStartTimeout: timing.linkAwayMsMax,
  startToCloseTimeout: remainingMs + shortStepMs,
  scheduleToCloseTimeout: remainingMs + shortStepMs,
});

/** Steps that wait for an absent edge host to return. */
export const pendingSteps = (host: HostName): HostSteps => onHost(host, {
  retry: { ...retry, maximumAttempts: 100 },
  scheduleToStartTimeout: '365 days', startToCloseTimeout: '20 minutes',
});

/** One run of a function. It may have side effects, so it is not retried. */
export const invocationSteps = (host: HostName): HostSteps => onHost(host, {
  retry: { maximumAttempts: 1 }, startToCloseTimeout: 2 * functionLimits.timeoutMsMax,
});

// The next three kinds end soon by themselves, so they need no cancellation.

/** Optional steps that wait for an event of the session and end with it. */
export const waitingSteps = (host: HostName, remainingMs: number): HostSteps => onHost(host, {
  retry: { maximumAttempts: 1 },
  scheduleToStartTimeout: commandMs,
  startToCloseTimeout: remainingMs + shortStepMs,
  scheduleToCloseTimeout: remainingMs + shortStepMs,
});

/** Commands to the session, and progress polls. */
export const commandSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: commandMs,
  startToCloseTimeout: commandMs,
  scheduleToCloseTimeout: commandMs,
  cancellationType: ActivityCancellationType.ABANDON,
});

/** Optional requests that may time out. */
export const hintSteps = (host: HostName): HostSteps => onHost(host, {
  retry: { maximumAttempts: 1 },
  scheduleToStartTimeout: hintMs,
  startToCloseTimeout: hintMs,
  scheduleToCloseTimeout: hintMs,
  cancellationType: ActivityCancellationType.ABANDON,
});

/** The target's steps after the point of no return. */
export const forwardSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: targetSilentMs,
  startToCloseTimeout: verifyMs,
});
/** Their first try, with a short timeout: a silent target may have lost the VM in a failover. */
export const firstForwardSteps = (host: HostName): HostSteps =>
  onHost(host, { startToCloseTimeout: verifyMs });

/** Ledger steps before the point of no return. */
export const controlSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
  scheduleToCloseTimeout: shortStepMs,
});

/** Ledger reads that only improve a report, and must not delay it for long. */
export const briefControlSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  scheduleToCloseTimeout: 5_000,
});

/** Updates that are passed on for a waiting caller, who decides whether to repeat them. */
export const forwardingSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry: { maximumAttempts: 1 },
  taskQueue: controlTaskQueue,
  scheduleToCloseTimeout: 30_000,
});

/** Steps that query the site group once for each VM of another site. */
export const surveySteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: shortStepMs,
});

/**
 * Failover proposals: retried at short intervals, and abandoned well after the lease should have
 * expired.
 */
export const failoverSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry: {
    ...retry, initialInterval: timing.failoverLookEveryMs, backoffCoefficient: 1,
  },
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
  scheduleToCloseTimeout: 3 * timing.leaseTtlMs,
});

/** Ledger steps that must reach a decision: retried without limit. */
export const decidingSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
});
