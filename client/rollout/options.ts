/** The options of a rollout, and the workflow input that they become. */
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { parseRollOutInput } from '../../contracts/rollout/input.ts';
import { readInputFile } from '../../lib/input-file.ts';
import type { OptionName } from '../context.ts';
import type { Duration } from '../parse.ts';

/** See docs/guides/rollouts.md. A list may also be text with commas. */
export interface RolloutOptions {
  readonly hosts?: readonly string[] | string | undefined;
  readonly waves?: readonly number[] | string | undefined;
  readonly soak?: Duration | undefined;
  readonly approval?: boolean | undefined;
  readonly timeout?: Duration | undefined;
  readonly roundTrips?: number | string | undefined;
  readonly downtimeMargin?: Duration | undefined;
  readonly bytesFactor?: number | string | undefined;
  /** A VM spec, or the path of its file. */
  readonly probe?: object | string | undefined;
  readonly promql?: string | undefined;
  readonly promqlMax?: number | string | undefined;
  readonly function?: string | undefined;
}

/** Returns the short input and the hosts that it names. Failure: input/invalid. */
export function rolloutInputOf(change: string, options: RolloutOptions, optionName: OptionName) {
  const { probe: given } = options;
  const probe = typeof given === 'string' ? readInputFile(given) : given;
  const input = { ...options, change, ...(probe === undefined ? {} : { probe }) };
  const parsed = parseRollOutInput(input, optionName);
  parseVmRequest({ ...parsed.probe, name: 'probe' }, optionName('probe'));
  return { input, hosts: parsed.hosts ?? [] };
}
