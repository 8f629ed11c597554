/** The syntax of every command, and the changes to it that would break a script. */
import { join } from 'node:path';
import type { Argument, Command, Option } from 'commander';

/** A flag or an argument. */
interface Input {
  readonly value?: 'needed' | 'optional';
  readonly required?: true;
  readonly variadic?: true;
  readonly repeatable?: true;
  readonly choices?: readonly string[];
}

/** By command, then by flag or by the argument's position: `#1`. */
export type Commands = Record<string, Record<string, Input>>;

/** Commander has no mark for this, so ask whether the flag's parser keeps an earlier value. */
function isRepeatable({ parseArg, argChoices, defaultValue, variadic }: Option): boolean {
  if (variadic) return true;
  if (parseArg === undefined) return false;
  try {
    const second = argChoices?.at(-1) ?? 'b=2';
    const earlier: unknown = parseArg(argChoices?.[0] ?? 'a=1', defaultValue);
    return JSON.stringify(parseArg(second, earlier)) !== JSON.stringify(parseArg(second, defaultValue));
  } catch {
    return false;
  }
}

const describeArgument = ({ required, variadic, argChoices }: Argument): Input => ({
  ...(required && { required }),
  ...(variadic && { variadic }),
  ...(argChoices && { choices: argChoices }),
});

const describeFlag = (flag: Option): Input => ({
  ...(flag.required && { value: 'needed' }),
  ...(flag.optional && { value: 'optional' }),
  ...(flag.mandatory && flag.defaultValue === undefined && { required: true }),
  ...(flag.variadic && { variadic: true }),
  ...(isRepeatable(flag) && { repeatable: true }),
  ...(flag.argChoices && { choices: flag.argChoices }),
});

export function describeTree(command: Command, parent = ''): Commands {
  const inputs: Record<string, Input> = {};
  for (const [index, argument] of command.registeredArguments.entries()) {
    inputs[`#${index + 1}`] = describeArgument(argument);
  }
  for (const flag of command.options) {
    if (flag.long) inputs[flag.long] = describeFlag(flag);
    if (flag.short) inputs[flag.short] = describeFlag(flag);
  }
  const commands: Commands = {};
  for (const name of [command.name(), ...command.aliases()]) {
    const path = `${parent} ${name}`.trim();
    commands[path] = inputs;
    for (const inner of command.commands) Object.assign(commands, describeTree(inner, path));
  }
  return commands;
}

export async function describeCommands(root: string): Promise<Commands> {
  const { describeProgram } = await import(join(root, 'cli/program.ts'));
  const { hostProgram } = await import(join(root, 'runners/host/local-cli.ts'));
  return { ...describeTree(describeProgram()), ...describeTree(hostProgram()) };
}

function* inputBreaks(old: Input | undefined, now: Input | undefined): Generator<string> {
  if (now === undefined) return yield 'is gone';
  if (now.required && !old?.required) yield 'became required';
  if (old === undefined) return;
  if (old.value !== now.value) yield `had the value "${old.value ?? 'none'}", now "${now.value ?? 'none'}"`;
  if (old.repeatable && !now.repeatable) yield 'is no longer repeatable';
  if (old.variadic && !now.variadic) yield 'no longer takes several values';
  if (old.value && !old.variadic && now.variadic) yield 'now takes the arguments after it';
  if (now.choices === undefined) return;
  if (old.choices === undefined) return yield 'became limited to choices';
  for (const choice of old.choices) {
    if (!now.choices.includes(choice)) yield `lost the choice ${choice}`;
  }
}

export function commandBreaks(released: Commands, current: Commands): string[] {
  return Object.entries(released).flatMap(([path, old]) => {
    const now = current[path];
    if (now === undefined) return [`${path} is gone`];
    return Object.keys({ ...old, ...now }).flatMap((name) =>
      [...inputBreaks(old[name], now[name])].map((what) => `${path} ${name} ${what}`));
  });
}
