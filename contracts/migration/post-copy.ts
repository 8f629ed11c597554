/** Statistics of the guest's page faults during post-copy. */

/**
 * Waits for missing pages, at the target: from when a fault is read until its page is mapped.
 * Times are rounded up to two digits.
 */
export interface PostCopyStalls {
  readonly count: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly longestMs: number;
}

export interface PostCopyStats {
  /** Missing pages that were asked for; without `postCopyStalls` only those of the first moment. */
  readonly postCopyFaults: number;
  /** Absent without a wait, from older runners, and where the target's runner was replaced. */
  readonly postCopyStalls?: PostCopyStalls;
}

/** "212 faults; stalls p50 12 ms, p99 41 ms, longest 55 ms". Pure. */
export function formatPostCopy({ postCopyFaults, postCopyStalls }: PostCopyStats): string {
  if (postCopyStalls === undefined) return `${postCopyFaults} faults`;
  const { p50Ms, p99Ms, longestMs } = postCopyStalls;
  return `${postCopyFaults} faults; stalls p50 ${p50Ms} ms, p99 ${p99Ms} ms, `
    + `longest ${longestMs} ms`;
}
