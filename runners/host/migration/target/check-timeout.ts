/** How long the check of an arrival waits for what the source has a part in. */
import { setTimeout as sleep } from 'node:timers/promises';
import { timing } from '../../../../contracts/limits.ts';

/** A cut link is not a dead source: it opens its lane again for a while, ms. */
const sourceGoneMsMax = 10_000;

export interface TimeoutOptions {
  /** Resolves when the source's runner is not heard of any more. */
  readonly sourceGone: Promise<unknown>;
  readonly msMax?: number;
  /** What a source that is gone still has to come back with its part, ms. */
  readonly goneMsMax?: number;
}

/** One for all parts of a check, from when it is made. */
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

  /** The answer, or why it is not waited for any more. */
  wait<Answer extends object>(answer: Promise<Answer>): Promise<Answer | string> {
    return Promise.race([answer, this.#tooLate]);
  }

  end(): void {
    this.#over.abort();
  }
}
