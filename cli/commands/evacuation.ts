/**
 * `novacron host evacuate|drain` and `novacron evacuation …`: empty a host, watch and control it.
 */
import type { Command } from 'commander';
import type { Evacuation, StartedEvacuation } from '../../client/evacuations.ts';
import {
  cancelEvacuation, drainHost, evacuateHost, getEvacuation, pauseEvacuation, resumeEvacuation,
  setEvacuation, type SteeredEvacuation,
} from '../../client/operations/evacuations.ts';
import { readHostName } from '../../client/parse.ts';
import type { EvacuationView } from '../../client/temporal/evacuation.ts';
import type { EvacuationOutcome } from '../../contracts/evacuation.ts';
import type { FailureCode } from '../../contracts/failures.ts';
import { evacuationId } from '../../contracts/identity.ts';
import { formatMillis } from '../../contracts/units.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodeOfHost, exitCodes } from '../exit-codes.ts';
import type { CommandResult } from '../output.ts';
import { EvacuationDisplay, evacuationLine, rowText } from '../watch-evacuation.ts';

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
  const outcome = await context.untilInterrupted((signal) => evacuation.wait({
    signal, onProgress: (view) => display.show(view),
  })).finally(() => display.end());
  return outcome === null ? stillRunning(evacuation) : evacuationResult(outcome, evacuation.url);
}

async function started(
  context: Context, evacuation: StartedEvacuation, verb: string, watch?: boolean,
): Promise<CommandResult> {
  const { id: workflowId, url: workflowUrl, host, runId, request, joined } = evacuation;
  if (watch === true) {
    context.world.stderr.write(`${workflowId}${workflowUrl === null ? '' : `  ${workflowUrl}`}\n`);
    return watchToEnd(context, evacuation);
  }
  const checked = await context.untilInterrupted(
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
      `${host} is being ${verb}: ${workflowId}`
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

async function show(evacuation: Evacuation): Promise<CommandResult> {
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

function steered(
  { done, status: { refused = [] } }: SteeredEvacuation, { host }: { readonly host: string },
): CommandResult {
  const id = evacuationId(readHostName(host));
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

/** `host evacuate` and `host drain`. */
export function addEvacuateCommands(context: Context): void {
  for (const [verb, start] of Object.entries({ evacuated: evacuateHost, drained: drainHost })) {
    context.offer(start,
      (evacuation, _, { watch }: { watch?: boolean }) => started(context, evacuation, verb, watch))
      .option('--watch', 'follow it to its end and print the summary');
  }
}

export function addEvacuationCommands(program: Command, context: Context): void {
  const { offer } = context;
  program.command('evacuation').description('watch and control evacuations');
  offer(getEvacuation, show);
  offer({ ...getEvacuation, command: 'evacuation watch <host>', summary: 'Follow it to its end' },
    (evacuation) => watchToEnd(context, evacuation));
  for (const one of [pauseEvacuation, resumeEvacuation, cancelEvacuation, setEvacuation]) {
    offer(one, steered);
  }
}
