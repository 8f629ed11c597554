/** `novacron rollout …`. */
import type { Command } from 'commander';
import type { RolloutOptions } from '../../../client/rollout/options.ts';
import { headline, reportLines, timeText } from '../../../contracts/rollout/report.ts';
import type { RolloutCommand, RolloutStatus } from '../../../contracts/rollout/rollout.ts';
import { readCount, type Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes, type ExitCode } from '../../exit-codes.ts';
import { failureLines, printable, table, type CommandResult } from '../../output.ts';
import { untilInterrupted } from '../../watch.ts';

export const changeHelp = 'FLAG=on, FLAG=off, runner=VERSION, control=BUILD or maintenance=HOOK';

export const withRolloutOptions = (command: Command): Command => command
  .option('--hosts <names>', 'only these hosts, e.g. h1,h2; default: all')
  .option('--waves <percents>', 'the waves after the first host; default: 10,50,100')
  .option('--soak <time>', 'how long each wave runs before its gate is repeated; default: 10m')
  .option('--approval', 'wait for `rollout approve` before each wave but the first')
  .option('--timeout <time>', 'time for one host to change; default: 5m, for maintenance 1h')
  .option('--round-trips <count>', 'round trips of the probe VM; 0 only boots it; default: 3')
  .option('--downtime-margin <time>', 'downtime may be twice the old plus this; default: 50ms')
  .option('--bytes-factor <factor>', 'also fail if the probe sends this many times the old bytes')
  .option('--probe <file>', 'spec of the probe VM; default: 64 MiB, firmware only')
  .option('--function <name>', 'also fail unless this function exits with 0 on the probed hosts')
  .option('--promql <query>', 'also fail if this query has no sample, or one above --promql-max')
  .option('--promql-max <number>', 'default: 0');

const commandHelp: Readonly<Record<Exclude<RolloutCommand, 'undo'>, string>> = {
  approve: 'let the next wave begin',
  pause: 'change no further host; a running gate and soak continue',
  resume: 'continue after a pause',
  abort: 'stop, and leave the changed hosts as they are',
};

function exitCodeOf({ failure, stoppedBy }: RolloutStatus, isStopWanted = false): ExitCode {
  if (failure !== null) return exitCodeOfFailure(failure.code);
  return stoppedBy === null || isStopWanted ? exitCodes.ok : exitCodes.cancelled;
}

const shown = (rollout: RolloutStatus, exitCode: ExitCode = exitCodes.ok): CommandResult => ({
  exitCode, fields: { rollout, ...(rollout.failure === null ? {} : { failure: rollout.failure }) },
  lines: [
    headline(rollout), ...reportLines(rollout).map((line) => `  ${line}`),
    ...(rollout.failure === null ? [] : failureLines(rollout.failure)),
    ...(rollout.outcome === null ? [`watch it with: novacron rollout watch ${rollout.name}`] : []),
  ],
});

async function watch(
  context: Context, first: RolloutStatus, isStopWanted = false,
): Promise<CommandResult> {
  let [last, lastLine] = [first, ''];
  const onProgress = (status: RolloutStatus): void => {
    const changing = Object.keys(status.hosts).filter((host) => status.hosts[host] === 'changing');
    const line = `${headline(status)}${changing.length === 1 ? ` ${changing[0]}` : ''}`;
    if (line !== lastLine && status.outcome === null) {
      context.world.stderr.write(`${printable(line)}\n`);
    }
    [last, lastLine] = [status, line];
  };
  const ended = await untilInterrupted(context,
    (signal) => context.client.rollouts.wait(first.name, { onProgress, signal }));
  if (ended === null) return shown(last, exitCodes.interrupted);
  return shown(ended, exitCodeOf(ended, isStopWanted));
}

export function addRolloutCommands(program: Command, context: Context): void {
  const { act, client: { rollouts } } = context;
  const group = program.command('rollout')
    .description('change flags, versions or hosts in waves, with gates and automatic rollback');
  act(withRolloutOptions(group.command('start <change>').description(`roll out ${changeHelp}`))
    .option('--request <id>', 'name of the rollout; repeating it joins that rollout')
    .option('--watch', 'show progress until it ends, and exit with its code'),
  async (change: string, { watch: isWatched, ...options }: RolloutOptions & { watch?: true }) => {
    const status = await rollouts.start(change, options);
    return isWatched ? watch(context, status) : shown(status, exitCodeOf(status));
  });
  act(group.command('list').description('list rollouts, the newest first')
    .option('--limit <count>', 'maximum number', '20'),
  async ({ limit }: { limit: string }) => {
    const countMax = readCount({ text: limit, option: '--limit', min: 1, max: 1_000 });
    const rows = await rollouts.list(countMax);
    return {
      exitCode: exitCodes.ok, fields: { rollouts: rows },
      lines: rows.length === 0 ? ['no rollouts; start one with `novacron rollout start`']
        : table(['ROLLOUT', 'CHANGE', 'STATE', 'STARTED'], rows.map((row) => [
          row.name, row.change, row.state, timeText(row.startedAtMs)])),
    };
  });
  act(group.command('show <name>').description('show the waves and the figures of their gates'),
    async (name: string) => shown(await rollouts.get(name)));
  act(group.command('watch <name>').description('show progress until it ends'),
    async (name: string) => watch(context, await rollouts.get(name)));
  for (const [command, description] of Object.entries(commandHelp)) {
    act(group.command(`${command} <name>`).description(description), async (name: string) => {
      const rollout = await rollouts.command(name, command as RolloutCommand);
      return { ...shown(rollout), lines: [`${name}: ${command} accepted`] };
    });
  }
  act(group.command('undo <name>')
    .description('restore what a running or ended rollout has changed, and wait for that'),
  async (name: string) => watch(context, await rollouts.command(name, 'undo'), true));
}
