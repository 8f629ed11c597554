/** An input field: its form in JSON, its flag, and the one reader behind CLI, API and client. */
import type { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import type { RequestId } from '../../contracts/identity.ts';
import type { RunContext } from '../../contracts/workflow-input.ts';
import type { ClientContext } from '../context.ts';
import { refuseUnknownOptions } from '../parse.ts';

export interface Flag {
  /** Such as `time` in `--grace <time>`. A switch has none. */
  readonly argument?: string;
  readonly help: string;
  readonly choices?: readonly string[];
  /** Turns the flag's text into what the client takes. `earlier` is that of a repeated flag. */
  readonly parse?: (text: string, earlier: never) => unknown;
  /** A field that the command does not take together with this one. */
  readonly conflicts?: string;
  /** The text is a path from the working directory. */
  readonly isPath?: true;
}

type Presence = 'optional' | 'required' | 'default';

export interface Field<Input = never, Value = unknown, Is extends Presence = Presence> {
  readonly presence: Is;
  /** With the presence `default`, this is read if the field is left out. */
  readonly fallback?: unknown;
  /** Null is refused, where it would otherwise mean that the field is left out. */
  readonly refusesNull?: true;
  /** Its type in a request to the API; null if the body or query does not have it. */
  readonly json: z.ZodType | null;
  /** Absent if the command has its own syntax for it. */
  readonly flag?: Flag | undefined;
  /** Throws `input/invalid`. `option` is the field as the caller spells it. */
  readonly read: (input: Input, option: string, context: ClientContext) => Value;
}

export type Fields = Readonly<Record<string, Field>>;

type Having<Shape extends Fields, Is> =
  { [Key in keyof Shape]: Shape[Key]['presence'] extends Is ? Key : never }[keyof Shape];
type InputOf<One extends Field> = Parameters<One['read']>[0];

/** The fields as a caller passes them. */
export type Given<Shape extends Fields> =
  & { readonly [Key in Having<Shape, 'required'>]: InputOf<Shape[Key]> }
  & { readonly [Key in Having<Shape, 'optional' | 'default'>]?: InputOf<Shape[Key]> | undefined };

/** The fields once they are read. */
export type Values<Shape extends Fields> =
  & { readonly [Key in Having<Shape, 'required' | 'default'>]: ReturnType<Shape[Key]['read']> }
  & { readonly [Key in Having<Shape, 'optional'>]?: ReturnType<Shape[Key]['read']> };

export type Optional<Input, Value = Input> = Field<Input, Value, 'optional'>;

export const field = <Input, Value>(
  json: z.ZodType | null, read: Field<Input, Value>['read'], flag?: Flag,
): Optional<Input, Value> => ({ presence: 'optional', json, read, flag });

export const required = <Input, Value>(one: Field<Input, Value>): Field<Input, Value, 'required'> =>
  ({ ...one, presence: 'required' });

/** For a choice of hosts: the null of a failed look-up must not stand for any host or for all. */
export const notNull = <One extends Field>(one: One): One => ({ ...one, refusesNull: true });

export const withDefault = <Input, Value>(
  one: Field<Input, Value>, fallback: NoInfer<Input>,
): Field<Input, Value, 'default'> => ({ ...one, presence: 'default', fallback });

/** Also states the default in the OpenAPI document. The SDKs leave it to the server. */
export const withPublishedDefault = <Input, Value>(
  one: Field<Input, Value>, fallback: NoInfer<Input>,
): Field<Input, Value, 'default'> =>
  withDefault({ ...one, json: one.json?.default(fallback) ?? null }, fallback);

/** Failure: input/invalid. */
export function readFields<Shape extends Fields>(
  context: ClientContext, shape: Shape, given: Given<Shape>,
): Values<Shape> {
  refuseUnknownOptions(given, Object.keys(shape));
  const values: Record<string, unknown> = {};
  for (const [key, { presence, fallback, refusesNull, read }] of Object.entries(shape)) {
    const raw = (given as Record<string, unknown>)[key];
    const option = context.optionName(key);
    if (raw === null && refusesNull) {
      throw new CodedError('input/invalid', `${option} is null: give a name, or leave it out`);
    }
    const input = raw ?? fallback;
    if (input === undefined && presence === 'optional') continue;
    if (input === undefined && presence === 'required') {
      throw new CodedError('input/invalid', `${option} is missing`);
    }
    values[key] = read(input as never, option, context);
  }
  return values as Values<Shape>;
}

/** Drops what is undefined, so that spreading the result over defaults keeps them. */
export const onlyGiven = <All extends object>(
  values: All,
): { [Key in keyof All]?: Exclude<All[Key], undefined> } =>
  Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined)) as never;

export const pickFields = <Shape extends Fields, All extends object>(
  shape: Shape, values: All,
): Pick<All, keyof Shape & keyof All> =>
  Object.fromEntries(Object.entries(values).filter(([key]) => key in shape)) as never;

/** Applies a workflow's own parser, so that a refusal needs no worker. */
export const parseWith = <Input, Raw extends { readonly request: RequestId }>(
  parse: (raw: unknown, context: RunContext) => Input, raw: Raw,
): Input => parse(raw, { runId: raw.request, isScheduled: false });
