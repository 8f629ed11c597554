/** Waiting times of a migration. Pure. */

/**
 * Time until the next progress poll, ms: a twentieth of the time so far, from 5 s to 15 min. The UI
 * is then at most 5 % of a long copy behind, and a day of copying adds about 1,000 events.
 */
export const pollIntervalMs = (elapsedMs: number): number =>
  Math.round(Math.min(900_000, Math.max(5_000, elapsedMs / 20)));

/** Delay of a new run after this many copies have lost their session, ms: 0, 2, 4 … 30 s. */
export const retryDelayMs = (copyCount: number): number =>
  (copyCount <= 3 ? 0 : Math.min(30_000, 500 * 2 ** Math.floor(copyCount / 3)));
