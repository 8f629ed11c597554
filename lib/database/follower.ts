/** Keeps a directory in step with the database, and notes there until when it is complete. */
import { appendFile, stat, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { secretFileMode } from '../atomic-file.ts';

/** An empty file, whose modification time is the start of the last complete round. */
export const followedMark = '.followed';

export const readFollowedAtMs = (dir: string): Promise<number | null> =>
  stat(join(dir, followedMark)).then(({ mtimeMs }) => mtimeMs, () => null);

/** Whether `work` has ended within the time. It is not cancelled. */
export function endsWithin(work: Promise<unknown>, timeoutMs: number): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = setTimeout(late.resolve, timeoutMs, false);
  return Promise.race([work.then(() => true), late.promise]).finally(() => clearTimeout(timer));
}

/** The database often starts after its clients, and `catchUp` does not retry. */
const retryMs = 5_000;

interface Parts {
  readonly dir: string;
  /** For the log, such as "the audit log". */
  readonly subject: string;
  readonly everyMs: number;
  readonly round: () => Promise<void>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

export class Follower {
  /** Why the last round failed. */
  problem: string | null = null;
  readonly #parts: Parts;
  readonly #timers: readonly NodeJS.Timeout[];
  #last: Promise<void> = Promise.resolve();
  #isQueued = false;
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#timers = [
      setInterval(() => void this.#next(), parts.everyMs).unref(),
      setInterval(() => { if (this.problem !== null) void this.#next(); }, retryMs).unref(),
    ];
    void this.#next();
  }

  /** Waits for a round that starts after this call, unless the database is known to be down. */
  async catchUp(timeoutMs: number): Promise<void> {
    if (this.problem === null) await endsWithin(this.#next(), timeoutMs);
  }

  /** Returns when the current round has ended. */
  stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearInterval(timer);
    return this.#last;
  }

  #next(): Promise<void> {
    if (!this.#isQueued) this.#last = this.#last.then(() => this.#round());
    this.#isQueued = true;
    return this.#last;
  }

  async #round(): Promise<void> {
    if (this.#isStopped) return;
    this.#isQueued = false;
    const { dir, subject, round, log } = this.#parts;
    const [mark, startedAt] = [join(dir, followedMark), new Date()];
    try {
      await round();
      await appendFile(mark, '', { mode: secretFileMode });
      await utimes(mark, startedAt, startedAt);
      if (this.problem !== null) log.info(`${subject} is in step with the database`);
      this.problem = null;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.problem && !this.#isStopped) {
        log.warn(`${subject} is not in step with the database; will retry: ${message}`);
      }
      this.problem = message;
    }
  }
}
