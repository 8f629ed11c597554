/** `rollouts` and `flags`. */
import { rolloutCommands, rolloutName } from '../../contracts/rollout/rollout.ts';
import type { RolloutCommand, RolloutStatus } from '../../contracts/rollout/rollout.ts';
import type { ClientContext } from '../context.ts';
import { awaitState, type WaitOptions } from '../follow.ts';
import * as kinds from '../input/kinds.ts';
import { readChoice } from '../parse.ts';
import type { Flag } from '../rollout/flags.ts';
import type { RolloutRow } from '../temporal/rollouts.ts';
import type { Operations, OptionsOf } from './bound.ts';

export type RolloutOptions = OptionsOf<'startRollout', 'change' | 'request'>;
export type FlagOptions = OptionsOf<'setFlag', 'name' | 'value'>;

export type Rollouts = ReturnType<typeof rolloutsOf>;
export const rolloutsOf = (run: Operations, context: ClientContext) => ({
  /**
   * Starts a change such as `compression=off`, and returns once it is planned or refused. The same
   * `request`, which is the rollout's name, joins it.
   */
  start: async (
    change: string, options?: OptionsOf<'startRollout', 'change'>,
  ): Promise<RolloutStatus> => {
    const name = rolloutName((await run.startRollout({ ...options, change })).id);
    return awaitState(context, () => run.getRollout({ name }), ({ phase }) => phase !== 'planning');
  },
  /** Newest first. */
  list: (countMax?: number): Promise<readonly RolloutRow[]> =>
    run.listRollouts({ limit: countMax && Math.min(countMax, kinds.historyLengthMax) }),
  get: (name: string): Promise<RolloutStatus> => run.getRollout({ name }),
  /** Waits for the end, whatever its outcome. */
  wait: (name: string, options?: WaitOptions<RolloutStatus>): Promise<RolloutStatus> =>
    awaitState(context, () => run.getRollout({ name }), ({ outcome }) => outcome !== null, options),
  /** `undo` of a rollout that has ended starts another, and returns that one's status. */
  command: async (name: string, command: RolloutCommand): Promise<RolloutStatus> => {
    const verb = readChoice({ text: command, option: 'the command', choices: rolloutCommands });
    return run[`${verb}Rollout`]({ name });
  },
});

export type Flags = ReturnType<typeof flagsOf>;
export const flagsOf = (run: Operations) => ({
  list: (): Promise<readonly Flag[]> => run.listFlags(),
  /** Takes effect within a heartbeat, with each host's next migration attempt. */
  set: (flag: string, value: string, options?: FlagOptions): Promise<Flag> =>
    run.setFlag({ ...options, name: flag, value }),
  /** Returns a flag to its default. */
  reset: (flag: string, options?: OptionsOf<'resetFlag', 'name'>): Promise<Flag> =>
    run.resetFlag({ ...options, name: flag }),
});
