/**
 * Interrupted switchovers. If a runner or the link fails between Quiesced and Commit, or the
 * target's VMM exits, the ledger returns the VM to its source and ends that migration id. The
 * workflow then retries under a new id.
 */

/** The interrupted switchovers of one request so far. */
export interface InterruptedSwitchovers {
  readonly count: number;
  /** Cause of the last one, for display. */
  readonly why: string;
}

/** One sentence for status output. */
export const interruptionSentence = ({ count, why }: InterruptedSwitchovers): string =>
  `${count === 1 ? 'a switchover was' : `${count} switchovers were`} interrupted and retried: `
    + why;
