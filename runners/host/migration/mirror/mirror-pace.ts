/**
 * Decides when a disk mirror can't win against the guest's writes any more. Pure; the host runner
 * then makes the mirror write-blocking, which slows the guest's writes to the link's speed.
 */

/** Of what was copied, the guest has written so much again: the copy takes four times as long. */
const rewrittenPartMax = 0.75;
/** Long enough for a burst of writes to pass, ms. */
const patienceMs = 4_000;

/** What a job says of itself at one time; the total grows with what the guest writes again. */
export interface MirrorSample {
  readonly nowMs: number;
  readonly bytesDone: number;
  readonly bytesTotal: number;
}

/**
 * The look to compare later ones with, and whether the guest outran the copy since it. `since` is
 * null at first. A link that stands still says nothing about the guest.
 */
export function judgePace(
  since: MirrorSample | null, look: MirrorSample,
): { readonly since: MirrorSample; readonly outrun: boolean } {
  // A job that is still looking for what is in use has no total yet.
  if (since === null || since.bytesTotal === 0) return { since: look, outrun: false };
  if (look.nowMs - since.nowMs < patienceMs) return { since, outrun: false };
  const copied = look.bytesDone - since.bytesDone;
  const rewritten = look.bytesTotal - since.bytesTotal;
  return { since: look, outrun: copied > 0 && rewritten >= copied * rewrittenPartMax };
}
