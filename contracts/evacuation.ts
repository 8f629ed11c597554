/** Contract of the `evacuateHost` workflow. */
import type { FailureReport } from './failures.ts';
import type { HostName, MigrationId, RequestId, VmName } from './identity.ts';
import type { RunOptions } from './input/run-options.ts';
import { limits } from './limits.ts';
import { defaultPolicy } from './migration.ts';
import type { MigrationPolicy, MigrationSize, SessionCommand } from './migration.ts';
import type { PlacementHost, PlacementRefusal, PlacementVm } from './placement.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.evacuationId(host); its migrations: identity.evacuationMoveRequest.
export const evacuateHostType = 'evacuateHost';

// ---- 2. input and outcome -------------------------------------------------------------------
/** Daily window in which migrations may start; running ones continue. Minutes, UTC. */
export interface MigrationWindow {
  readonly fromMinute: number;
  /** Exclusive; smaller than `fromMinute` if the window spans midnight. */
  readonly untilMinute: number;
}
export type EvacuationOrder = 'large-first' | 'small-first' | 'name';

export interface EvacuationPolicy {
  /** The host takes no new VMs from now on, also after the end (drain). */
  readonly cordon: boolean;
  /** Hosts that VMs may go to; null: every host that takes VMs. */
  readonly targets: readonly HostName[] | null;
  /** Concurrent migrations; one that is about to switch over no longer counts. */
  readonly concurrency: number;
  /** Total for all migrations, shared among the running ones; 0 means no limit. */
  readonly bandwidthBytesPerSecond: number;
  readonly order: EvacuationOrder;
  /** Before all others, in this order. */
  readonly first: readonly VmName[];
  readonly window: MigrationWindow | null;
  /** Policy of each migration; its bandwidth is replaced by its share. */
  readonly move: MigrationPolicy;
  /** A run with more events continues as new; a migration adds about 12. */
  readonly historyEventsMax: number;
}

/** Two at a time hides one migration's set-up and switchover behind the other's copy. */
export const defaultEvacuationPolicy: EvacuationPolicy = {
  cordon: false, targets: null, concurrency: 2, bandwidthBytesPerSecond: 0, order: 'large-first',
  first: [], window: null, move: defaultPolicy, historyEventsMax: limits.evacuationHistoryEventsMax,
};

export interface EvacuateHostInput extends RunOptions {
  readonly version: 1;
  readonly host: HostName;
  readonly request: RequestId;
  readonly policy: EvacuationPolicy;
  /** Set by the workflow when it continues as new. */
  readonly carried?: EvacuationCarried;
}
/** State carried across continue-as-new; the rest is read from the ledger. */
export interface EvacuationCarried {
  readonly startedAtMs: number;
  readonly paused: boolean;
  readonly rows: readonly EvacuationRow[];
}

/** Kinds: `completed` no VM is left; `partial` some were skipped; `cancelled`; `failed`. */
export interface EvacuationOutcome {
  readonly version: 1;
  readonly kind: 'completed' | 'partial' | 'cancelled' | 'failed';
  readonly host: HostName;
  readonly movedCount: number;
  /** VMs that remain on the host, with the reason. */
  readonly skipped: readonly { readonly vm: VmName; readonly failure: FailureReport }[];
  /** Problems of migrations that did not keep their VM here. Absent from older workers. */
  readonly warnings?: readonly { readonly vm: VmName; readonly failure: FailureReport }[];
  readonly totalMs: number;
  /** Sum of the completed migrations' durations: the time for a serial evacuation. */
  readonly movesMs: number;
  readonly by: string | null;
  readonly failure: FailureReport | null;
}

