/** The contract of the workflow `reprotectVm`, in five blocks. */
import type { FailureReport } from '../failures.ts';
import type { SiteName, VmName } from '../identity.ts';
import type { Standby } from './ownership.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.reprotectionId(vm): the newest wish for a VM replaces the one before.
export const reprotectVmType = 'reprotectVm';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface ReprotectVmInput {
  readonly version: 1;
  readonly vm: VmName;
  /**
   * Sites that may take the VM over; none takes it out of the group of sites. Null: those that have
   * said that they can, the most trusted first.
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
// None: the rows stand in the details of the run.

// ---- 5. activities --------------------------------------------------------------------------
/** Steps on the control worker's queue. */
export interface ReprotectionActivities {
  /**
   * Makes these the VM's recovery sites, if they are not, and answers how ready they are. Brings a
   * VM under the group of sites, or takes it out, while it runs. Idempotent, also beside others.
   * Failures: vm/unknown, migration/open, input/invalid (no such site, one that lies, or none to
   * choose from), ownership/refused (a VM that no other site can run), ownership/lease (somebody
   * else has named sites meanwhile), which is asked again.
   */
  protectVm(input: {
    readonly vm: VmName; readonly recovery: readonly SiteName[] | null;
  }): Promise<readonly RecoveryRow[]>;
}
