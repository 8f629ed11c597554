/**
 * Contract of the lifecycle workflows: `createVm`, `deleteVm`, `startVm`, `stopVm`, `resolveVm` and
 * `failoverVm`.
 */
import type { RunOptions } from './input/run-options.ts';
import type { DamageChoice } from './migration/verification.ts';
import type { FailureReport } from './failures.ts';
import type { SpecWithImages } from './guest/images.ts';
import type { SpecChange } from './guest/spec-versions.ts';
import type { HostName, Incarnation, RequestId, SiteName, VmName } from './identity.ts';
import type { HostDefaults, ImageFacts } from './input/vm-defaults.ts';
import type { VmRequest, VmSpecInput } from './input/vm-request.ts';
import type { VmRunState, VmSpec } from './runner.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.lifecycleWorkflowId(step, vm, request).
export const createVmType = 'createVm';
export const deleteVmType = 'deleteVm';
export const startVmType = 'startVm';
export const stopVmType = 'stopVm';
export const resolveVmType = 'resolveVm';
export const failoverVmType = 'failoverVm';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface CreateVmInput extends RunOptions {
  readonly version: 1;
  /** May leave out everything that has a default (docs/reference/vm-spec.md). */
  readonly spec: VmSpecInput;
  /** Absent: the host that placement ranks first among those that can get the images. */
  readonly host?: HostName;
  readonly request: RequestId;
  /** Start it at once; else it is left stopped. */
  readonly start: boolean;
  /** Sites that may take it over; absent: no other site hears of it. */
  readonly recovery?: readonly SiteName[];
}
export interface VmInput extends RunOptions {
  readonly version: 1;
  readonly vm: VmName;
  readonly request: RequestId;
}
export interface DeleteVmInput extends VmInput {
  /** Its edge host is destroyed or wiped, so the VM is forgotten without that host. */
  readonly destroyed?: boolean;
}
export interface StopVmInput extends VmInput {
  /** How long the guest may take to shut down before its VMM is ended, ms; 0 ends it at once. */
  readonly graceMs: number;
}
/** Input for a VM that a migration left damaged. */
export interface ResolveVmInput extends VmInput {
  readonly choice: DamageChoice;
}

/** For a VM whose host is gone. Its request is `failoverRequest(epoch)`. */
export interface FailoverVmInput extends VmInput {
  /** The epoch to end; one that has already ended is a success. Default: the current one. */
  readonly epoch?: number;
  /** Null leaves the choice to the placement. */
  readonly to: HostName | null;
  /** How the old host was fenced; null waits for its lease to expire. */
  readonly fenceProof: string | null;
  /** The host that the proof is for. A proof may be old, so it counts only while that is silent. */
  readonly fencedHost?: HostName;
}

interface OutcomeCommon {
  readonly version: 1;
  readonly vm: VmName;
  readonly host: HostName | null;
}
/**
 * Durations of a failover's parts, ms, from the old host's last heartbeat in the ledger until the
 * VM runs elsewhere.
 */
export interface FailoverParts {
  /** To the beginning of the failover; also the wait for a person, or for the VM's turn. */
  readonly detectMs: number;
  /** Until the ledger has given the VM away; the wait for the end of the lease is in it. */
  readonly decideMs: number;
  /** Until its new VMM runs. */
  readonly startMs: number;
  /** The sum of the three. */
  readonly totalMs: number;
}
/** The VM is as it was asked to be. */
export interface LifecycleCompleted extends OutcomeCommon {
  readonly kind: 'completed';
  /** `pending`: its edge host has not applied the command yet; it stays in the ledger. */
  readonly runState: VmRunState | 'pending';
  /** Owner epoch in the ledger; 0 after a delete. */
  readonly epoch: number;
  readonly incarnation: Incarnation | null;
  /** Set for a failover, unless the ledger had reassigned the VM before this run. */
  readonly parts?: FailoverParts;
  /** What the VM may lack on its host; for a creation also what its disk lacks of an image. */
  readonly warnings?: readonly FailureReport[];
  /** For `readVmLogs`. */
  readonly logs?: VmLogs;
  /** For `editVm`. */
  readonly changes?: readonly SpecChange[];
  /** For `deleteVm`, after which the ledger no longer tells it. */
  readonly project?: string;
}
/** The ends of a VM's logs on its present host. */
export interface VmLogs {
  readonly console: string;
  readonly qemu: string;
}
export interface LifecycleFailed extends OutcomeCommon {
  readonly kind: 'failed';
  readonly failure: FailureReport;
  readonly compensationFailures: readonly FailureReport[];
}
export interface LifecycleCancelled extends OutcomeCommon {
  readonly kind: 'cancelled';
  readonly compensationFailures: readonly FailureReport[];
}
export type LifecycleOutcome = LifecycleCompleted | LifecycleFailed | LifecycleCancelled;

// ---- 3. status ------------------------------------------------------------------------------
export type LifecyclePhase =
  | 'record' | 'host' | 'start' | 'fill' | 'stop' | 'delete' | 'compensating' | 'done';
export interface LifecycleStatus {
  readonly version: 1;
  readonly vm: VmName;
  readonly phase: LifecyclePhase;
  readonly outcome: LifecycleOutcome | null;
}

// ---- 4. messages ----------------------------------------------------------------------------
export const lifecycleMessages = {
  /** query → LifecycleStatus; there is nothing to command: these are short, cancel by Temporal. */
  status: 'status',
} as const;