// ---- 3. status ------------------------------------------------------------------------------
/** `busy`: another request migrates it. `left`: another request migrated or deleted it. */
export type EvacuationVmState = 'waiting' | 'moving' | 'busy' | 'moved' | 'left' | 'skipped';
export interface EvacuationRow extends MigrationSize {
  readonly vm: VmName;
  readonly state: EvacuationVmState;
  readonly target: HostName | null;
  /** The last or running migration. */
  readonly migration: MigrationId | null;
  /** Attempts started, and how many had a transient failure. */
  readonly attempts: number;
  readonly failedCount: number;
  /** The running migration has switched over and no longer needs the link. */
  readonly handedOver?: boolean;
  /** It will switch over in about the time that the next migration needs to prepare. */
  readonly isEnding?: boolean;
  /** Of the last try. */
  readonly startedAtMs: number | null;
  readonly endedAtMs: number | null;
  /** Earliest retry after a transient failure. */
  readonly retryAtMs: number | null;
  /** Why it is skipped, or why the last try failed. */
  readonly failure: FailureReport | null;
  /** Warnings and failed compensations of its migrations. */
  readonly warnings?: readonly FailureReport[];
  /** Hosts that have refused it. */
  readonly refusals: readonly PlacementRefusal[];
}
/** A command of the evacuation that one of its migrations did not apply. */
export interface RefusedCommand {
  readonly vm: VmName;
  readonly migration: MigrationId;
  readonly command: SessionCommand['kind'];
  readonly failure: FailureReport;
}
export type EvacuationPhase =
  | 'cordon' | 'survey' | 'moving' | 'window' | 'waiting' | 'cancelling' | 'done';
export interface EvacuationStatus {
  readonly version: 1;
  readonly host: HostName;
  readonly request: RequestId;
  readonly phase: EvacuationPhase;
  readonly paused: boolean;
  readonly policy: EvacuationPolicy;
  readonly rows: readonly EvacuationRow[];
  /** Next moment at which the window opens; null while it is open or there is none. */
  readonly opensAtMs: number | null;
  readonly waitingFor: { readonly what: string; readonly sinceMs: number } | null;
  readonly startedAtMs: number;
  readonly cancelledBy: string | null;
  /** Refusals of the last command that was passed on. Absent from older workers. */
  readonly refused?: readonly RefusedCommand[];
  readonly outcome: EvacuationOutcome | null;
}

// ---- 4. messages ----------------------------------------------------------------------------
export const evacuationMessages = {
  /** signal from a migration, with the VM's name: it runs on the target */
  handedOver: 'handed-over',
  /** signal from a migration, with the VM's name: the next one may prepare */
  ending: 'ending',
  /** query → EvacuationStatus */
  status: 'status',
  /** updates → EvacuationStatus */
  pause: 'pause',
  resume: 'resume',
  cancel: 'cancel',
  setBandwidth: 'set-bandwidth',
  setConcurrency: 'set-concurrency',
} as const;

/**
 * Pause starts no new migration and pauses those that copy. Cancel starts no new migration and
 * cancels those before their point of no return.
 */
export type EvacuationCommand =
  | { readonly kind: 'pause' }
  | { readonly kind: 'resume' }
  | { readonly kind: 'cancel'; readonly by: string }
  | { readonly kind: 'set-bandwidth'; readonly bandwidthBytesPerSecond: number }
  | { readonly kind: 'set-concurrency'; readonly concurrency: number };

// ---- 5. activities --------------------------------------------------------------------------
/** A VM of the host as the ledger has it. */
export interface InventoryVm extends PlacementVm {
  readonly desired: 'running' | 'stopped';
  /** The VM's open migration, from any request; null if none. */
  readonly migration: MigrationId | null;
}
export interface HostInventory {
  readonly vms: readonly InventoryVm[];
  readonly hosts: readonly PlacementHost[];
}

/** Steps on the control worker's queue. */
export interface EvacuationActivities {
  /** Ledger event CordonHost. Idempotent. Failures: host/unknown, ownership/*. */
  cordonHost(input: { readonly host: HostName }): Promise<void>;
  /** Reads the ledger. Failures: host/unknown, ownership/unreachable. */
  surveyHost(input: {
    readonly host: HostName;
    /** The workflow migrates stopped VMs, so they are marked `offline`. */
    readonly mayBeOffline?: true;
  }): Promise<HostInventory>;
  /** Sends a command to a migration; returns true, or its refusal (false from older workers). */
  commandMove(input: {
    readonly migration: MigrationId; readonly command: SessionCommand;
  }): Promise<boolean | FailureReport>;
}
