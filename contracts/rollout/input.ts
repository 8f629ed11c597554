/** The input of `rollOut`. The client checks it with the same schema as the workflow. */
import { z } from 'zod';
import { functionName } from '../functions/function.ts';
import { isHostName, type HostName } from '../identity.ts';
import { countField, fromNumeral, fromText, textField } from '../input/fields.ts';
import { addProblem, checkInput } from '../input/problems.ts';
import { parseDurationMs } from '../units.ts';
import { flagNames, type FlagName, type FlagValue } from './flags.ts';

export const defaultProbeSpec = { memory: '64MiB', disks: [], nics: [] };

/** Keeps a rollout's history within Temporal's limit of 51,200 events. */
export const rolloutHostCountMax = 2_000;
const dayMs = 86_400_000;

export type Change =
  | { readonly kind: 'flag'; readonly name: FlagName; readonly value: FlagValue }
  | {
      readonly kind: 'runner' | 'control' | 'maintenance'; readonly name: string;
      /** A version, a build id or the name of a hook. */
      readonly value: string;
    };

export const changeText = ({ name, value }: Change): string => `${name}=${value}`;

const changeForms = 'FLAG=on, FLAG=off, runner=VERSION, control=BUILD or maintenance=HOOK';
const change = textField(/^[^=\s]{1,64}=[A-Za-z0-9][\w.+-]{0,63}$/, changeForms)
  .transform((text, context): Change => {
    const [name = '', value = ''] = text.split('=');
    if (name === 'runner' || name === 'control' || name === 'maintenance') {
      return { kind: name, name, value };
    }
    const flag = flagNames.find((one) => one === name);
    if (flag && (value === 'on' || value === 'off')) return { kind: 'flag', name: flag, value };
    addProblem(context, [], flag ? `${flag} is on or off, not ${value}`
      : `unknown flag ${JSON.stringify(name)}; write ${changeForms}, with FLAG one of ${
        flagNames.join(', ')}`);
    return z.NEVER;
  });

const list = <Item extends z.ZodType>(item: Item, countMax: number) => z.preprocess(
  fromText((text) => text.split(',').map((word) => word.trim())),
  z.array(item).min(1).max(countMax));
const time = (minMs: number, bareUnit: 'ms' | 's') => z.preprocess(
  fromText((text) => parseDurationMs(text, bareUnit)),
  z.number(`a time from ${minMs} ms to a year, e.g. "90s" or "2h"`).min(minMs).max(365 * dayMs));
export const decimal = (number: z.ZodNumber) =>
  z.preprocess(fromNumeral(/^-?[\d.]+(e-?\d+)?$/), number);
const host = z.custom<HostName>(
  (name) => typeof name === 'string' && isHostName(name), 'a host name, e.g. h2');

const fields = z.strictObject({
  version: z.literal(1).default(1),
  throwOnFailure: z.boolean().default(true),
  change,
  hosts: list(host, rolloutHostCountMax).optional(),
  /** Percentages of the waves that follow the canary. */
  waves: list(countField(1, 100, 50), 20).default([10, 50, 100]),
  soak: time(0, 's').default(600_000),
  approval: z.boolean().default(false),
  /** For one host to apply the change, for a hook to end, and for its host to return. */
  timeout: time(1_000, 's').optional(),
  roundTrips: countField(0, 20, 3).default(3),
  downtimeMargin: time(0, 'ms').default(50),
  bytesFactor: decimal(z.number('a factor of at least 1, e.g. 1.5').min(1)).optional(),
  /** The probe VM's spec without its name; `createVm` checks it. */
  probe: z.looseObject({}).default(defaultProbeSpec),
  promql: z.string().min(1).max(4_096).optional(),
  promqlMax: decimal(z.number('a number, e.g. 0.001')).default(0),
  function: functionName.optional(),
  /** Undoes an ended rollout of `change` instead: its `previous`. */
  restore: z.record(z.string().max(64), z.string().max(64).nullable()).optional(),
}).superRefine(({ change: { kind }, hosts, waves, restore }, context) => {
  if (waves.some((percent, index) => percent <= (waves[index - 1] ?? 0))) {
    addProblem(context, ['waves'], 'each percentage must exceed the one before, e.g. 10,50,100');
  }
  if (kind === 'control' && hosts !== undefined) {
    addProblem(context, ['hosts'], 'a control build does not run on hosts: leave it out');
  }
  if (kind === 'maintenance' && restore !== undefined) {
    addProblem(context, ['restore'], 'a hook that has run cannot be undone');
  }
}).transform(({ timeout, ...input }) => ({
  ...input, timeout: timeout ?? (input.change.kind === 'maintenance' ? 3_600_000 : 300_000),
}));

/** Times are in milliseconds. */
export type RollOutInput = z.infer<typeof fields>;

/** Failure: input/invalid, with each field spelt by `optionName`. */
export const parseRollOutInput = (
  value: unknown, optionName: (key: string) => string = String,
): RollOutInput => checkInput({
  schema: fields, value, source: 'rollout',
  fieldName: ([key]) => (key === 'change' ? key : optionName(String(key))),
});
