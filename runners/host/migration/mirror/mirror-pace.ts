/**
 * Decides when a disk mirror can't win against the guest's writes any more. Pure; the host runner
 * then makes the mirror write-blocking, which slows the guest's writes to the link's speed.
 */

/** Of what was copied, the guest has written so much again: the copy takes four times as long. */
const rewrittenPartMax = 0.75;
/** Long enough for a burst of writes to pass, ms. */
const observationMs = 4_000;

/** One sample of a job; the total grows as the guest rewrites blocks. */
export interface MirrorSample {
  readonly nowMs: number;
  readonly bytesDone: number;
  readonly bytesTotal: number;
}

/**
 * Returns the sample to compare later ones with, and whether the guest outran the copy since
 * `since`, which is null at first. A stalled link proves nothing about the guest.
 */
export function judgePace(
  since: MirrorSample | null, look: MirrorSample,
): { readonly since: MirrorSample; readonly outrun: boolean } {
  // A job that is still looking for what is in use has no total yet.
  if (since === null || since.bytesTotal === 0) return { since: look, outrun: false };
  if (look.nowMs - since.nowMs < observationMs) return { since, outrun: false };
  const copied = look.bytesDone - since.bytesDone;
  const rewritten = look.bytesTotal - since.bytesTotal;
  return { since: look, outrun: copied > 0 && rewritten >= copied * rewrittenPartMax };
}
