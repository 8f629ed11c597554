/** `novacron flag list|set|reset`. */
import type { Command } from 'commander';
import type { Flag } from '../../../client/rollout/flags.ts';
import { killSwitch } from '../../../contracts/rollout/flags.ts';
import { hostsText } from '../../../contracts/rollout/report.ts';
import { listOf, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table, type CommandResult } from '../../output.ts';

function valueText(flag: Flag): string {
  const { on, off } = flag;
  if (off.length === 0) return on.length === 0 ? flag.default : 'on';
  if (on.length === 0) return 'off';
  const [value, hosts] = on.length < off.length ? ['on', on] : ['off', off];
  return `${value} for ${hosts.length} of ${on.length + off.length}: ${hostsText(hosts)}`;
}

const ignoredLines = ({ ignoredBy }: Pick<Flag, 'ignoredBy'>): string[] => (ignoredBy.length === 0
  ? [] : [`warning: the runners of ${hostsText(ignoredBy)} are too old to apply flags`]);

const changed = (flag: Flag): CommandResult => ({
  exitCode: exitCodes.ok, fields: { flag },
  lines: [`${flag.name} is ${valueText(flag)}`, ...ignoredLines(flag)],
});

const listed = (flags: readonly Flag[]): CommandResult => ({
  exitCode: exitCodes.ok, fields: { flags },
  lines: [
    ...table(['FLAG', 'VALUE', 'CONTROLS'],
      flags.map((flag) => [flag.name, valueText(flag), flag.description])),
    ...flags.filter(({ name }) => name === killSwitch).flatMap((flag) => [
      ...(flag.on.length === 0 ? [] : [`the kill switch overrides these on ${hostsText(flag.on)}`]),
      ...ignoredLines(flag)]),
  ],
});

export function addFlagCommands(program: Command, { act, client: { flags } }: Context): void {
  const group = program.command('flag').description('turn data-plane features on and off');
  const hostsOption = ['--hosts <names>', 'change only these hosts, e.g. h1,h2'] as const;
  const hostsOf = (text?: string) => ({ hosts: text === undefined ? undefined : listOf(text) });
  act(group.command('list').description('list the flags and their values'),
    async () => listed(await flags.list()));
  act(group.command('set <flag> <value>')
    .description('set a flag to on or off at once, with no gate and no restart')
    .option(...hostsOption)
    .option('--percent <number>', 'a stable share of the hosts gets the value, the rest the other'),
  async (flag: string, value: string, { hosts, percent }: { hosts?: string; percent?: string }) =>
    changed(await flags.set(flag, value, { ...hostsOf(hosts), percent })));
  act(group.command('reset <flag>').description('return a flag to its default')
    .option(...hostsOption),
  async (flag: string, { hosts }: { hosts?: string }) =>
    changed(await flags.reset(flag, hostsOf(hosts))));
}