// ---- 5. activities --------------------------------------------------------------------------
/** The existing VM that a request describes, or the hosts that can take a new one, best first. */
export type NewVmPlan =
  | { readonly kind: 'repeat'; readonly spec: VmSpec; readonly host: HostName }
  | {
      readonly kind: 'new'; readonly hosts: readonly HostDefaults[];
      /** No host can run it: these hold its disks until it has moved to a cloud. */
      readonly bursts?: true;
      /** The core hosts that can fetch images from each other. */
      readonly imageHosts?: readonly HostName[];
      /** For an edge host: the core hosts that may have images for it. */
      readonly edge?: { readonly isAbsent: boolean; readonly imageHosts: readonly HostName[] };
    };

/** A VM's location according to the ledger. */
export interface VmLocation {
  readonly host: HostName;
  readonly epoch: number;
  readonly desired: 'running' | 'stopped';
  readonly inMigration: boolean;
  readonly project?: string;
  /** As in the VM's entry, or 0. Absent from an older worker. */
  readonly createdAtMs?: number;
  /** Set by `locate` and `createEntry` if the host is an edge host. */
  readonly edge?: { readonly isAbsent: boolean };
}

/** The planned target for a VM whose host has failed. */
export interface FailoverPlan {
  readonly to: HostName;
  readonly spec: VmSpec;
  /** The VM's epoch where the one that was to end has ended already, null before. */
  readonly decidedEpoch: number | null;
  /** Since the owner's last sign of life; absent where the epoch has ended already. */
  readonly silentForMs?: number;
}

/** Steps on the control worker's queue: only the ledger. */
export interface LifecycleControlActivities {
  /**
   * Finds the hosts for a new VM; changes nothing. Failures: vm/exists, host/unknown,
   * preflight/address-taken, evacuation/no-target.
   */
  planNewVm(input: {
    readonly request: VmRequest; readonly host: HostName | null;
  }): Promise<NewVmPlan>;
  /**
   * Ledger event Create, after the group of sites has the VM if others may take it over. Idempotent
   * by (VM, host, spec). Failures: vm/exists, host/unknown, …
   */
  createEntry(input: {
    readonly spec: VmSpec; readonly host: HostName; readonly recovery?: readonly SiteName[];
  }): Promise<VmLocation>;
  /** Failures: vm/unknown, ownership/unreachable. */
  locate(input: { readonly vm: VmName }): Promise<VmLocation>;
  /** Ledger event Desire, under whatever epoch holds. Idempotent. vm/unknown, migration/open. */
  desire(input: {
    readonly vm: VmName;
    readonly desired: 'running' | 'stopped';
  }): Promise<VmLocation>;
  /**
   * Chooses the host. Failures: preflight/local-disk (only its own host can start it),
   * evacuation/no-target, vm/not-running (it is to be stopped).
   */
  planFailover(input: {
    readonly vm: VmName; readonly epoch: number; readonly to: HostName | null;
  }): Promise<FailoverPlan>;
  /**
   * Ledger event Failover; for a VM of another site, the site group's failover and then Create.
   * Idempotent by (VM, epoch). Failures: ownership/lease (retried until the lease expires),
   * ownership/refused, host/alive (`fencedHost` is back).
   */
  proposeFailover(input: {
    readonly vm: VmName; readonly epoch: number; readonly to: HostName;
    readonly fenceProof: string | null; readonly fencedHost?: HostName;
  }): Promise<VmLocation>;
  /** Ledger event Delete; a VM that is already gone is not an error. */
  deleteEntry(input: { readonly vm: VmName; readonly epoch: number }): Promise<void>;
}

/** Input common to the lifecycle's host steps. Idempotent by (VM, epoch). */
export interface VmStep {
  readonly version: 1;
  readonly vm: VmName;
  readonly epoch: number;
  /** With it, `stopVm` and `destroyVmFiles` leave any other VM of the name alone. */
  readonly createdAtMs?: number | undefined;
}

/** Heartbeat detail of `createVmFiles` while it copies an image, and of `applyEdit`. */
export interface CreateProgress {
  readonly disk: string;
  /** The image that the host is fetching; `disk` is then empty. */
  readonly fetching?: string;
  /** An edit is writing the encrypted copy of `disk`. */
  readonly encrypting?: true;
  readonly percent: number;
}
/** Result of `createVmFiles`; older runners return nothing. */
export interface CreatedFiles {
  readonly warnings: readonly FailureReport[];
}

/** Steps on the owner's queue. All heartbeat (without detail). */
export interface LifecycleHostActivities {
  /** Returns the format and size of a source image. Failure: vm/image-refused. */
  inspectImage(input: { readonly path: string }): Promise<ImageFacts>;
  /** Directory and disks. Failures: disk/full, vm/image-refused, preflight/*, input/invalid. */
  createVmFiles(input: VmStep & SpecWithImages): Promise<CreatedFiles | void>;
  /**
   * Starts the VM, or returns the running one. The host records Started (or Restart) in the ledger
   * before the first instruction. Failures: vm/start-failed, ownership/refused.
   */
  startVm(input: VmStep): Promise<{
    readonly runState: VmRunState;
    readonly incarnation: Incarnation;
    readonly epoch: number;
    /** Set if the VM may have no network or no protection on this host. */
    readonly warnings?: readonly FailureReport[];
  }>;
  /** Power button, then after `graceMs` the end of its VMM. A stopped VM is not an error. */
  stopVm(input: StopStep): Promise<Stopped | void>;
  /** Removes the files if the VM is deleted or has another owner. Idempotent. */
  destroyVmFiles(input: VmStep): Promise<void>;
}

export type StopStep = VmStep & { readonly graceMs: number };

export interface Stopped {
  /** Set if the power was cut after a grace period. Runners before 0.3.0 do not report that. */
  readonly warnings?: readonly FailureReport[];
}
