/** Progress and ETA of a running comparison of a whole image. */
import type { CheckProgress } from '../../../../contracts/migration/verification.ts';

export class CheckSampler {
  #first: { readonly atMs: number; readonly done: number } | null = null;

  /** Null before anything is compared. */
  next(
    { nowMs, done, total }: {
      readonly nowMs: number; readonly done: number; readonly total: number;
    },
  ): CheckProgress | null {
    if (done === 0) return null;
    this.#first ??= { atMs: nowMs, done };
    // The last chunk is counted whole, also where the image ends inside of it.
    const pagesDone = Math.min(done, total);
    const [passedMs, compared] = [nowMs - this.#first.atMs, done - this.#first.done];
    const isRated = pagesDone < total && compared > 0 && passedMs > 0;
    const etaMs = isRated ? (total - pagesDone) * passedMs / compared : null;
    return { version: 1, pagesDone, pagesTotal: total, etaMs };
  }
}
