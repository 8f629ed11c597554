/** Contract of the `failbackSite` workflow. */
import type { FailureReport } from '../failures.ts';
import type { HostName, SiteName, VmName } from '../identity.ts';
import type { RunOptions } from '../input/run-options.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.siteFailbackId(site).
export const failbackSiteType = 'failbackSite';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface FailbackSiteInput extends RunOptions {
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
  /** Set if its files could not be removed; the host's runner does that when it next starts. */
  readonly warning?: FailureReport;
  /** Set if its power was cut. */
  readonly warnings?: readonly FailureReport[];
}
export interface FailbackOutcome {
  readonly version: 1;
  readonly rows: readonly FailbackRow[];
  /** A failure that ended the run before any VM was stopped. */
  readonly failure: FailureReport | null;
}

// ---- 3. status, 4. messages -----------------------------------------------------------------
// None: the rows are shown in the run's details.

// ---- 5. activities --------------------------------------------------------------------------
export interface ReturningVm {
  readonly vm: VmName;
  readonly epoch: number;
  /** Null for a VM that this site has released but not offered yet. */
  readonly host: HostName | null;
}

/** Steps on the control worker's queue. */
export interface SiteFailbackActivities {
  /** VMs of that site which this one has. Failures: input/invalid, ownership/unreachable. */
  surveyReturn(input: { readonly site: SiteName }): Promise<readonly ReturningVm[]>;
  /**
   * Releases a stopped VM, then offers it to the other site. Idempotent. Failures: ownership/lease
   * (retried until its host's lease expires), ownership/refused.
   */
  offerVm(input: {
    readonly vm: VmName; readonly epoch: number; readonly to: SiteName;
  }): Promise<void>;
}
