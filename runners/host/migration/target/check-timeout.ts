/** The timeout for the parts of a verification that depend on the source. */
import { setTimeout as sleep } from 'node:timers/promises';
import { timing } from '../../../../contracts/limits.ts';

/** A cut link is not a dead source: it opens its lane again for a while, ms. */
const sourceGoneMsMax = 10_000;

export interface TimeoutOptions {
  /** Resolves when the source's runner becomes unreachable. */
  readonly sourceGone: Promise<unknown>;
  readonly msMax?: number;
  /** Time that an unreachable source has to return with its part, ms. */
  readonly goneMsMax?: number;
}

/** One timeout for all parts of a verification, counted from its construction. */
export class CheckTimeout {
  readonly #over = new AbortController();
  readonly #tooLate: Promise<string>;

  constructor({
    sourceGone, msMax = timing.exactnessCheckMsMax, goneMsMax = sourceGoneMsMax,
  }: TimeoutOptions) {
    const after = (ms: number, why: string): Promise<string> =>
      sleep(ms, why, { signal: this.#over.signal }).catch(() => why);
    this.#tooLate = Promise.race([
      after(msMax, `the check did not end in ${msMax} ms`),
      sourceGone.then(() => after(goneMsMax, 'the source went away before it had compared')),
    ]);
  }

  /** Returns the result, or the reason why the wait ended. */
  wait<Answer extends object>(answer: Promise<Answer>): Promise<Answer | string> {
    return Promise.race([answer, this.#tooLate]);
  }

  end(): void {
    this.#over.abort();
  }
}
