/**
 * `novacron host evacuate|drain` and `novacron evacuation …`: empty a host, watch and control it.
 */
import { Option } from 'commander';
import type { Command } from 'commander';
import { defaultEvacuationPolicy } from '../../contracts/evacuation.ts';
import type { EvacuationOutcome, EvacuationStatus } from '../../contracts/evacuation.ts';
import type { FailureCode } from '../../contracts/failures.ts';
import { evacuationId } from '../../contracts/identity.ts';
import { limits } from '../../contracts/limits.ts';
import { formatMillis } from '../../contracts/units.ts';
import { evacuationSettingCommands } from '../../client/evacuations.ts';
import type { EvacuateOptions, Evacuation, EvacuationSettings } from '../../client/evacuations.ts';
import type { EvacuationView } from '../../client/temporal/evacuation.ts';
import { listOf } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodeOfHost, exitCodes } from '../exit-codes.ts';
import type { CommandResult } from '../output.ts';
import { EvacuationDisplay, evacuationLine, rowText } from '../watch-evacuation.ts';
import { untilInterrupted } from '../watch.ts';
import { withPolicyOptions } from './migrate.ts';

interface Flags extends EvacuateOptions {
  readonly watch?: boolean;
}

/** Result of an evacuation that ended. */
function evacuationResult(outcome: EvacuationOutcome, workflowUrl: string | null): CommandResult {
  const { kind, host, movedCount, skipped, totalMs, movesMs, by, failure, warnings = [] } = outcome;
  const headline = kind === 'completed' ? `${host} is empty: ${movedCount} VMs moved`
    : kind === 'partial' ? `${skipped.length} VMs are still on ${host}, ${movedCount} moved`
      : kind === 'cancelled' ? `cancelled by ${by ?? '?'}: ${movedCount} VMs moved, `
        + `${skipped.length} stay on ${host}`
        : `the evacuation of ${host} failed: ${failure?.message ?? ''} (${failure?.code ?? ''}): `
          + `${failure?.detail ?? ''}`;
  return {
    exitCode: exitCodeOfHost(outcome),
    fields: { outcome: kind, workflowId: evacuationId(host), workflowUrl, host, movedCount,
      skipped, totalMs, movesMs, by, ...(failure === null ? {} : { failure }),
      ...(warnings.length === 0 ? {} : { warnings }) },
    lines: [
      headline,
      `  total      ${formatMillis(totalMs)}; in sequence the migrations would have taken `
        + formatMillis(movesMs),
      ...skipped.flatMap(({ vm, failure: { code, message, detail, remedy } }) => [
        `  ${vm}: ${message} (${code}): ${detail}`, `    what to do: ${remedy}`]),
      ...warnings.map(({ vm, failure: { code, detail } }) =>
        `  warning: ${vm}: ${code}: ${detail}`),
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
    ],
  };
}

/** The result after Ctrl-C. */
const stillRunning = ({ id, host, url }: Evacuation): CommandResult => ({
  exitCode: exitCodes.interrupted,
  fields: { outcome: 'running', workflowId: id, workflowUrl: url, host },
  lines: ['', `the evacuation continues; watch it with: novacron evacuation watch ${host}`],
});

/** Follows an evacuation to its end. Ctrl-C stops watching and leaves it running. */
async function watchToEnd(context: Context, evacuation: Evacuation): Promise<CommandResult> {
  const display = new EvacuationDisplay(context.world.stderr, context.world.now);
  const outcome = await untilInterrupted(context, (signal) => evacuation.wait({
    signal, onProgress: (view) => display.show(view),
  })).finally(() => display.end());
  return outcome === null ? stillRunning(evacuation) : evacuationResult(outcome, evacuation.url);
}

async function evacuate(
  context: Context, name: string, { watch, ...options }: Flags,
): Promise<CommandResult> {
  const evacuation = await context.client.evacuations.submit(name, options);
  const { id: workflowId, url: workflowUrl, host, runId, request, joined } = evacuation;
  if (watch === true) {
    context.world.stderr.write(`${workflowId}${workflowUrl === null ? '' : `  ${workflowUrl}`}\n`);
    return watchToEnd(context, evacuation);
  }
  const checked = await untilInterrupted(context,
    async (signal) => ({ outcome: await evacuation.preflight(signal) }));
  if (checked === null) return stillRunning(evacuation);
  if (checked.outcome !== null) {
    const result = evacuationResult(checked.outcome, workflowUrl);
    return { ...result, fields: { ...result.fields, runId, request, joined } };
  }
  return {
    exitCode: exitCodes.ok,
    fields: { outcome: 'running', workflowId, runId, workflowUrl, host, request, joined },
    lines: [
      `${host} is being ${options.cordon === true ? 'drained' : 'evacuated'}: ${workflowId}`
        + `${joined ? ' (joined the running one)' : ''}`,
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
      `  watch it with: novacron evacuation watch ${host}`,
    ],
  };
}

