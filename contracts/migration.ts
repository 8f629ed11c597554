/** Contract of the `migrateVm` workflow: names, input and outcome, status, messages, activities. */
import type { CloudMoveOptions, CloudMoveReport } from './cloud/move.ts';
import type { RunOptions } from './input/run-options.ts';
import type { LossConsent } from './placement/connectivity.ts';
import type { TransferReport } from './migration/transfer-report.ts';
import type { Engine } from './migration/engine.ts';
import { defaultVerification } from './migration/verification.ts';
import type {
  DamageChoice, VerificationMode, VerificationReport,
} from './migration/verification.ts';
import type { FailureReport } from './failures.ts';
import type { DeadlineFit, TimeRange } from './forecast/forecast.ts';
import type { RemoteTarget } from './migration/remote-target.ts';
import type { HostName, Incarnation, MigrationId, RequestId, VmName } from './identity.ts';
import type { TransferRecord } from './ownership.ts';
import type { PathPolicy } from './migration/path-mode.ts';
import type { PostCopyStats, PostCopyStalls } from './migration/post-copy.ts';
import type { MigrationForecast, MigrationPrediction } from './migration/prediction.ts';
import type { RunningVm, VmRunState } from './runner.ts';
import type { InterruptedSwitchovers } from './migration/interrupted-switchover.ts';
import type { TargetEndpoint, Transport } from './migration/transport.ts';
import type { OpenMigration, VmLocation } from './migration/vm-location.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.migrationId(vm, request); inverse: identity.parseMigrationId.
export const migrateVmType = 'migrateVm';

// ---- 2. input and outcome -------------------------------------------------------------------
/** Permissions and budgets of one migration; every default is the safe choice. */
export interface MigrationPolicy extends PathPolicy {
  /** Longest blackout to aim at, ms. */
  readonly downtimeBudgetMs: number;
  /** Limit for memory and disks together until the blackout is near; 0 means none. */
  readonly bandwidthBytesPerSecond: number;
  /** Allows post-copy: memory is lost if a host dies while pages are still missing. */
  readonly postCopy: 'never' | 'when-needed';
  /** The migration is aborted if its blackout has not started within this time, ms. */
  readonly deadlineMs: number;
  /** Parallel memory streams; a lane uses several connections if one is too slow. */
  readonly laneCount: number;
  /** Absent from older clients; the default applies. */
  readonly exactness?: VerificationMode;
  /** Absent: TCP, unless only QUIC gets through or that is measured to be faster. */
  readonly transport?: Transport;
  /** Absent: the direct engine if it supports the VM, else the stream engine. */
  readonly engine?: Engine;
  /** Allows one-sided RDMA writes, which are NOT encrypted. Absent means no. */
  readonly rdma?: boolean;
  /** Maximum CPU throttling of a guest whose pre-copy does not converge; absent means none. */
  readonly throttlePercentMax?: number;
  /** Allows a target on which the VM is certain to lose its network or its protection. */
  readonly acceptLoss?: boolean;
}
export const defaultPolicy: MigrationPolicy = {
  downtimeBudgetMs: 100,
  bandwidthBytesPerSecond: 0,
  postCopy: 'never',
  deadlineMs: 6 * 3600_000,
  laneCount: 2,
  exactness: defaultVerification,
};

/** The complete input; workflow-input.ts derives it from a short one. */
export interface MigrateVmInput extends RunOptions {
  readonly version: 1;
  readonly vm: VmName;
  /**
   * A host, or a cloud such as `aws:eu-west-1`; likewise in statuses and outcomes. Default:
   * `anyHost`, which leaves the choice to placement.
   */
  readonly target: HostName;
  readonly request: RequestId;
  readonly policy: MigrationPolicy;
  /** Used if the source or the target is a cloud. */
  readonly cloud?: CloudMoveOptions;
  /** Set if the target is at another site. */
  readonly far?: RemoteTarget;
  /** For a VM already on the target. Default: `refuse`, or `succeed` in a short input. */
  readonly sameHost?: 'succeed' | 'refuse';
  /** Set by a workflow that relays to this one, to be sent its progress. */
  readonly isRelayed?: boolean;
  /** Set by the workflow when it continues as new; `policy` then has the remaining deadline. */
  readonly carried?: CarriedMigration;
}

/**
 * Named parts of the blackout, ms, in the order in which they follow each other; they sum to
 * `downtimeMs` = source STOP event to target RESUME event. What runs beside an earlier part counts
 * only with what it adds.
 */
