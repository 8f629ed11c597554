/**
 * Output of commands: text on stdout or, with `--json`, exactly one JSON object as the last line of
 * stdout. Progress and hints always go to stderr.
 */
import type { FailureReport } from '../contracts/failures.ts';
import { textTable } from '../lib/table.ts';
import { exitCodes, type ExitCode } from './exit-codes.ts';

/** A command's result: fields for `--json`, lines of text, and the exit code. */
export interface CommandResult {
  readonly exitCode: ExitCode;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly lines: readonly string[];
}

export const done = (fields: object, ...lines: string[]): CommandResult =>
  ({ exitCode: exitCodes.ok, fields: { ...fields }, lines });

/** Adds warnings to the text, and to `notices` in JSON. */
export const withNotices = (result: CommandResult, notices: readonly string[]): CommandResult =>
  (notices.length === 0 ? result : {
    ...result, lines: [...result.lines, ...notices.map((notice) => `warning: ${notice}`)],
    fields: { ...result.fields, notices: [result.fields['notices'] ?? [], notices].flat() },
  });

/** An output stream. `columns` is null when it is not a terminal. */
export interface TextSink {
  write(text: string): void;
  readonly columns: number | null;
}

/**
 * Rewrites hints such as `novacron vm list` for an installation that starts the CLI differently.
 * This is done on output because hints also arrive from other machines and workflow histories.
 */
export function withCommandName(sink: TextSink, { commandName, subcommands }: {
  readonly commandName: string; readonly subcommands: readonly string[];
}): TextSink {
  const hint = new RegExp(`(?<![\\w/.-])novacron(?= (?:${subcommands.join('|')})\\b)`, 'g');
  return {
    write: (text) => sink.write(text.replace(hint, commandName)),
    get columns() {
      return sink.columns;
    },
  };
}

/** Replaces control characters, because names and causes come from other machines. */
export const printable = (text: string): string =>
  // oxlint-disable-next-line no-control-regex -- these are what has to go
  text.replace(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f]/g, '\ufffd');

/** Lines of a table, each column padded to its widest cell. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string[] {
  return textTable([head, ...rows].map((row) => row.map(printable)));
}

/** Prints a result. `command` is the command's name in the JSON object. */
export function printResult({ result, command, json, stdout }: {
  readonly result: CommandResult; readonly command: string; readonly json: boolean;
  readonly stdout: TextSink;
}): void {
  if (json) {
    const { exitCode, fields } = result;
    stdout.write(
      `${JSON.stringify({ version: 1, command, ok: exitCode === 0, exitCode, ...fields })}\n`);
    return;
  }
  for (const line of result.lines) stdout.write(`${printable(line)}\n`);
}

/** What follows a failure's headline. The detail of an invalid request has its own remedy. */
export const causeLines = ({ code, detail, remedy }: FailureReport): string[] => [
  ...detail === '' ? [] : [`  ${detail}`],
  ...code === 'input/invalid' ? [] : [`  what to do: ${remedy}`],
];

export function failureLines(failure: FailureReport): string[] {
  const { code, message, detail } = failure;
  return code === 'input/invalid' ? [`novacron: ${detail || message} (${code})`]
    : [`novacron: ${message} (${code})`, ...causeLines(failure)];
}

/** One line for each warning of a result that succeeded; `vm` is for a result with several VMs. */
export const warningLines = (warnings: readonly FailureReport[] = [], vm?: string): string[] =>
  warnings.map(({ code, detail }) => `  warning: ${vm ? `${vm}: ` : ''}${code}: ${detail}`);
