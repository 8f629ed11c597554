/** The fields of a rollout. The workflow's own parser checks them together. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { parseRollOutInput } from '../../contracts/rollout/input.ts';
import { readInputFile } from '../../lib/input-file.ts';
import type { ClientContext } from '../context.ts';
import type { Duration } from '../parse.ts';
import { field, required, type Optional, type Values } from './field.ts';
import * as kinds from './kinds.ts';

const unread = <Input>(type: z.ZodType, argument: string, help: string): Optional<Input> =>
  kinds.passed(type, { argument, help });

export const rolloutFields = {
  change: required(kinds.text('change',
    'FLAG=on, FLAG=off, runner=VERSION, control=BUILD or maintenance=HOOK')),
  hosts: unread<readonly string[] | string>(json.names, 'names',
    'only these hosts, e.g. h1,h2; default: all'),
  waves: unread<readonly number[] | string>(z.array(z.int()).max(100), 'percents',
    'the waves after the first host; default: 10,50,100'),
  soak: unread<Duration>(json.duration, 'time',
    'how long each wave runs before its gate is repeated; default: 10m'),
  approval: kinds.toggle('wait for `rollout approve` before each wave but the first'),
  timeout: unread<Duration>(json.duration, 'time',
    'time for one host to change; default: 5m, for maintenance 1h'),
  roundTrips: unread<number | string>(z.int(), 'count',
    'round trips of the probe VM; 0 only boots it; default: 3'),
  downtimeMargin: unread<Duration>(json.duration, 'time',
    'downtime may be twice the old plus this; default: 50ms'),
  bytesFactor: unread<number | string>(z.number(), 'factor',
    'also fail if the probe sends this many times the old bytes'),
  // The API takes no text, which would be read as the path of a file on the server.
  probe: field(json.anyObject,
    (given: object | string) => (typeof given === 'string' ? readInputFile(given) : given),
    { argument: 'file', help: 'spec of the probe VM; default: 64 MiB, firmware only',
      isPath: true }),
  promql: unread<string>(json.text, 'query',
    'also fail if this query has no sample, or one above its maximum'),
  promqlMax: unread<number | string>(z.number(), 'number', 'maximum of that query; default: 0'),
  function: kinds.text('name', 'also fail unless this function exits with 0 on the probed hosts'),
};

/** Returns the hosts that the rollout names. Failure: input/invalid. */
export function checkRollout(
  { optionName }: ClientContext, given: Values<typeof rolloutFields>,
): readonly string[] {
  const { probe, hosts } = parseRollOutInput(given, optionName);
  parseVmRequest({ ...probe, name: 'probe' }, optionName('probe'));
  return hosts ?? [];
}
