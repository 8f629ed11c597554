/**
 * Time-outs and retries of every kind of step, as proxies: the only place where they are chosen.
 * Retries end at the codes that the failure table calls not retryable.
 */
import { ActivityCancellationType, proxyActivities } from '@temporalio/workflow';
import type { ActivityOptions, RetryPolicy } from '@temporalio/workflow';
import { nonRetryableCodes } from '../contracts/failures.ts';
import type { HostName } from '../contracts/identity.ts';
import { controlTaskQueue, hostTaskQueue } from '../contracts/identity.ts';
import { timing } from '../contracts/limits.ts';
import type { EvacuationActivities } from '../contracts/evacuation.ts';
import type { GossipViewActivities } from '../contracts/gossip-view.ts';
import type { HostFailoverActivities } from '../contracts/host-failover.ts';
import type { ControlActivities, HostActivities, StepInput } from '../contracts/migration.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { ReprotectionActivities } from '../contracts/sites/reprotection.ts';
import type { SiteFailbackActivities } from '../contracts/sites/failback.ts';
import type {
  LifecycleControlActivities, LifecycleHostActivities,
} from '../contracts/vm-lifecycle.ts';

const retry: RetryPolicy = {
  initialInterval: 100,
  backoffCoefficient: 2,
  maximumInterval: 3_000,
  nonRetryableErrorTypes: [...nonRetryableCodes],
};
const hostDefaults = {
  retry,
  heartbeatTimeout: timing.heartbeatTimeoutMs,
  scheduleToStartTimeout: timing.hostSilentMsMax,
  // The next step may undo this one: it waits until the attempt is known to be over.
  cancellationType: ActivityCancellationType.WAIT_CANCELLATION_COMPLETED,
} satisfies ActivityOptions;

/** A step that answers in seconds; two minutes cover a slow disk and a restarting runner. */
const shortStepMs = 120_000;
/** A command must answer its caller within a second; a few are for a session that is starting. */
const commandMs = 4_000;
/** A hint is not waited for longer. */
const hintMs = 2_000;
/** After the point of no return the target is waited for longer: its guest runs. */
const targetSilentMs = 600_000;
/** Post-copy pulls its pages at the pace of the link; a day is far beyond any memory. */
const verifyMs = 24 * 3_600_000;

export type HostSteps =
  HostActivities & PlanHostActivities & LifecycleHostActivities & GossipViewActivities;
export type ControlSteps = ControlActivities & LifecycleControlActivities & EvacuationActivities
  & HostFailoverActivities & SiteFailbackActivities & ReprotectionActivities;

const onHost = (host: HostName, options: ActivityOptions): HostSteps =>
  proxyActivities<HostSteps>({ ...hostDefaults, taskQueue: hostTaskQueue(host), ...options });

/** Steps that answer in seconds. */
export const hostSteps = (host: HostName): HostSteps =>
  onHost(host, { startToCloseTimeout: shortStepMs, scheduleToCloseTimeout: shortStepMs });

/**
 * Steps of a move that has begun: its hosts are there, so one that is silent has been cut off from
 * Temporal, or its runner is not back yet.
 */
export const begunSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: timing.linkAwayMsMax,
  startToCloseTimeout: shortStepMs,
  scheduleToCloseTimeout: timing.linkAwayMsMax + shortStepMs,
});

/** On whose queue the target's steps are: those of another site's host the source asks it for. */
export const seatOfTarget = ({ source, target, far }: StepInput): HostName =>
  (far === undefined ? target : source);

/** A stop takes as long as the guest may; its limits follow. */
export const stopSteps = (host: HostName, graceMs: number): HostSteps => onHost(host, {
  startToCloseTimeout: graceMs + shortStepMs,
  scheduleToCloseTimeout: graceMs + shortStepMs,
});

/** The two that copy, bounded by what is left of the deadline. */
export const copySteps = (host: HostName, remainingMs: number): HostSteps => onHost(host, {
  scheduleToStartTimeout: timing.linkAwayMsMax,
  startToCloseTimeout: remainingMs + shortStepMs,
  scheduleToCloseTimeout: remainingMs + shortStepMs,
});

// What follows ends soon by itself: nobody who has no use for it any more has to cancel it.

/** Waits for something of the session, and ends with it. A hint, too. */
export const waitingSteps = (host: HostName, remainingMs: number): HostSteps => onHost(host, {
  retry: { maximumAttempts: 1 },
  scheduleToStartTimeout: commandMs,
  startToCloseTimeout: remainingMs + shortStepMs,
  scheduleToCloseTimeout: remainingMs + shortStepMs,
});

/** Commands to the session, and looks at it. */
export const commandSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: commandMs,
  startToCloseTimeout: commandMs,
  scheduleToCloseTimeout: commandMs,
  cancellationType: ActivityCancellationType.ABANDON,
});

/** Questions that may stay without an answer. */
export const hintSteps = (host: HostName): HostSteps => onHost(host, {
  retry: { maximumAttempts: 1 },
  scheduleToStartTimeout: hintMs,
  startToCloseTimeout: hintMs,
  scheduleToCloseTimeout: hintMs,
  cancellationType: ActivityCancellationType.ABANDON,
});

/** Forward only: the target's part after the point of no return. */
export const forwardSteps = (host: HostName): HostSteps => onHost(host, {
  scheduleToStartTimeout: targetSilentMs,
  startToCloseTimeout: verifyMs,
});
/** The same while a silent target may have lost the VM to another host, which the ledger knows. */
export const firstForwardSteps = (host: HostName): HostSteps =>
  onHost(host, { startToCloseTimeout: verifyMs });

/** Ledger steps before the point of no return. */
export const controlSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
  scheduleToCloseTimeout: shortStepMs,
});

/** A look at each VM of another site: as many questions to the group of sites. */
export const surveySteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: shortStepMs,
});

/**
 * The ledger's word on a failover: asked again as soon as it may have changed, and given up when
 * the lease must have run out long ago if anybody had let it.
 */
export const failoverSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry: {
    ...retry, initialInterval: timing.failoverLookEveryMs, backoffCoefficient: 1,
  },
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
  scheduleToCloseTimeout: 3 * timing.leaseTtlMs,
});

/** Ledger steps that must be decided: repeated until the ledger answers. */
export const decidingSteps: ControlSteps = proxyActivities<ControlSteps>({
  retry,
  taskQueue: controlTaskQueue,
  startToCloseTimeout: 10_000,
});
