/** Waits for long operations, with progress, through restarts of Temporal and its workers. */
import { CodedError } from '../contracts/failures.ts';
import type { FailureCode } from '../contracts/failures.ts';
import type { ClientContext } from './context.ts';
import { failureOfError } from './failure-of-error.ts';

/** Waiting survives an outage of Temporal or the worker for this long. */
const outageMsMax = 120_000;
const retryEveryMs = 500;
const preflightPollMs = 100;
const outageCodes: readonly FailureCode[] = [
  'temporal/unreachable', 'control/unreachable', 'host/unreachable', 'internal'];

/** Fast enough for a display; a query costs the worker a few milliseconds. */
export const progressEveryMs = 500;

export interface WaitOptions<Progress> {
  /** Called about once or twice a second. If it throws, the wait ends with that error. */
  readonly onProgress?: ((progress: Progress) => void) | undefined;
  /** Stops the waiting, with the signal's reason. The operation itself continues. */
  readonly signal?: AbortSignal | undefined;
}

type Waiter = Pick<ClientContext, 'world' | 'closed'>;

/** Repeats `call` during an outage. Throws temporal/unreachable after two minutes of it. */
export async function throughOutage<T>(
  { world }: Waiter, signal: AbortSignal, call: () => Promise<T>,
): Promise<T> {
  for (let sinceMs: number | null = null; ; await world.sleep(retryEveryMs)) {
    signal.throwIfAborted();
    const calledAtMs = world.now();
    try {
      return await call();
    } catch (error) {
      const { code, detail } = failureOfError(error);
      if (!outageCodes.includes(code)) throw error;
      // A long poll that stayed open shows that Temporal was reachable meanwhile.
      if (sinceMs === null || world.now() - calledAtMs > outageMsMax / 2) sinceMs = world.now();
      if (world.now() - sinceMs <= outageMsMax) continue;
      throw new CodedError('temporal/unreachable', `${detail}; the operation continues`, error);
    }
  }
}

/**
 * Runs `work` until it ends, the caller aborts or the client is closed. The signal that `work`
 * gets is aborted in each of these cases, so that no poll outlives the wait.
 */
export async function abortably<T>(
  { closed }: Waiter, signal: AbortSignal | undefined, work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  const sources = signal === undefined ? [closed] : [closed, signal];
  try {
    return await new Promise<T>((resolve, reject) => {
      for (const source of sources) {
        source.throwIfAborted();
        const abort = (): void => reject(source.reason);
        source.addEventListener('abort', abort);
        // With the `signal` option, Node removes only the newest listener after a collection.
        ended.signal.addEventListener('abort', () => source.removeEventListener('abort', abort));
      }
      work(ended.signal).then(resolve, reject);
    });
  } finally {
    ended.abort();
  }
}

/** Polls `read` and reports each value, until `outcomeOf` finds the outcome in one. */
export async function pollProgress<Progress, Outcome>(
  context: Waiter, { read, outcomeOf, everyMs, onProgress, signal }: WaitOptions<Progress> & {
    readonly read: () => Promise<Progress>;
    readonly outcomeOf: (progress: Progress) => Outcome | null;
    readonly everyMs: number;
    readonly signal: AbortSignal;
  },
): Promise<Outcome> {
  for (;; await context.world.sleep(everyMs)) {
    const progress = await throughOutage(context, signal, read);
    signal.throwIfAborted();
    onProgress?.(progress);
    const outcome = outcomeOf(progress);
    if (outcome !== null) return outcome;
  }
}

/** Returns the first state that `isReached` accepts. */
export const awaitState = <State>(
  context: Waiter, read: () => Promise<State>, isReached: (state: State) => boolean,
  { onProgress, signal: given }: WaitOptions<State> = {},
): Promise<State> => abortably(context, given, (signal) => pollProgress(context, {
  read, outcomeOf: (state) => (isReached(state) ? state : null),
  everyMs: progressEveryMs, onProgress, signal,
}));

/**
 * Polls until an operation is past its preflight, and returns null. If the
 * operation ends first, returns its outcome. A missing control worker fails the wait at once.
 */
export async function untilPastPreflight<Outcome>(
  { world }: Waiter, signal: AbortSignal,
  read: () => Promise<{ readonly hasPassed: boolean; readonly outcome: Outcome | null }>,
): Promise<Outcome | null> {
  for (;; await world.sleep(preflightPollMs)) {
    signal.throwIfAborted();
    const { hasPassed, outcome } = await read();
    if (outcome !== null || hasPassed) return outcome;
  }
}
