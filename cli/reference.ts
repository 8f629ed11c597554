/**
 * Generates the failure list and the command reference. Pure: infra/docs/generate.mjs writes the
 * pages, and a test checks that they are up to date.
 */
import type { Argument, Command, Option } from 'commander';
import { failures } from '../contracts/failures.ts';
import { exitCodeMeanings, exitCodeOfFailure } from './exit-codes.ts';

const cell = (text: string): string => text.replaceAll('|', '\\|').replaceAll('\n', ' ');
export const notice = (source: string): string =>
  `<!-- Generated from ${source} by \`node infra/docs/generate.mjs\`. Do not edit. -->`;

/** docs/reference/failures.md: every code, what it means, who acts, what to do. */
export function failuresPage(): string {
  const rows = Object.entries(failures).map(([code, { message, retryable, actor, remedy }]) =>
    `| \`${code}\` | ${cell(message)} | ${retryable ? 'yes' : 'no'} | ${actor} | `
      + `${exitCodeOfFailure(code as keyof typeof failures)} | ${cell(remedy)} |`);
  return [
    notice('contracts/failures/table.ts'), '', '# Failures', '',
    'Every error that a process reports has one of these codes. Temporal retries those marked so.',
    'See also [exit codes](cli.md#exit-codes) and',
    '[troubleshooting](../operations/troubleshooting.md).', '',
    '| Code | Meaning | Retried | Who acts | Exit code | Remedy |',
    '|---|---|---|---|---|---|', ...rows, '',
  ].join('\n');
}

const tableHead = '| Argument or option | Description | Default |';

const isShown = (command: Command): boolean =>
  command.name() !== 'help' && !(command as Command & { _hidden?: boolean })._hidden;

function argumentRows(command: Command): string[] {
  const argument = (one: Argument): string => `| \`${one.required ? `<${one.name()}>`
    : `[${one.name()}]`}\` | ${cell(one.description || (one.argChoices?.join(', ') ?? ''))} | |`;
  const option = (one: Option): string => {
    const value: unknown = one.defaultValue;
    const standard = value === undefined || typeof value === 'boolean'
      || (Array.isArray(value) && value.length === 0) ? '' : `\`${String(value)}\``;
    const choices = one.argChoices === undefined ? '' : ` (${one.argChoices.join(', ')})`;
    return `| \`${cell(one.flags)}\`${one.mandatory ? ' (required)' : ''} `
      + `| ${cell(one.description + choices)} | ${standard} |`;
  };
  return [...command.registeredArguments.map(argument), ...command.options.map(option)];
}

function sections(command: Command, path: string): string[] {
  return command.commands.filter(isShown).flatMap((one) => {
    const name = `${path} ${one.name()}`;
    const rows = argumentRows(one);
    const isGroup = one.commands.some(isShown);
    return [
      `${isGroup ? '##' : '###'} ${name}`, '',
      `${cell(one.description())}.`.replace(/\.\.$/, '.'), '',
      ...(rows.length === 0 ? [] : [tableHead, '|---|---|---|', ...rows, '']),
      ...sections(one, name),
    ];
  });
}

/** A page of docs/reference for one program. */
export function programPage(
  { program, source, preface }: {
    readonly program: Command; readonly source: string; readonly preface: readonly string[];
  },
): string {
  const rows = argumentRows(program);
  return [
    notice(source), '', `# ${program.name()}`, '', program.description(), '', ...preface,
    '## Global options', '', tableHead, '|---|---|---|', ...rows, '',
    ...sections(program, program.name()),
  ].join('\n');
}

/** The introduction of docs/reference/cli.md. */
export const cliPreface: readonly string[] = [
  'Results go to stdout; progress and hints go to stderr. With `--json`, the last line of stdout',
  'is always one JSON object, `{version, command, ok, exitCode, …}`. After a failure it includes',
  '`failure: {code, message, detail, remedy}` with a [failure code](failures.md).', '',
  '## Exit codes', '', '| Code | Meaning |', '|---|---|',
  ...Object.entries(exitCodeMeanings).map(([code, meaning]) => `| ${code} | ${cell(meaning)} |`),
    '',
  '## Values', '',
  '- A migration is named by its id, `migrate/VM/REQUEST`, or by its VM. A VM name means the',
  '  running migration, or else the last one.',
  '- Sizes and rates: `100MB` is 100,000,000 bytes; `100M` and `100MiB` are 104,857,600.',
  '- Durations: `500ms`, `90s`, `10m`, `2h`.', '',
];
