/** The timeout for the parts of a verification that depend on the source. */
import { setTimeout as sleep } from 'node:timers/promises';
import { timing } from '../../../../contracts/limits.ts';

/** A cut link is not a dead source: it opens its lane again for a while, ms. */
const sourceGoneMsMax = 10_000;
const pollEveryMs = 1_000;

export interface TimeoutOptions {
  /** Resolves when the source's runner becomes unreachable. */
  readonly sourceGone: Promise<unknown>;
  /** A number that grows while the target compares. */
  readonly progress: () => number;
  /** Least time without progress after which the verification is given up, ms. */
  readonly msMax?: number;
  /** Time that an unreachable source has to return with its part, ms. */
  readonly goneMsMax?: number;
}

/**
 * One timeout for all parts of a verification. It runs only while the target makes no progress. The
 * source has as much to compare and cannot be watched, so it gets as long again as the target took.
 */
export class CheckTimeout {
  readonly #over = new AbortController();
  readonly #tooLate = Promise.withResolvers<string>();
  readonly #timer: NodeJS.Timeout;

  constructor({
    sourceGone, progress, msMax = timing.exactnessCheckMsMax, goneMsMax = sourceGoneMsMax,
  }: TimeoutOptions) {
    const beganMs = performance.now();
    let last = { done: progress(), atMs: beganMs };
    this.#timer = setInterval(() => {
      const now = { done: progress(), atMs: performance.now() };
      if (now.done !== last.done) last = now;
      const idleMs = Math.round(now.atMs - last.atMs);
      if (idleMs < Math.max(msMax, last.atMs - beganMs)) return;
      this.#tooLate.resolve(`the verification made no progress for ${idleMs} ms`);
    }, Math.min(pollEveryMs, msMax));
    const gone = 'the source went away before it had compared';
    sourceGone.then(() => sleep(goneMsMax, gone, { signal: this.#over.signal }))
      .then(this.#tooLate.resolve, () => undefined);
  }

  /** Returns the result, or the reason why the wait ended. */
  wait<Answer extends object>(answer: Promise<Answer>): Promise<Answer | string> {
    return Promise.race([answer, this.#tooLate.promise]);
  }

  end(): void {
    clearInterval(this.#timer);
    this.#over.abort();
  }
}