export interface DowntimeParts {
  /** STOP event until disk I/O in flight is drained and flushed at the source. */
  readonly stopMs: number;
  /** Last pass over dirty pages, until every byte is in the target's memory and digested. */
  readonly lastPassMs: number;
  /** Disk mirror drained and device state loaded, after the last pass was in. */
  readonly deviceStateMs: number;
  /** Target's disk flush, what of it the parts above did not hide. */
  readonly flushMs: number;
  /** Quiesced, Ready and Commit in the ledger; between sites in both, and in their group. */
  readonly commitMs: number;
  /** The target's epoch gate made durable. */
  readonly gateMs: number;
  /** Started in the ledger. */
  readonly startedMs: number;
  /** cont until the RESUME event. */
  readonly resumeMs: number;
}

/** Named parts of a transfer, ms, in the order in which they follow each other. */
export interface TotalParts {
  /** The session's start until peer link and lanes are up: connections and TLS. */
  readonly connectMs: number;
  /** Until memory is begun: disks brought in sync, and the step in between. */
  readonly diskMs: number;
  /** Round 0 until the source's STOP event. */
  readonly memoryMs: number;
  readonly downtimeMs: number;
  /** The target's RESUME event until the source knows of it and has closed its gate. */
  readonly closingMs: number;
}

/** Statistics of a finished or running transfer. Bytes are counted at the socket. */
export interface TransferStats extends TransferReport, PostCopyStats {
  /** From the source session's start to the end of the switchover; excludes post-copy. */
  readonly totalMs: number;
  /** They sum to `totalMs`; null where the session could not be asked. */
  readonly totalParts: TotalParts | null;
  /** Post-copy: pages were still missing at the target when it started. */
  readonly mode: 'pre-copy' | 'post-copy';
  readonly downtimeMs: number;
  readonly downtimeParts: DowntimeParts;
  readonly rounds: number;
  readonly bytesOnWire: number;
  readonly memoryBytesSent: number;
  readonly diskBytesSent: number;
  /** Bytes that the target already held, so they were not sent. Absent from older runners. */
  readonly bytesHeld?: number;
  /** Highest CPU throttling of the guest; absent means none. */
  readonly throttlePercent?: number;
  readonly convergence: string;
  /** The estimate made at the start; absent from older runners. */
  readonly predicted?: MigrationPrediction;
}

/** Counters of the source once every page is at the target: post-copy goes on after the start. */
export type LateStats = Pick<TransferStats, 'bytesOnWire' | 'memoryBytesSent'>;

/** The fields of every outcome. */
export interface MigrationNames {
  readonly version: 1;
  readonly migration: MigrationId;
  readonly vm: VmName;
  /** Null if the migration failed before the VM was located. */
  readonly source: HostName | null;
  readonly target: HostName;
  /** Set if the VM is stopped. It stays stopped, and `runsOn` names the host that has it. */
  readonly offline?: true;
  /** Set if the source has booted the VM cold during a migration that failed or was cancelled. */
  readonly wasRebooted?: true;
  /** Absent if no switchover was interrupted. */
  readonly torn?: InterruptedSwitchovers | undefined;
}
export interface MigrationCompleted extends MigrationNames {
  readonly kind: 'completed';
  readonly source: HostName;
  readonly figures: TransferStats;
  readonly digest: string;
  readonly epochBefore: number;
  readonly epochAfter: number;
  /** Absent from older workers. */
  readonly exactness?: VerificationReport;
  /** What the VM may have lost, and failures after it was safe, such as the source's clean-up. */
  readonly warnings: readonly FailureReport[];
  /** Set if the VM was already on the target: nothing was transferred, and `figures` are zero. */
  readonly wasOnTarget?: true;
  /** Set if the source or the target is a cloud. */
  readonly cloud?: CloudMoveReport;
}
/**
 * The guest wrote to a corrupt page before verification repaired it. The VM is paused on the target
 * and both images are kept until an operator runs `novacron vm resolve`.
 */
export interface MigrationDamaged extends MigrationNames {
  readonly kind: 'damaged';
  readonly source: HostName;
  readonly figures: TransferStats;
  readonly exactness: VerificationReport;
}
export interface MigrationCancelled extends MigrationNames {
  readonly kind: 'cancelled';
  readonly by: string;
  /** Set if the VM is no longer on `source`. */
  readonly runsOn?: HostName;
  readonly compensationFailures: readonly FailureReport[];
}
export interface MigrationFailed extends MigrationNames {
  readonly kind: 'failed';
  readonly failure: FailureReport;
  /** The VM's host now; null if it runs nowhere or at another site, or if `source` is unknown. */
  readonly runsOn: HostName | null;
  readonly compensationFailures: readonly FailureReport[];
}
export type MigrationOutcome =
  | MigrationCompleted | MigrationCancelled | MigrationFailed | MigrationDamaged;

