/** Runs and prints the life-cycle requests of `novacron vm`. */
import { endOfStep } from '../../../client/lifecycle.ts';
import type { LifecycleRun, StepListeners, VmResult } from '../../../client/lifecycle.ts';
import { OutcomeError } from '../../../client/outcome-error.ts';
import { epochText } from '../../../contracts/epoch.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failoverPartsText } from '../../failover-parts.ts';
import { failureLines, type CommandResult } from '../../output.ts';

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
  { world }: Context, run: (options: StepListeners) => Promise<VmResult>,
): Promise<CommandResult> {
  const onWaiting = (step: string): void =>
    world.stderr.write(`${step}: waiting for the workers; Ctrl-C leaves it running\n`);
  let shown = '';
  const onProgress: StepListeners['onProgress'] = ({ disk, fetching, percent }) => {
    const line = `  ${fetching ? `fetching ${fetching}` : `disk ${disk}`}: ${percent} %\n`;
    if (shown === '') world.stderr.write('  to cancel, delete the VM\n');
    if (line !== shown) world.stderr.write(line);
    shown = line;
  };
  return lifecycleResult(await run({ onWaiting, onProgress }).catch((error: unknown) => {
    if (error instanceof OutcomeError) return error.outcome as VmResult;
    throw error;
  }));
}

export const followStep = (context: Context, run: LifecycleRun): Promise<CommandResult> =>
  lifecycle(context, (listeners) => endOfStep(run, listeners));