function viewLines(view: EvacuationView): string[] {
  const { status, progress } = view;
  return [`${status.host}, request ${status.request}`,
    `  ${evacuationLine(view, progress.percent)}`,
    ...status.rows.map((row) => `  ${rowText(row, view)}`)];
}

async function show(context: Context, text: string): Promise<CommandResult> {
  const evacuation = await context.client.evacuations.get(text);
  const { url: workflowUrl } = evacuation;
  const view = await evacuation.progress();
  const { status, progress, closedAs } = view;
  if (status.outcome !== null) {
    return { ...evacuationResult(status.outcome, workflowUrl), exitCode: exitCodes.ok };
  }
  return {
    exitCode: exitCodes.ok,
    fields: { outcome: closedAs ?? 'running', workflowId: evacuation.id, workflowUrl, status,
      progress, moves: [...view.moves.values()] },
    lines: [...viewLines(view), ...(workflowUrl === null ? [] : [`  ${workflowUrl}`])],
  };
}

/** Refusals of migrations that have finished copying: listed, but no failure of the command. */
const tooLateCodes: readonly FailureCode[] = [
  'migration/past-return', 'migration/unknown', 'migration/cancelled'];

/** Runs `send` on an evacuation. `done` names its commands in the output. */
async function command(context: Context, text: string, { done, send }: {
  readonly done: readonly string[];
  readonly send: (evacuation: Evacuation) => Promise<EvacuationStatus>;
}): Promise<CommandResult> {
  const evacuation = await context.client.evacuations.get(text);
  const { refused = [] } = await send(evacuation);
  const { id, host } = evacuation;
  const failure = refused.find((one) => !tooLateCodes.includes(one.failure.code))?.failure;
  return {
    exitCode: failure === undefined ? exitCodes.ok : exitCodeOfFailure(failure.code),
    fields: { workflowId: id, host, done, refused, ...(failure === undefined ? {} : { failure }) },
    lines: [
      `${id}: ${done.join(', ')}`,
      ...refused.map(({ vm, command: kind, failure: { code, detail } }) =>
        `  the migration of ${vm} refused ${kind}: ${code}: ${detail}`),
      ...(failure === undefined ? [] : ['  it applies to all others; repeat it for these']),
    ],
  };
}

/** Adds the options of an evacuation, including those of its migrations. */
export const withEvacuationOptions = (command: Command): Command => withPolicyOptions(command
  .option('--to <hosts>', 'target hosts, comma-separated; default: all that accept VMs', listOf)
  .option('--concurrency <count>', 'concurrent migrations, '
    + `1 to ${limits.evacuationConcurrencyMax}; default: ${defaultEvacuationPolicy.concurrency}`)
  .option('--bandwidth <rate>', 'limit for all migrations together, e.g. 100MB, or none')
  .addOption(new Option('--order <order>', 'which VMs migrate first')
    .choices(['large-first', 'small-first', 'name']))
  .option('--first <vms>', 'VMs to migrate before all others, comma-separated', listOf)
  .option('--window <hours>', 'start migrations only in these hours (UTC), e.g. 22:00-06:00'));

/** `host evacuate` and `host drain`. */
export function addEvacuateCommands(host: Command, context: Context): void {
  const { act } = context;
  const options = (one: Command): Command => withEvacuationOptions(one)
    .option('--watch', 'follow it to its end and print the summary')
    .option('--request <id>', 'request id; repeating it joins the running evacuation');
  act(options(host.command('evacuate <host>')
    .description('live-migrate all VMs off a host; report those that cannot migrate')),
  (text: string, given: Flags) => evacuate(context, text, { ...given, cordon: false }));
  act(options(host.command('drain <host>')
    .description('cordon a host, then evacuate it; `host uncordon` lets it accept VMs again')),
  (text: string, given: Flags) => evacuate(context, text, { ...given, cordon: true }));
}

export function addEvacuationCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const group = program.command('evacuation').description('watch and control evacuations');
  act(group.command('show <host>').description('show a host\'s running or latest evacuation'),
    (text: string) => show(context, text));
  act(group.command('watch <host>').description('follow it to its end'),
    async (text: string) => watchToEnd(context, await client.evacuations.get(text)));
  act(group.command('pause <host>').description('pause its migrations and start no more'),
    (text: string) => command(context, text, { done: ['pause'], send: (it) => it.pause() }));
  act(group.command('resume <host>').description('resume a paused evacuation'),
    (text: string) => command(context, text, { done: ['resume'], send: (it) => it.resume() }));
  act(group.command('cancel <host>')
    .description('start no more migrations and cancel those before their point of no return'),
  (text: string) => command(context, text, { done: ['cancel'], send: (it) => it.cancel() }));
  act(group.command('set <host>').description('change limits while it runs')
    .option('--bandwidth <rate>', 'limit for all migrations together, e.g. 100MB, or none')
    .option('--concurrency <count>', 'concurrent migrations'),
  async (text: string, options: EvacuationSettings) => command(context, text, {
    done: evacuationSettingCommands(options, context.optionName).map(({ kind }) => kind),
    send: (it) => it.set(options),
  }));
}
