/**
 * The entry and exit of every workflow that users start: it parses the input, runs the steps, and
 * closes the run with the Temporal status that matches the outcome.
 */
import {
  allHandlersFinished, ApplicationFailure, CancellationScope, CancelledFailure, condition, patched,
  proxySinks, workflowInfo,
} from '@temporalio/workflow';
import { failureFields } from '../contracts/failures.ts';
import { requestId } from '../contracts/identity.ts';
import type { RunOptions } from '../contracts/input/run-options.ts';
import { runResultOf } from '../contracts/run-end.ts';
import type { RunEnd, RunSinks } from '../contracts/run-end.ts';
import type { RunContext } from '../contracts/workflow-input.ts';
import { rethrowCoded } from './failure-of.ts';
import { patches } from './patches.ts';
import { isScheduled } from './search-attributes.ts';
import { controlSteps } from './step-options.ts';

const { runs } = proxySinks<RunSinks>();

export interface PublicWorkflow<Input, Outcome> {
  /** Applies the defaults; throws input/invalid. */
  readonly parse: (raw: unknown, context: RunContext) => Input;
  readonly run: (input: Input) => Promise<Outcome>;
  readonly endOf: (outcome: Outcome) => RunEnd;
}

export async function runPublic<Input extends RunOptions, Outcome>(
  raw: unknown, { parse, run, endOf }: PublicWorkflow<Input, Outcome>,
): Promise<Outcome> {
  const input = parseOrFail(raw, parse);
  const outcome = await run(input);
  await CancellationScope.nonCancellable(() => condition(allHandlersFinished));
  const end = endOf(outcome);
  // A relayed run is counted by its parent.
  if (!('isRelayed' in input && input.isRelayed === true)) runs.ended(runResultOf(end));
  if (end === 'completed' || input.throwOnFailure !== true || !patched(patches.closesByOutcome)) {
    return outcome;
  }
  if (end !== 'cancelled') {
    throw ApplicationFailure.create({
      ...failureFields(end.code, end.detail), details: [end.detail, outcome], nonRetryable: true });
  }
  // Temporal records a cancellation only if it was requested, and stores no result with it.
  const { workflowId, runId } = workflowInfo();
  await CancellationScope.nonCancellable(
    () => controlSteps.cancelRun({ workflowId, runId, outcome }));
  throw new CancelledFailure('cancelled');
}

function parseOrFail<Input>(raw: unknown, parse: PublicWorkflow<Input, never>['parse']): Input {
  const { originalExecutionRunId, cronSchedule } = workflowInfo();
  try {
    // This run id survives a reset, so a reset run continues its request.
    const runId = requestId(originalExecutionRunId);
    return parse(raw, { runId, isScheduled: isScheduled() || cronSchedule !== undefined });
  } catch (error) {
    if (!patched(patches.validatesInput)) return raw as Input;
    return rethrowCoded(error);
  }
}