// ---- 3. status ------------------------------------------------------------------------------
export type MigrationPhase =
  | 'preflight' | 'reserve' | 'prepare-target' | 'copy-disk' | 'copy-memory' | 'switchover'
  | 'post-copy' | 'verify' | 'settle' | 'release' | 'compensating' | 'done';

/** Progress of a session in the source's runner; also the detail of each heartbeat. */
export interface SessionProgress extends TransferReport {
  readonly version: 1;
  readonly phase: 'connecting' | 'disk' | 'memory' | 'switchover' | 'post-copy' | 'ended';
  readonly paused: boolean;
  readonly round: number;
  /** Bytes that had to be sent so far, counting pages dirtied again, and how many of them were. */
  readonly bytesPlanned: number;
  readonly bytesDone: number;
  readonly bytesOnWire: number;
  readonly bytesHeld?: number;
  readonly diskBytesTotal: number;
  readonly diskBytesDone: number;
  readonly dirtyBytesPerSecond: number;
  readonly sendBytesPerSecond: number;
  /** Time until the outcome; null while there is no reliable estimate. */
  readonly etaMs: number | null;
  /** From the path's forecast, made `by` EWMA or a model; absent while it has no history. */
  readonly etaRange?: TimeRange & { readonly by: string; readonly deadline: DeadlineFit };
  /** Absent from older runners. */
  readonly outlook?: MigrationForecast;
  /** Estimated downtime; the minimum possible if no switchover is expected. */
  readonly estimatedDowntimeMs: number | null;
  readonly convergence: string;
  /** Current CPU throttling of the guest; absent means none. */
  readonly throttlePercent?: number;
  readonly mirrorMode: 'none' | 'background' | 'write-blocking';
}
/** Sizes to transfer, which also weight disks and memory in the percentage. */
export interface MigrationSize { readonly memoryBytes: number; readonly diskBytes: number }
export interface MigrationStatus {
  readonly version: 1;
  readonly phase: MigrationPhase;
  readonly vm: VmName;
  readonly source: HostName | null;
  readonly target: HostName;
  readonly engine: Engine;
  /** 0 to 100, never falls. */
  readonly percent: number;
  readonly pointOfNoReturnPassed: boolean;
  readonly policy: MigrationPolicy;
  /** When the deadline expires, ms since the epoch. Absent from older workers. */
  readonly deadlineAtMs?: number;
  /** Refusal of a command that had no caller: a cancellation request, or a restored pause. */
  readonly lastRefusal?: FailureReport;
  /** What the VM may lose on the target, according to preflight. */
  readonly warnings?: readonly FailureReport[];
  /** Null until the source was asked. */
  readonly size: MigrationSize | null;
  readonly progress: SessionProgress | null;
  /** As in the outcome. */
  readonly torn?: InterruptedSwitchovers | undefined;
  /** The current wait and its start, for `novacron why`. */
  readonly waitingFor: { readonly what: string; readonly sinceMs: number } | null;
  readonly outcome: MigrationOutcome | null;
}
/** Search attributes, all keyword. */
export const migrationSearchAttributes = {
  phase: 'NovacronPhase', vm: 'NovacronVm', engine: 'NovacronEngine',
  source: 'NovacronSource', target: 'NovacronTarget',
  /** running, then the kind of the outcome. */
  outcome: 'NovacronOutcome',
} as const;

// ---- 4. messages ----------------------------------------------------------------------------
export const migrationMessages = {
  /** query → MigrationStatus */
  status: 'status',
  /** signal with a MigrationStatus, from a relayed migration to its parent */
  progress: 'progress',
  /** updates: the caller learns whether it took effect */
  pause: 'pause', resume: 'resume', cancel: 'cancel',
  setBandwidth: 'set-bandwidth',
  setDowntimeBudget: 'set-downtime-budget',
  setDeadline: 'set-deadline',
  postCopyNow: 'post-copy-now',
} as const;

