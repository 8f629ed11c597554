/**
 * Recognises the errors of Temporal's SDK by name. Importing their classes would load the SDK,
 * which takes half a second, in commands that never connect.
 */
import { CodedError, readFailure } from '../../contracts/failures.ts';

export const temporalErrorNames = [
  'ServiceError', 'WorkflowExecutionAlreadyStartedError', 'WorkflowFailedError',
  'WorkflowNotFoundError', 'CancelledFailure', 'TerminatedFailure', 'ScheduleAlreadyRunning',
  'ScheduleNotFoundError',
] as const;

export const isTemporalError = <Name extends (typeof temporalErrorNames)[number]>(
  error: unknown, name: Name,
): error is Error & { readonly name: Name } => error instanceof Error && error.name === name;

/** For `catch`: null if there is no such workflow. */
export function nullIfUnknown(error: unknown): null {
  if (isTemporalError(error, 'WorkflowNotFoundError')) return null;
  throw error;
}

/** The coded failure for an error of Temporal's client, else the error itself. */
export function codedError(error: unknown, workflowId: string): unknown {
  if (isTemporalError(error, 'ServiceError')) {
    return new CodedError('temporal/unreachable', `${workflowId}: ${error.message}`, error);
  }
  if (isTemporalError(error, 'WorkflowNotFoundError')) {
    return new CodedError('migration/unknown', workflowId);
  }
  if (isTemporalError(error, 'WorkflowFailedError')
    && isTemporalError(error.cause, 'TerminatedFailure')) {
    return new CodedError('migration/cancelled', `${workflowId} was terminated`, error);
  }
  const failure = readFailure(error);
  return failure === null ? error : new CodedError(failure.code, failure.detail, error);
}
