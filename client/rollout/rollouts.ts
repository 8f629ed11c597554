/** Rollouts: start, list, follow and command them. */
import type { RolloutCommand, RolloutStatus } from '../../contracts/rollout/rollout.ts';
import { operatorName, type ClientContext } from '../context.ts';
import { codedOf } from '../failure-of-error.ts';
import { abortably, pollProgress, type WaitOptions } from '../follow.ts';
import { readRequestId } from '../parse.ts';
import { rolloutInputOf, type RolloutOptions } from './options.ts';
import type { RolloutRow, TemporalRollouts } from './temporal-rollouts.ts';

const pollEveryMs = 500;

export interface Rollouts {
  /**
   * Starts a change such as `compression=off`, and returns once it is planned or refused. The same
   * `request`, which is the rollout's name, joins it.
   */
  start(
    change: string, options?: RolloutOptions & { readonly request?: string | undefined },
  ): Promise<RolloutStatus>;
  /** Newest first. */
  list(countMax?: number): Promise<readonly RolloutRow[]>;
  get(name: string): Promise<RolloutStatus>;
  /** Waits for the end, whatever its outcome. */
  wait(name: string, options?: WaitOptions<RolloutStatus>): Promise<RolloutStatus>;
  /** `undo` of a rollout that has ended starts another, and returns that one's status. */
  command(name: string, command: RolloutCommand): Promise<RolloutStatus>;
}

export function rolloutsOf(context: ClientContext): Rollouts {
  const call = async <T>(use: (rollouts: TemporalRollouts) => Promise<T>): Promise<T> => {
    const client = await context.backend.temporal();
    // Loaded late, because it imports Temporal's SDK.
    const { TemporalRollouts } = await import('./temporal-rollouts.ts');
    return use(new TemporalRollouts(client)).catch((error: unknown) => { throw codedOf(error); });
  };
  const get = (name: string): Promise<RolloutStatus> => call((one) => one.status(name));
  const until = (
    name: string, isThere: (status: RolloutStatus) => boolean,
    { onProgress, signal: given }: WaitOptions<RolloutStatus> = {},
  ): Promise<RolloutStatus> => abortably(context, given, (signal) => pollProgress(context, {
    read: () => get(name), outcomeOf: (status) => (isThere(status) ? status : null),
    everyMs: pollEveryMs, onProgress, signal,
  }));
  return {
    start: async (change, { request, ...options } = {}) => {
      const { input } = rolloutInputOf(change, options, context.optionName);
      const name = readRequestId({ text: request, world: context.world });
      await call((one) => one.start(name, input));
      return until(name, ({ phase }) => phase !== 'planning');
    },
    list: (countMax = 20) => call((one) => one.list(countMax)),
    get,
    wait: (name, options) => until(name, ({ outcome }) => outcome !== null, options),
    command: (name, command) =>
      call((one) => one.command(name, command, operatorName(context.world))),
  };
}
