/** Estimates made before or at the start of a migration, for comparison with the result. */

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
  /** Estimated downtime; the minimum possible if no switchover is expected. */
  readonly downtimeMs: number | null;
}