/** A command that an update forwards to the session in the source's runner. */
export type SessionCommand =
  | { readonly kind: 'pause' }
  | { readonly kind: 'resume' }
  | { readonly kind: 'cancel'; readonly by: string }
  | { readonly kind: 'set-bandwidth'; readonly bandwidthBytesPerSecond: number }
  | { readonly kind: 'set-downtime-budget'; readonly downtimeBudgetMs: number }
  /** The deadline expires this long from now. */
  | { readonly kind: 'set-deadline'; readonly deadlineMs: number }
  | { readonly kind: 'post-copy-now' };
/** Each is also the name of its update. */
export const sessionCommandKinds: readonly SessionCommand['kind'][] = [
  'pause', 'resume', 'cancel', 'set-bandwidth', 'set-downtime-budget', 'set-deadline',
  'post-copy-now',
];

// ---- 5. activities --------------------------------------------------------------------------
/** Input common to all migration steps. Steps are idempotent by `migration`. */
export interface StepInput {
  readonly version: 1;
  readonly migration: MigrationId;
  readonly vm: VmName;
  readonly source: HostName;
  readonly target: HostName;
  readonly epoch: number;
  /** Set if the VM is stopped; see migration/offline.ts. */
  readonly offline?: true;
  /** Set for a remote target, whose steps run on the source's queue. */
  readonly far?: RemoteTarget;
}
/** Input of the steps that start or join a session. */
export interface CopyInput extends StepInput {
  readonly policy: MigrationPolicy;
  /** A new session starts paused: a short copy could end before a `pause` command arrives. */
  readonly isPaused?: true;
}
export interface LiveCopyInput extends CopyInput {
  readonly endpoint: TargetEndpoint;
}
/** How the session ended. `handed-over`: Started is in the ledger and the target runs. */
export type SessionOutcome =
  | {
      readonly kind: 'handed-over';
      readonly figures: TransferStats;
      readonly record: TransferRecord;
      readonly targetIncarnation: Incarnation;
      /** When the source read in the ledger what `verifyMigration` would, with Settle still due. */
      readonly confirmedAtMs?: number;
    }
  | { readonly kind: 'cancelled'; readonly by: string }
  | { readonly kind: 'failed'; readonly failure: FailureReport; readonly resumed: boolean };

/** Steps on the control worker's queue: nothing here touches a host, only the ledger. */
export interface ControlActivities {
  /** Reads who owns the VM. Failures: vm/unknown, host/unknown, ownership/unreachable. */
  locateVm(input: {
    readonly vm: VmName;
    readonly target: HostName;
    readonly migration: MigrationId;
    readonly far?: RemoteTarget;
    /** The workflow can migrate a stopped VM. Failure for such a VM: host/outdated. */
    readonly mayBeOffline?: true;
    /** The migration succeeds if the VM is already on the target. */
    readonly mayBeOnTarget?: true;
  }): Promise<VmLocation>;
  /** The open migration of a VM, null when there is none. Failure: ownership/unreachable. */
  readOpenMigration(input: { readonly vm: VmName }): Promise<OpenMigration | null>;
  /** Every open migration that the ledger knows, for the sweep. */
  listOpenMigrations(): Promise<readonly OpenMigration[]>;
  /**
   * Ledger event Prepare. Idempotent by migration.
   * Failures: migration/open, migration/same-host, host/cordoned, host/unknown, ownership/refused.
   */
  reserve(input: StepInput & { readonly policy: MigrationPolicy }): Promise<void>;
  /** Ledger event Abort; returns the ledger's decision, so a late Abort is no error. */
  abortMigration(input: StepInput & { readonly reason: string }): Promise<Reassignment & {
    readonly end: 'committed' | 'aborted' | 'reverted' | 'none';
  }>;
  /** Checks that Quiesced equals Ready, and returns the digest. A declined start is reverted. */
  verifyMigration(input: StepInput): Promise<Reassignment & {
    readonly digest: string;
    readonly epochAfter: number;
    /** Settled already; the records were checked before. */
    readonly settled: boolean;
    readonly since?: SinceStart;
  }>;
  /** Ledger event Settle; older workers return nothing. ownership/refused: pages are missing. */
  settleMigration(input: StepInput): Promise<
    (Reassignment & { readonly since?: SinceStart }) | undefined
  >;
}

/**
 * Why the VM is not simply running after its start on the target was recorded. `vm/memory-lost`:
 * its VMM died and it was cold-booted there. `vm/stopped-itself`: the guest shut down.
 * `migration/taken-back`: it executed no instruction and the start was reverted.
 * `vm/at-other-site`: another site has taken it over.
 */
export type SinceStart = FailureReport;

