/** Estimates made before or at the start of a migration, for comparison with the result. */
import type { DeadlineFit, TimeRange } from '../forecast/forecast.ts';

/**
 * The expected end if link and guest behave as they do now. `not-converging`: the guest dirties
 * memory faster than it is sent, and the policy allows no remedy. `past-deadline`: it will not
 * finish in time. Both are aborted.
 */
export type MigrationForecast =
  | 'unknown' | 'ends' | 'ends-by-post-copy' | 'not-converging' | 'past-deadline';

export interface MigrationPrediction {
  readonly outlook: MigrationForecast;
  /** Like the transfer's `totalMs`, without post-copy; null if there is no reliable estimate. */
  readonly totalMs: number | null;
  /** From the path's forecast; absent while it has no history. */
  readonly totalRange?: TimeRange;
  /** Dry runs only: whether it ends in time at the path's p10, only at its p90, or not at all. */
  readonly deadline?: DeadlineFit;
  /** Estimated downtime; the minimum possible if no switchover is expected. */
  readonly downtimeMs: number | null;
}
