/** `novacron rollout …`. */
import type { Command } from 'commander';
import {
  abortRollout, approveRollout, getRollout, listRollouts, pauseRollout, resumeRollout, startRollout,
  undoRollout,
} from '../../../client/operations/rollouts.ts';
import { headline, reportLines, timeText } from '../../../contracts/rollout/report.ts';
import type { RolloutStatus } from '../../../contracts/rollout/rollout.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes, type ExitCode } from '../../exit-codes.ts';
import { failureLines, printable, table, type CommandResult } from '../../output.ts';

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
  const ended = await context.untilInterrupted(
    (signal) => context.client.rollouts.wait(first.name, { onProgress, signal }));
  if (ended === null) return shown(last, exitCodes.interrupted);
  return shown(ended, exitCodeOf(ended, isStopWanted));
}

export function addRolloutCommands(program: Command, context: Context): void {
  const { offer, offerWith, client: { rollouts } } = context;
  program.command('rollout')
    .description('change flags, versions or hosts in waves, with gates and automatic rollback');
  offerWith(startRollout, async ({ change, ...options }, flags: { watch?: true }) => {
    const status = await rollouts.start(change, options);
    return flags.watch ? watch(context, status) : shown(status, exitCodeOf(status));
  }).option('--watch', 'show progress until it ends, and exit with its code');
  offer(listRollouts, (rows) => ({
    exitCode: exitCodes.ok, fields: { rollouts: rows },
    lines: rows.length === 0 ? ['no rollouts; start one with `novacron rollout start`']
      : table(['ROLLOUT', 'CHANGE', 'STATE', 'STARTED'], rows.map((row) => [
        row.name, row.change, row.state, timeText(row.startedAtMs)])),
  }));
  offer(getRollout, (rollout) => shown(rollout));
  offer({ ...getRollout, command: 'rollout watch <name>', summary: 'Show progress until it ends' },
    (rollout) => watch(context, rollout));
  const commands =
    { approve: approveRollout, pause: pauseRollout, resume: resumeRollout, abort: abortRollout };
  for (const [verb, definition] of Object.entries(commands)) {
    offer(definition,
      (rollout, { name }) => ({ ...shown(rollout), lines: [`${name}: ${verb} accepted`] }));
  }
  offer(undoRollout, (rollout) => watch(context, rollout, true));
}
