/** Runs and prints the life-cycle requests of `novacron vm`. */
import { endOfStep } from '../../../client/lifecycle.ts';
import type { LifecycleRun, StepListeners, VmResult } from '../../../client/lifecycle.ts';
import { OutcomeError } from '../../../client/outcome-error.ts';
import { epochText } from '../../../contracts/epoch.ts';
import type { SpecChange } from '../../../contracts/guest/spec-versions.ts';
import type { DiskSpec } from '../../../contracts/runner.ts';
import { formatBytes } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failoverPartsText } from '../../failover-parts.ts';
import { failureLines, withNotices, type CommandResult } from '../../output.ts';
import { scheduleNotices } from './name-notices.ts';

/** A mistyped name adds a device, so an edit says when it has. */
function deviceLines({ field, from, to }: SpecChange): string[] {
  const [, list, name] = /^(disks|nics)\.([^.]+)$/.exec(field) ?? [];
  if (list === undefined) return [];
  const device = list === 'nics' ? `network card ${name}`
    : `disk ${name} of ${formatBytes(((to ?? from) as DiskSpec).sizeBytes)}`;
  return [`  ${to === null ? 'removed the' : 'added a new'} ${device}`];
}

function lifecycleResult(outcome: VmResult): CommandResult {
  const { step } = outcome;
  const fields = { ...outcome };
  switch (outcome.kind) {
    case 'completed':
      return { exitCode: exitCodes.ok, fields, lines: [
        outcome.runState === 'pending' ? `${step} of ${outcome.vm} is pending until `
          + `${outcome.host} has applied it; see \`novacron edge show ${outcome.host}\``
          : step === 'delete' ? `${outcome.vm} is deleted`
          : `${outcome.vm} is ${outcome.runState} on ${outcome.host ?? '?'}, `
            + `epoch ${epochText(outcome.epoch)}`,
        ...(outcome.changes ?? []).flatMap(deviceLines),
        ...(outcome.warnings ?? []).map(({ code, detail }) => `  warning: ${code}: ${detail}`),
        ...(outcome.parts === undefined ? [] : [`  ${failoverPartsText(outcome.parts)}`])] };
    case 'cancelled':
      return { exitCode: exitCodes.cancelled, fields,
        lines: [`${step} of ${outcome.vm} was cancelled`, ...outcome.compensationFailures.map(
          ({ code, detail }) => `  left behind: ${code}: ${detail}`)] };
    case 'failed':
      return { exitCode: exitCodeOfFailure(outcome.failure.code), fields,
        lines: [...failureLines(outcome.failure),
          ...outcome.compensationFailures.map(
            ({ code, detail }) => `  left behind: ${code}: ${detail}`)] };
  }
}

/** Runs a life-cycle request of the client and prints its outcome, whatever it is. */
export async function lifecycle(
  context: Context, run: (options: StepListeners) => Promise<VmResult>,
): Promise<CommandResult> {
  const { world } = context;
  const onWaiting = (step: string): void =>
    world.stderr.write(`${step}: waiting for the workers; Ctrl-C leaves it running\n`);
  let shown = '';
  const onProgress: StepListeners['onProgress'] = ({ disk, fetching, encrypting, percent }) => {
    const what = fetching ? `fetching ${fetching}`
      : `${encrypting ? 'encrypting' : 'disk'} ${disk}`;
    const line = `  ${what}: ${percent} %\n`;
    const how = encrypting ? 'use `novacron task list` and `task cancel`' : 'delete the VM';
    if (shown === '') world.stderr.write(`  to cancel, ${how}\n`);
    if (line !== shown) world.stderr.write(line);
    shown = line;
  };
  const outcome = await run({ onWaiting, onProgress }).catch((error: unknown) => {
    if (error instanceof OutcomeError) return error.outcome as VmResult;
    throw error;
  });
  const changesName = outcome.kind === 'completed' && ['create', 'delete'].includes(outcome.step);
  return withNotices(lifecycleResult(outcome),
    changesName ? await scheduleNotices(context, outcome.vm) : []);
}

export const followStep = (context: Context, run: LifecycleRun): Promise<CommandResult> =>
  lifecycle(context, (listeners) => endOfStep(run, listeners));
