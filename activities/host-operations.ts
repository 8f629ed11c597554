/**
 * The operations behind a host's activities, independent of Temporal. The host runner implements
 * them; host-activities.ts adds retries, heartbeats, cancellation and coded failures.
 *
 * Rules for an implementation:
 * 1. Steps are idempotent by `migration`, or by (VM, epoch) in the lifecycle. A repeated step
 *    returns the first one's result. It may arrive while the first still runs, because a timeout
 *    does not stop an attempt, so the runner serializes the steps of each VM.
 * 2. Before creating anything, a step reads the ledger and throws `ownership/refused` or
 *    `migration/cancelled` if the migration is no longer open: a late `prepareTarget` after
 *    `discardTarget` must leave nothing behind.
 * 3. Sessions (`copyDisk`, `copyMemoryAndSwitchOver`) belong to the runner, not to the call. A
 *    second call joins the running session. An aborted `signal` rejects that call at once; the
 *    session continues.
 * 4. A session is attended while such a call waits for it. After `timing.sessionUnattendedMsMax`
 *    without one (longer for a long copy) it ends itself: before Quiesced it proposes Abort and the
 *    VM keeps running; after Quiesced the ledger decides. A terminated workflow therefore leaves no
 *    session behind.
 * 5. Failures are CodedErrors; `retryable` in the failure table decides whether the step is
 *    retried.
 */
import type { CheckProgress } from '../contracts/migration/verification.ts';
import type { GossipedHost } from '../contracts/host-capacity.ts';
import type {
  HostActivities, LiveCopyInput, SessionCommand, SessionOutcome, SessionProgress, StepInput,
} from '../contracts/migration.ts';
import type { OfflineHostActivities } from '../contracts/migration/offline.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { CreateProgress, LifecycleHostActivities, VmStep } from '../contracts/vm-lifecycle.ts';

/** One call of an operation. */
export interface OperationCall {
  /** Aborted when the call is cancelled or times out, or the runner stops. */
  readonly signal: AbortSignal;
  /** True if Temporal repeats a session's activity with its original input. */
  readonly isRetry?: boolean;
}

/** A step that takes seconds; the caller sends the heartbeats. */
type ShortStep<Step> = Step extends (input: infer Input) => Promise<infer Output>
  ? (input: Input, call: OperationCall) => Promise<Output>
  : never;

export interface HostOperations {
  readonly inspectVm: ShortStep<HostActivities['inspectVm']>;
  /**
   * Failures: preflight/*, host/cordoned. Touches nothing. What this same migration has already
   * prepared here is not a reason to refuse (a workflow that was reset asks again).
   */
  readonly checkTarget: ShortStep<HostActivities['checkTarget']>;
  readonly prepareTarget: ShortStep<HostActivities['prepareTarget']>;
  /**
   * Resolves when the disks are in sync; the mirror stays on. A VM without disks resolves at once.
   * Failures: migration/cancelled after a cancel command, migration/deadline, disk/*, link/*.
   */
  copyDisk(input: LiveCopyInput, call: OperationCall): Promise<void>;
  /**
   * Resolves with the session's outcome, which is kept until `releaseSource` or `abortSource`.
   * `policy.deadlineMs` is the time left until the deadline.
   */
  copyMemoryAndSwitchOver(input: LiveCopyInput, call: OperationCall): Promise<SessionOutcome>;
  /**
   * Takes effect before it resolves (cancel: the switchover can no longer begin).
   * Failures: migration/past-return, migration/not-here (retryable: session not there yet).
   */
  commandSession(
    input: StepInput & { readonly command: SessionCommand },
    call: OperationCall,
  ): Promise<void>;
  /** A cheap snapshot, called every `timing.heartbeatEveryMs`; null without a session. */
  peekSession(step: StepInput): SessionProgress | null;
  /** Progress of the comparison that `verifyTarget` waits for; null if none is running. */
  peekCheck(step: StepInput): CheckProgress | null;
  /** Waits until every page is present and both images are compared; post-copy may take minutes. */
  readonly verifyTarget: ShortStep<HostActivities['verifyTarget']>;
  readonly resolveDamage: ShortStep<HostActivities['resolveDamage']>;
  readonly releaseSource: ShortStep<HostActivities['releaseSource']>;
  readonly abortSource: ShortStep<HostActivities['abortSource']>;
  readonly discardTarget: ShortStep<HostActivities['discardTarget']>;

  readonly inspectStoppedVm: ShortStep<OfflineHostActivities['inspectStoppedVm']>;
  readonly checkStoppedVm: ShortStep<OfflineHostActivities['checkStoppedVm']>;
  /** A session like `copyDisk`. Unattended, it runs until the ledger ends the migration. */
  readonly copyStoppedVm: ShortStep<OfflineHostActivities['copyStoppedVm']>;

  readonly surveyMove: ShortStep<PlanHostActivities['surveyMove']>;
  readonly surveyTarget: ShortStep<PlanHostActivities['surveyTarget']>;

  /** This host's gossip view of the others; empty without gossip. */
  heardHosts(): readonly GossipedHost[];

  readonly inspectImage: ShortStep<LifecycleHostActivities['inspectImage']>;
  readonly createVmFiles: ShortStep<LifecycleHostActivities['createVmFiles']>;
  /** Progress of `createVmFiles`; null unless it is copying an image. */
  peekCreation(step: VmStep): CreateProgress | null;
  readonly startVm: ShortStep<LifecycleHostActivities['startVm']>;
  readonly stopVm: ShortStep<LifecycleHostActivities['stopVm']>;
  readonly destroyVmFiles: ShortStep<LifecycleHostActivities['destroyVmFiles']>;
}

