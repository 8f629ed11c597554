/** `novacron schedule …`: recurring migrations and evacuations on Temporal Schedules. */
import type { Command } from 'commander';
import { formatMillis } from '../../contracts/units.ts';
import type { ScheduledAction } from '../../client/scheduled-actions.ts';
import type { Firing, Schedule } from '../../client/schedules.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodes } from '../exit-codes.ts';
import { failureLines, table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { untilInterrupted } from '../watch.ts';
import { withCloudOptions } from './cloud/move.ts';
import { withEvacuationOptions } from './evacuation.ts';
import { withPolicyOptions } from './migrate.ts';
import { withRebalanceOptions } from './placement/rebalance.ts';
import { changeHelp, withRolloutOptions } from './rollout/rollout.ts';

/** The subcommand of `schedule create` for each action. */
const actionCommands: Readonly<Record<ScheduledAction, (create: Command) => Command>> = {
  migrate: (create) => withCloudOptions(withPolicyOptions(create.command('migrate <vm>')
    .description('schedule a live migration; a VM that is already on the target is a success')
    .option('--to <host>', 'target host; SITE/HOST at another site; default: the best other host')
    .option('--at <address>', 'ADDRESS:PORT where the runner of a host at another site listens')
    .option('--bandwidth <rate>', 'limit for memory and disks together, e.g. 100MB, or none'))),
  rebalance: (create) => withRebalanceOptions(create.command('rebalance')
    .description('schedule `rebalance --apply`')),
  backup: (create) => create.command('backup <vm>')
    .description('schedule a recovery point of a protected VM'),
  maintain: (create) => create.command('maintain <repository>')
    .description('schedule the merging and deleting of a repository\'s points'),
  rollout: (create) => withRolloutOptions(create.command('rollout <change>')
    .description(`schedule a rollout of ${changeHelp}`)),
  evacuate: (create) => withEvacuationOptions(create.command('evacuate <host>')
    .description('schedule the evacuation of a host')
    .option('--cordon', 'cordon the host first, as `host drain` does')),
  drill: (create) => create.command('drill <plan>')
    .description('schedule a drill; the schedule keeps a copy of the plan as it is now'),
};

const withScheduleOptions = (command: Command): Command => command
  .option('--cron <expression>', 'when to fire: five cron fields, e.g. "0 2 * * SAT", or @daily')
  .option('--time-zone <zone>', 'time zone of --cron, e.g. Europe/Berlin; default: UTC')
  .option('--every <time>', 'fire at this interval instead, counted from 1970 in UTC, e.g. 6h')
  .option('--name <name>', 'name of the schedule; default: migrate-VM or evacuate-HOST')
  .option('--catch-up <time>', 'make up a firing that Temporal missed only this long; default: 60s')
  .option('--paused', 'create it paused');

const time = (ms: number | undefined): string =>
  (ms === undefined ? '-' : new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z'));
const nextOf = ({ paused, nextAtMs }: Schedule): string => (paused ? 'paused' : time(nextAtMs[0]));
const outcomeOf = ({ outcome, failure }: Firing): string =>
  (failure === null ? outcome : `${outcome}: ${failure.code}`);

/** The command that follows or cancels a firing's work. */
function commandFor({ runsAs, workflowId }: Firing, { action, input }: Schedule, verb: string) {
  if (action === 'maintain' || action === 'rebalance') {
    return `temporal workflow ${verb.replace('watch', 'result')} --workflow-id ${workflowId}`;
  }
  const { host = 'HOST' } = { ...input as { host?: string } };
  if (action === 'rollout') {
    return `novacron rollout ${verb === 'cancel' ? 'abort' : verb} ${workflowId}`;
  }
  if (action === 'drill') return `novacron drill ${verb.replace('watch', 'show')} ${workflowId}`;
  return action === 'evacuate' ? `novacron evacuation ${verb} ${host}`
    : `novacron migration ${verb} ${runsAs ?? workflowId}`;
}

function result(schedule: Schedule, lines: readonly string[]): CommandResult {
  const running = schedule.firings.filter(({ outcome }) => outcome === 'running');
  return {
    exitCode: exitCodes.ok, fields: { schedule },
    lines: [...lines, ...running.flatMap((firing) => [`${firing.workflowId} is still running`,
      `  watch it with: ${commandFor(firing, schedule, 'watch')}`,
      `  cancel it with: ${commandFor(firing, schedule, 'cancel')}`])],
  };
}

function show(schedule: Schedule): CommandResult {
  const { name, summary, when, firings, firedCount, skippedCount, missedCount, url } = schedule;
  const failure = firings[0]?.failure ?? null;
  return result(schedule, [
    `${name}: ${summary}, ${when}`,
    `  next   ${nextOf(schedule)}`,
    `  input  ${JSON.stringify(schedule.input)}`,
    `  fired ${firedCount}, skipped ${skippedCount} (overlap), missed ${missedCount} (outage)`,
    ...(url === null ? [] : [`  ${url}`]),
    ...(firings.length === 0 ? [] : table(['STARTED', 'TOOK', 'OUTCOME', 'WORKFLOW'], firings.map(
      (one) => [time(one.startedAtMs),
        one.endedAtMs === null ? '-' : formatMillis(one.endedAtMs - one.startedAtMs),
        outcomeOf(one), one.runsAs ?? one.workflowId]))),
    ...(failure === null ? []
      : [`the latest firing failed: ${failure.message}`, ...failureLines(failure).slice(1)]),
  ]);
}

const list = (schedules: readonly Schedule[]): CommandResult => ({
  exitCode: exitCodes.ok, fields: { schedules },
  lines: schedules.length === 0 ? ['no schedules; create one with `novacron schedule create`']
    : table(['SCHEDULE', 'ACTION', 'WHEN', 'NEXT', 'LATEST'], schedules.map((one) => [
      one.name, one.summary, one.when, nextOf(one), one.firings.map(outcomeOf)[0] ?? '-'])),
});

async function trigger(context: Context, name: string, watch: boolean): Promise<CommandResult> {
  const { schedules } = context.client;
  const started = await schedules.trigger(name);
  if (watch) context.world.stderr.write(`${started.workflowId}: waiting for its end\n`);
  const firing = watch
    ? await untilInterrupted(context, (signal) => schedules.wait(started, { signal })) : started;
  if (firing === null || firing.outcome === 'running') {
    return {
      exitCode: firing === null ? exitCodes.interrupted : exitCodes.ok, fields: { firing: started },
      lines: [`started ${started.workflowId}`, `  its outcome: novacron schedule show ${name}`],
    };
  }
  const { workflowId, outcome, failure } = firing;
  return {
    exitCode: failure !== null ? exitCodeOfFailure(failure.code)
      : outcome === 'completed' ? exitCodes.ok : exitCodes.cancelled,
    fields: { firing, ...(failure === null ? {} : { failure }) },
    lines: [`${workflowId}: ${outcome}`, ...(failure === null ? [] : failureLines(failure))],
  };
}

export function addScheduleCommands(program: Command, context: Context): void {
  const { act, client: { schedules } } = context;
  const group = program.command('schedule').description('schedule migrations and evacuations');
  const create = group.command('create')
    .description('create a schedule; it skips a firing while the previous one still runs');
  for (const [action, commandOf] of Object.entries(actionCommands)) {
    const command = withScheduleOptions(commandOf(create));
    act(command, async () => show(
      await schedules.create(action as ScheduledAction, command.args[0] ?? '', command.opts())));
  }
  act(group.command('list').description('list schedules with their next and latest firing'),
    async () => list(await schedules.list()));
  act(group.command('show <name>').description('show a schedule and its recent firings'),
    async (name: string) => show(await schedules.get(name)));
  act(group.command('pause <name>').description('stop firing; a running firing continues'),
    async (name: string) => result(await schedules.pause(name), [`${name} is paused`]));
  act(group.command('resume <name>').description('fire again, without making up for the pause'),
    async (name: string) => {
      const schedule = await schedules.resume(name);
      return result(schedule, [`${name} fires next at ${nextOf(schedule)}`]);
    });
  act(group.command('trigger <name>').description('fire now, even if paused')
    .option('--watch', 'wait for the outcome and exit with its code'),
  (name: string, { watch }: { watch?: boolean }) => trigger(context, name, watch === true));
  act(group.command('delete <name>').description('delete a schedule; a running firing continues'),
    async (name: string) => result(await schedules.delete(name), [`${name} is deleted`]));
}
