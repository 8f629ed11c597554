/** The workflow `maintainRepository`, which applies a repository's retention. */
import type { FailureReport } from '../failures.ts';
import type { RunOptions } from '../input/run-options.ts';

export const maintainRepositoryType = 'maintainRepository';

export interface MaintainRepositoryInput extends RunOptions {
  readonly version: 1;
  readonly repository: string;
}

export interface Maintenance {
  readonly mergedCount: number;
  readonly deletedCount: number;
  readonly deletedBytes: number;
}

export interface MaintenanceOutcome extends Maintenance {
  readonly vmCount: number;
  readonly failedCount: number;
  /** The first failure. It does not keep other VMs from being maintained. */
  readonly failure: FailureReport | null;
}

export interface MaintenanceActivities {
  /** Idempotent. It heartbeats the outcome so far, from which a retry continues. */
  maintainVms(input: { readonly repository: string }): Promise<MaintenanceOutcome>;
}
