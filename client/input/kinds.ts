/** The kinds of field that operations share. Each is optional until `required` says otherwise. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import {
  durationText, inLocalZone, listOf, readBandwidth, readChoice, readCloudName, readCount,
  readDurationMs, readHostName, readPoint, readRequestId, readSiteName, readVmName, type Duration,
  type Rate,
} from '../parse.ts';
import { readRecoveryPlan, type PlanSource } from '../recovery/plan-file.ts';
import { field, notNull, required, withDefault, withPublishedDefault } from './field.ts';
import type { Field, Flag, Optional } from './field.ts';

/** Passed on unread, to a schema that checks several fields together. */
export const passed = <Input>(type: z.ZodType | null, flag?: Flag): Optional<Input> =>
  field(type, (input: Input) => input, flag);

/** Its JSON type is all there is to check. */
export const checked = <Value>(schema: z.ZodType<Value>, flag?: Flag): Optional<Value> =>
  field(schema, (value: Value, source) => checkInput({ schema, value, source }), flag);

export const text = (argument: string, help: string): Optional<string> =>
  checked(json.text, { argument, help });

/** With the default true, its flag is `--no-NAME`, and `help` describes that. */
export const toggle = (help?: string): Optional<boolean> =>
  checked(z.boolean(), help === undefined ? undefined : { help });

export const choice = <const Choice extends string>(
  choices: readonly Choice[], flag?: Flag,
): Optional<Choice> => field(z.enum(choices),
  (input: Choice, option) => readChoice({ text: input, option, choices }),
  flag && { ...flag, choices });

export const count = (min: number, max: number, help: string): Optional<number | string, number> =>
  field(z.int(), (input, option) => readCount({ text: String(input), option, min, max }),
    { argument: 'count', help });

export const percent = (
  min: number, max: number, flag: Omit<Flag, 'argument'>,
): Optional<number | string, number> => field(z.int(),
  (input, option) => readCount({ text: String(input).replace(/%$/, ''), option, min, max }),
  { argument: 'percent', ...flag });

export const historyLengthMax = 100_000;

/** The length of a history. The API pages instead. */
export const limit = (
  fallback: number, max: number = historyLengthMax,
): Field<number | string, number, 'default'> =>
  withDefault({ ...count(1, max, 'maximum number of rows'), json: null }, String(fallback));

/** Read as milliseconds. Text without a unit is seconds, and a number is milliseconds. */
export const duration = (help: string): Optional<Duration, number> => field(json.duration,
  (input, option) => readDurationMs({ text: durationText(input), option, bareUnit: 's' }),
  { argument: 'time', help });

/** Read as bytes per second. */
export const bandwidth = (of: string): Optional<Rate, number> =>
  field(json.rate, (input) => readBandwidth(String(input)),
    { argument: 'rate', help: `limit for ${of}, e.g. 100MB, or none` });

export const vmName = (flag?: Flag): Optional<string, VmName> =>
  field(json.vmName, readVmName, flag);

export const host = (help?: string): Optional<string, HostName> => notNull(
  field(json.hostName, readHostName, help === undefined ? undefined : { argument: 'host', help }));

export const cloud = (help: string): Optional<string, CloudName> =>
  field(json.pathParameters.cloud, readCloudName, { argument: 'cloud', help });

export const names = <Name>(
  read: (name: string) => Name, argument: string, help: string,
): Optional<string | readonly string[], Name[]> => field(json.names,
  (input) => [input].flat().map((name) => read(name)), { argument, help, parse: listOf });

/** The API takes it from `Idempotency-Key`. Default: a new one. */
export const request = withDefault(field(null,
  (input: string | undefined, _, { world }) => readRequestId({ text: input, world }),
  { argument: 'id', help: 'request id; repeating it starts nothing new' }), undefined);

export const grace = withDefault(
  duration('time for a guest to shut down; 0 powers it off'), '60s');

/** The API takes a plan's content; the client takes that or the path of its file. */
export const plan = required(field(recoveryPlan,
  (source: PlanSource, _, { warn }) => readRecoveryPlan(source, warn),
  { argument: 'plan', help: 'a recovery plan (docs/reference/recovery-plan.md)', isPath: true }));

export const point = (help: string): Field<string, string, 'default'> => withPublishedDefault(
  field(json.text, (input: string, _, { world }) => readPoint(String(input), world.now()),
    { argument: 'point', parse: inLocalZone,
      help: `${help} up to a time: 2027-01-05T14:30Z or "10min ago"` }),
  'latest');

export const source = text('repository', 'default: the repository that protects the VM');

const inPath = <Value>(read: (input: string) => Value): Field<string, Value, 'required'> =>
  required(field(null, read));

/** The fields that a route names. The API checks them with `pathParameters` first. */
export const pathFields = {
  vm: inPath(readVmName), host: inPath(readHostName), site: inPath(readSiteName),
  cloud: inPath(readCloudName), project: inPath(String), name: inPath(String),
  snapshot: inPath(String), drill: inPath(String),
};
