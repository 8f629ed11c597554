/** Contract of the `planMove` workflow: the dry run of a migration. */
import type { RunOptions } from '../input/run-options.ts';
import type { LossConsent } from '../placement/connectivity.ts';
import type { FailureReport } from '../failures.ts';
import type { HostName, MigrationId, RequestId, VmName } from '../identity.ts';
import type { MigrationPolicy, SessionProgress, StepInput } from '../migration.ts';
import type { MigrationPrediction } from './prediction.ts';
import type { RunningVm } from '../runner.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.planWorkflowId(vm, request).
export const planMoveType = 'planMove';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface PlanMigrationInput extends RunOptions {
  readonly version: 1;
  readonly vm: VmName;
  readonly target: HostName;
  readonly request: RequestId;
  /** Policy of the planned migration. */
  readonly policy: MigrationPolicy;
}

/** The guest's measured write activity. */
export interface GuestWrites {
  readonly watchedMs: number;
  /** Distinct bytes that it wrote in a second. */
  readonly dirtyBytesPerSecond: number;
  /** Distinct bytes that it wrote in all that time. */
  readonly workingSetBytes: number;
}

/** The measured rate of the link to the target. */
export interface LinkRate {
  readonly bytesPerSecond: number;
  /** Measured just now, or taken from an earlier migration or measurement. */
  readonly from: 'measured' | 'earlier';
  readonly ageMs: number;
}

/** The source's measurements; null where one failed, with the reason in `gaps`. */
export interface SourceProbe {
  /** Memory that holds data: pages of zeros cost nothing. */
  readonly memoryBytes: number | null;
  /** Of local disks, holes left out. */
  readonly diskBytes: number | null;
  readonly writes: GuestWrites | null;
  readonly link: LinkRate | null;
  /** Guest memory transferred per second, before the compression used on a slow link. */
  readonly sendBytesPerSecond: number | null;
  readonly prediction: MigrationPrediction;
  readonly gaps: readonly FailureReport[];
}

/** The target's preflight result. */
export interface TargetProbe {
  /** Every reason why it would refuse the VM as it is now. */
  readonly obstacles: readonly FailureReport[];
  /** It keeps memory or disks of this VM from before: only what differs would be sent. */
  readonly keptBytes: number;
  /** What the migration would leave behind or lose; absent from older runners. */
  readonly warnings?: readonly FailureReport[];
}

export interface PlanCommon {
  readonly version: 1;
  /** Set if the VM is stopped, so that only its files would be copied. */
  readonly offline?: true;
  readonly vm: VmName;
  readonly source: HostName;
  readonly target: HostName;
}
export type MigrationPlan =
  | PlanCommon & TargetProbe & { readonly kind: 'planned'; readonly survey: SourceProbe | null }
  /** A migration is already running; `progress` is null until its session reports. */
  | PlanCommon & {
    readonly kind: 'under-way'; readonly migration: MigrationId;
    readonly progress: SessionProgress | null;
  }
  | {
    readonly version: 1; readonly kind: 'failed'; readonly vm: VmName;
    readonly target: HostName; readonly failure: FailureReport;
  };

// ---- 3. status ------------------------------------------------------------------------------
// None: it is over in seconds.

// ---- 4. messages ----------------------------------------------------------------------------
// None: there is nothing to command.

// ---- 5. activities --------------------------------------------------------------------------
/** Steps on a host's own queue. Both change nothing and may be repeated. */
export interface PlanHostActivities {
  /**
   * Source: measures guest and link for some seconds and simulates the migration. A migration that
   * starts meanwhile ends the measurement. Failures: vm/not-running, migration/open.
   */
  surveyMove(input: StepInput & {
    readonly running: RunningVm; readonly policy: MigrationPolicy;
  }): Promise<SourceProbe>;
  /** Target: runs every preflight check and returns all obstacles. */
  surveyTarget(
    input: StepInput & LossConsent & { readonly running: RunningVm },
  ): Promise<TargetProbe>;
}
