/** How a caller wants a run to be closed; see ../run-end.ts. */

/** Input fields of every public workflow. */
export interface RunOptions {
  /**
   * If true, an unsuccessful run is Failed or Canceled in Temporal. If false, every run is
   * Completed and returns its outcome. Default: false for a complete input, true for a short one.
   */
  readonly throwOnFailure?: boolean;
}
