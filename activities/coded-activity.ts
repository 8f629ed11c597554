/** Activity wrappers that convert errors to coded ApplicationFailures and send heartbeats. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { ApplicationFailure, Context } from '@temporalio/activity';
import { expectedVmIn } from '../contracts/api/expected-vm.ts';
import type { ExpectedVm } from '../contracts/api/expected-vm.ts';
import {
  asksToFail, failedResultFields, failureOfActivityResult,
} from '../contracts/failed-results.ts';
import { failureFields, FinalError } from '../contracts/failures.ts';
import { codedErrorOf } from '../contracts/foreign-errors.ts';
import { timing } from '../contracts/limits.ts';

const expectation = new AsyncLocalStorage<ExpectedVm | undefined>();

/** The VM for which the running step's request was authorised, if it names one. */
export const expectedVmOfStep = (): ExpectedVm | undefined => expectation.getStore();

/** Converts any error to an ApplicationFailure; unexpected ones become `internal`. */
export function toApplicationFailure(error: unknown): ApplicationFailure {
  if (error instanceof ApplicationFailure) return error;
  const coded = codedErrorOf(error);
  const fields = failureFields(coded.code, coded.detail);
  const nonRetryable = fields.nonRetryable || coded instanceof FinalError;
  return ApplicationFailure.create({
    ...fields, nonRetryable, ...(error instanceof Error ? { cause: error } : {}) });
}

/** Throws if the result reports a failure; see contracts/failed-results.ts. */
function failIfReported(result: unknown, input: unknown): void {
  const { activityType, workflowType } = Context.current().info;
  const failure = failureOfActivityResult.get(activityType)?.(result, input, workflowType) ?? null;
  if (failure === null) return;
  // A stack trace would show only this wrapper.
  const fields = failedResultFields(failure, result);
  throw Object.assign(ApplicationFailure.create(fields), { stack: '' });
}

/**
 * Wraps each step of a set so that it throws coded failures only. Cancellation passes as it is:
 * a cancelled attempt rejects with Temporal's own CancelledFailure.
 */
export function codedActivities<Steps extends object>(steps: Steps): Steps {
  const wrapped = Object.entries(steps as Record<string, (input: never) => Promise<unknown>>).map(
    ([name, step]) => [
      name,
      async (input: never, request?: unknown): Promise<unknown> => {
        let result: unknown;
        try {
          result = await expectation.run(expectedVmIn(request), step, input);
        } catch (error) {
          if (Context.current().cancellationSignal.aborted) await Context.current().cancelled;
          throw toApplicationFailure(error);
        }
        if (asksToFail(request)) failIfReported(result, input);
        return result;
      },
    ] as const,
  );
  return Object.fromEntries(wrapped) as Steps;
}

/** Wraps each step of a set in `withHeartbeat`, so that a killed worker is noticed in seconds. */
export const heartbeating = <Steps extends object>(steps: Steps): Steps => Object.fromEntries(
  Object.entries(steps as Record<string, (input: never) => Promise<unknown>>).map(
    ([name, step]) => [name, (input: never) => withHeartbeat(() => step(input))])) as Steps;

/**
 * Runs a step with a heartbeat every `timing.heartbeatEveryMs`, and whenever it calls `beat`;
 * `detail` is asked for each. A step that ignores the signal still ends for Temporal when its
 * attempt is cancelled.
 */
export async function whileBeating<Answer>(
  step: (signal: AbortSignal, beat: () => void) => Promise<Answer>, detail: () => unknown,
): Promise<Answer> {
  const context = Context.current();
  const beat = (): void => {
    let progress: unknown = null;
    try {
      progress = detail();
    } catch (error) {
      // From the timer, this would end the process.
      context.log.warn('the progress of a step cannot be read', { error: String(error) });
    }
    context.heartbeat(progress);
  };
  const timer = setInterval(beat, timing.heartbeatEveryMs);
  try {
    return await Promise.race([step(context.cancellationSignal, beat), context.cancelled]);
  } finally {
    clearInterval(timer);
  }
}

/** Like `whileBeating`, with the first heartbeat at once. */
export const withHeartbeat = <Answer>(
  step: (signal: AbortSignal) => Promise<Answer>, detail: () => unknown = () => null,
): Promise<Answer> => whileBeating((signal, beat) => {
  beat();
  return step(signal);
}, detail);
