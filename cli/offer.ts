/** Derives a command, with its arguments, flags and audit class, from an operation's definition. */
import { resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { ClientContext } from '../client/context.ts';
import { commandPathOf } from '../client/definition.ts';
import type { Definition, InputOf, ResultOf } from '../client/definition.ts';
import type { Field, Flag } from '../client/input/field.ts';
import { listOf } from '../client/parse.ts';
import { exitCodes } from './exit-codes.ts';
import type { UntilInterrupted } from './interruption.ts';
import type { CommandResult } from './output.ts';

type Printed = CommandResult | Promise<CommandResult>;

/** Both return the command, for its own flags. Those arrive in `own`, as do other arguments. */
export interface Offers {
  /** Runs the operation and prints its result. */
  readonly offer: <One extends Definition, Own = object>(
    definition: One, print: (result: ResultOf<One>, input: InputOf<One>, own: Own) => Printed,
  ) => Command;
  /** For a command that confirms first, or supplies the fields that have no flag. */
  readonly offerWith: <One extends Definition, Own = object>(
    definition: One, action: (input: InputOf<One>, own: Own) => Printed,
  ) => Command;
}

const definitions = new WeakMap<Command, Definition>();
const unrecorded = new WeakSet<Command>();

export const definitionOf = (command: Command): Definition | undefined => definitions.get(command);

/** Marks a command or a group that only reads, sets up this machine, or is audited by the API. */
export function unaudited(command: Command): Command {
  unrecorded.add(command);
  return command;
}

/** Whether the CLI reports the command to the audit log. */
export function isAudited(command: Command): boolean {
  const definition = definitionOf(command);
  if (definition !== undefined) return definition.changes && definition.runsIn === 'client';
  return !unrecorded.has(command) && (command.parent === null || isAudited(command.parent));
}

export const flagName = (key: string): string => `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`;

function optionOf(key: string, { presence, fallback }: Field, flag: Flag): Option {
  const { argument, help, choices, parse, conflicts } = flag;
  const name = flagName(fallback === true ? `no-${key}` : key);
  const option = new Option(argument === undefined ? name : `${name} <${argument}>`,
    parse === listOf ? `${help} (comma-separated)` : help);
  if (choices) option.choices(choices);
  if (parse) option.argParser(parse as (text: string, earlier: unknown) => unknown);
  if (conflicts) option.conflicts(conflicts);
  if (typeof fallback === 'string') option.default(fallback);
  return option.makeOptionMandatory(presence === 'required');
}

/** The arguments in a definition's `command`, each with the key that its value gets. */
const argumentsOf = (usage: string): { readonly shown: string; readonly key: string }[] =>
  [...usage.matchAll(/([<[])([^:>\]]+)(?::(\w+))?([>\]])/g)]
    .map(([, open, name = '', key, close]) =>
    ({ shown: `${open}${name}${close}`, key: key ?? name.replace('...', '') }));

/** Its group runs it when no subcommand is named. */
export const asDefault = <One extends Definition>(definition: One): One =>
  ({ ...definition, isDefault: true });

function commandOf(program: Command, definition: Definition & { isDefault?: boolean }): Command {
  const { command: usage = '', summary, fields, isDefault = false } = definition;
  const names = commandPathOf(usage).split(' ');
  const group = names.slice(0, -1).reduce(
    (parent, name) => parent.commands.find((one) => one.name() === name)!, program);
  const command = group.command(names.at(-1)!, { isDefault })
    .description(summary.replace(/^./, (letter) => letter.toLowerCase()));
  const positional = argumentsOf(usage);
  for (const { shown, key } of positional) command.argument(shown, fields[key]?.flag?.help);
  for (const [key, one] of Object.entries(fields)) {
    const isArgument = positional.some((argument) => argument.key === key);
    if (one.flag !== undefined && !isArgument) command.addOption(optionOf(key, one, one.flag));
  }
  definitions.set(command, definition);
  return command;
}

function valuesOf(
  command: Command, { command: usage = '', fields }: Definition, folder: string,
): Record<'input' | 'own', Record<string, unknown>> {
  const positional = Object.fromEntries(
    argumentsOf(usage).map(({ key }, at) => [key, command.processedArgs[at] as unknown]));
  const input: Record<string, unknown> = {};
  const own: Record<string, unknown> = {};
  for (const [key, value] of Object.entries({ ...command.opts(), ...positional })) {
    const { flag } = fields[key] ?? {};
    const isField = key in fields && (flag !== undefined || key in positional);
    (isField ? input : own)[key] = flag?.isPath ? resolve(folder, value as string) : value;
  }
  return { input, own };
}

interface Terminal {
  readonly workingDirectory: string;
  readonly untilInterrupted: UntilInterrupted;
}

const interruptedStart: CommandResult = {
  exitCode: exitCodes.interrupted, fields: {},
  lines: ['', 'if Temporal has received the request, it continues'],
};

export function offersOf(
  program: Command, context: ClientContext, terminal: Terminal,
  act: (command: Command, action: () => Promise<CommandResult>) => Command,
): Offers {
  const offerWith: Offers['offerWith'] = (definition, action) => {
    const command = commandOf(program, definition);
    return act(command, async () => {
      const { input, own } = valuesOf(command, definition, terminal.workingDirectory);
      const work = async (): Promise<CommandResult> => action(input as never, own as never);
      if (definition.answer.kind !== 'run') return work();
      return await terminal.untilInterrupted(work) ?? interruptedStart;
    });
  };
  return {
    offerWith,
    offer: (definition, print) => offerWith(definition, async (input, own: never) =>
      print(await definition.run(context, input) as never, input, own)),
  };
}

/** For a command whose flag differs from the field, such as by a default that the API lacks. */
export const withField = <One extends Definition>(
  definition: One, key: keyof InputOf<One> & string, change: Partial<Field>,
): One => ({
  ...definition, fields: { ...definition.fields, [key]: { ...definition.fields[key], ...change } },
});
