/** Contract of the `reprotectVm` workflow. */
import type { FailureReport } from '../failures.ts';
import type { SiteName, VmName } from '../identity.ts';
import type { RunOptions } from '../input/run-options.ts';
import type { Standby } from './ownership.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.reprotectionId(vm): the newest request for a VM replaces the one before.
export const reprotectVmType = 'reprotectVm';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface ReprotectVmInput extends RunOptions {
  readonly version: 1;
  readonly vm: VmName;
  /**
   * Sites that may take the VM over; an empty list removes it from the site group. Null chooses
   * among the sites that report ready, most trusted first.
   */
  readonly recovery: readonly SiteName[] | null;
  /** How long to wait until all of them can begin it, ms. */
  readonly waitMs: number;
}
/** A recovery site, and whether it could begin the VM now; null: it does not expect it. */
export interface RecoveryRow {
  readonly site: SiteName;
  readonly standby: Standby | null;
}
export interface ReprotectionOutcome {
  readonly version: 1;
  readonly vm: VmName;
  /** As the group of sites has them. */
  readonly rows: readonly RecoveryRow[];
  readonly failure: FailureReport | null;
}

// ---- 3. status, 4. messages -----------------------------------------------------------------
// None: the rows are shown in the run's details.

// ---- 5. activities --------------------------------------------------------------------------
/** Steps on the control worker's queue. */
export interface ReprotectionActivities {
  /**
   * Sets the VM's recovery sites and returns their readiness. Adds a running VM to the site group
   * or removes it. Idempotent, also under concurrent calls. Failures: vm/unknown, migration/open,
   * input/invalid (unknown or Byzantine site, or none to choose), ownership/refused (no other site
   * can run the VM), ownership/lease (a concurrent change; retried).
   */
  protectVm(input: {
    readonly vm: VmName; readonly recovery: readonly SiteName[] | null;
  }): Promise<readonly RecoveryRow[]>;
}
