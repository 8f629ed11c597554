/** What is foreseen of a move, before it is begun or at its start, to be held against what came. */

/**
 * Where a move leads if link and guest go on as they are. `not-converging`: the guest changes
 * memory faster than it is sent, and the policy allows nothing that would end it; `past-deadline`:
 * it will not be over in time. Both will be given up.
 */
export type MigrationForecast =
  | 'unknown' | 'ends' | 'ends-by-post-copy' | 'not-converging' | 'past-deadline';

export interface MigrationPrediction {
  readonly outlook: MigrationForecast;
  /** As `totalMs` of a transfer's figures, without late pages; null: nothing honest can be said. */
  readonly totalMs: number | null;
  /** Of the switchover; the least that would be needed where none is foreseen. */
  readonly downtimeMs: number | null;
}