/** Who got the VM during a migration, other than by that migration. At most one field is set. */
export interface Reassignment {
  /** The host that boots the VM because its own host failed. */
  readonly failedOverTo?: HostName;
  /** Set if another site has the VM. */
  readonly leftSite?: FailureReport;
}

/** A VM that runs after its damage was resolved. */
export interface RunningAgain {
  readonly runState: VmRunState;
  readonly incarnation: Incarnation | null;
  readonly epoch: number;
}

/** Steps on a host's own queue. */
export interface HostActivities {
  /** Source: the running VM, and any obstacles to an exact migration. */
  inspectVm(input: StepInput): Promise<RunningVm>;
  /**
   * Target: refuses with preflight/* or host/cordoned before anything moves. What this migration
   * has already prepared is no reason to refuse, because a workflow that was reset asks again.
   */
  checkTarget(
    input: StepInput & LossConsent & { readonly running: RunningVm },
  ): Promise<{ readonly warnings: readonly FailureReport[] } | void>;
  /** Target: VMM incoming and paused, disks made, listeners armed. Idempotent by migration. */
  prepareTarget(input: StepInput & {
    readonly running: RunningVm;
    readonly policy: MigrationPolicy;
  }): Promise<TargetEndpoint>;
  /**
   * Source: disks in sync, the mirror stays on. Heartbeats SessionProgress. Joins a running one.
   */
  copyDisk(input: LiveCopyInput): Promise<void>;
  /**
   * Source: memory and switchover in one; a new attempt joins the running session. Heartbeats
   * SessionProgress. Ends with the session's outcome; never throws for a decided one. The outcome
   * is kept until `releaseSource` or `abortSource`. `policy.deadlineMs` is the time left.
   */
  copyMemoryAndSwitchOver(input: LiveCopyInput): Promise<SessionOutcome>;
  /**
   * Source: applies a command to the session and returns its kind; older runners return nothing.
   * Failures: migration/past-return, migration/not-here.
   */
  commandSession(
    input: StepInput & { readonly command: SessionCommand },
  ): Promise<SessionCommand['kind'] | undefined>;
  /** Source: returns the session's current progress. */
  peekSession(input: StepInput): Promise<SessionProgress | null>;
  /** Source: returns true once at most `leftMs` remain, false if the session ends first. */
  awaitEnding(input: StepInput & { readonly leftMs: number }): Promise<boolean>;
  /**
   * Target, after Started: waits until every page is present, the guest runs and the images are
   * compared; returns the digest of its Ready record. Damaged memory is a result, not a failure.
   */
  verifyTarget(input: StepInput): Promise<{
    readonly digest: string;
    /** Absent from older runners. */
    readonly exactness?: VerificationReport; readonly stalls?: PostCopyStalls | null;
    readonly since?: SinceStart;
  }>;
  /**
   * Target: resumes a damaged VM, or cold-boots it under a new epoch, which ends the migration.
   * Idempotent; an undamaged VM is left alone. Failure: ownership/refused.
   */
  resolveDamage(input: StepInput & { readonly choice: DamageChoice }): Promise<RunningAgain>;
  /** Source, once the ledger says Owned by another: starts to remove VMM, disks and taps. */
  releaseSource(input: StepInput): Promise<LateStats | null>;
  /** Source, compensation: session ends, VM resumes if the ledger says aborted. */
  abortSource(input: StepInput): Promise<void>;
  /**
   * Target, compensation: removes what was prepared, unless the ledger names this host as owner.
   * With `isForNext`, received data is kept for the next switchover attempt.
   */
  discardTarget(input: StepInput & { readonly isForNext?: boolean }): Promise<void>;
}

/** State that a migration carries across continue-as-new. */
export interface CarriedMigration {
  /** Copies so far, over all switchover attempts. */
  readonly attempts: number;
  readonly percent: number;
  readonly torn?: InterruptedSwitchovers | undefined;
  /** The VMM whose memory is being migrated. */
  readonly incarnation?: Incarnation | null;
  readonly isPaused?: boolean;
  /** As in the status. */
  readonly warnings?: readonly FailureReport[];
  /** Set if a session is running, which the next run joins. */
  readonly copy?: RunningCopy;
  readonly progress?: SessionProgress | null;
}

/** The results of the steps before the copy. */
export interface RunningCopy {
  readonly step: StepInput;
  readonly running: RunningVm;
  readonly endpoint: TargetEndpoint;
  readonly hasSyncedDisks: boolean;
}
