/** `novacron flag list|set|reset`. */
import type { Command } from 'commander';
import { listFlags, resetFlag, setFlag } from '../../../client/operations/rollouts.ts';
import type { Flag } from '../../../client/rollout/flags.ts';
import { killSwitch } from '../../../contracts/rollout/flags.ts';
import { hostsText } from '../../../contracts/rollout/report.ts';
import type { Context } from '../../context.ts';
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

export function addFlagCommands(program: Command, { offer }: Context): void {
  program.command('flag').description('turn data-plane features on and off');
  offer(listFlags, listed);
  offer(setFlag, changed);
  offer(resetFlag, changed);
}
