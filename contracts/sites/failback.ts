/** The contract of the workflow `failbackSite`, in five blocks. */
import type { FailureReport } from '../failures.ts';
import type { HostName, SiteName, VmName } from '../identity.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.siteFailbackId(site).
export const failbackSiteType = 'failbackSite';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface FailbackSiteInput {
  readonly version: 1;
  /** Site that made the VMs, and gets them back. */
  readonly site: SiteName;
  /** How long each guest may take to shut down before its VMM is ended, ms. */
  readonly graceMs: number;
}
/** A VM that this site had; it runs nowhere until the other one begins it. */
export interface FailbackRow {
  readonly vm: VmName;
  /** Why the other site may not begin it; null when it may. */
  readonly failure: FailureReport | null;
}
export interface FailbackOutcome {
  readonly version: 1;
  readonly rows: readonly FailbackRow[];
  /** What ended the whole before any VM was stopped. */
  readonly failure: FailureReport | null;
}

// ---- 3. status, 4. messages -----------------------------------------------------------------
// None: the rows stand in the details of the run.

// ---- 5. activities --------------------------------------------------------------------------
export interface ReturningVm {
  readonly vm: VmName;
  readonly epoch: number;
  /** Null for one that this site has let go of and not offered yet. */
  readonly host: HostName | null;
}

/** Steps on the control worker's queue. */
export interface SiteFailbackActivities {
  /** VMs of that site which this one has. Failures: input/invalid, ownership/unreachable. */
  surveyReturn(input: { readonly site: SiteName }): Promise<readonly ReturningVm[]>;
  /**
   * Lets go of a stopped VM, then lets the other site begin it. Idempotent. Failures:
   * ownership/lease, which is asked again until its host's lease has run out, ownership/refused.
   */
  offerVm(input: {
    readonly vm: VmName; readonly epoch: number; readonly to: SiteName;
  }): Promise<void>;
}
