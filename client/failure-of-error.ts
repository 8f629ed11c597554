/** Maps any thrown value to a coded failure with message, detail and remedy. */
import { CodedError, failureReport, readFailure } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';

/** gRPC status codes. */
const grpcDeadlineExceeded = 4;
const grpcPermissionDenied = 7;
const grpcFailedPrecondition = 9;
const grpcUnavailable = 14;
const grpcUnauthenticated = 16;
const causeDepthMax = 10;

/** First number under `code` on the chain of causes: gRPC's status. */
function grpcStatusOf(error: unknown): number | null {
  let current: unknown = error;
  for (let depth = 0; depth < causeDepthMax; depth += 1) {
    if (typeof current !== 'object' || current === null) return null;
    const { code, cause } = current as { code?: unknown; cause?: unknown };
    if (typeof code === 'number') return code;
    current = cause;
  }
  return null;
}

/**
 * True when Temporal accepted a call but no worker served it: a timeout, or FAILED_PRECONDITION
 * because no worker has polled recently.
 */
export const isUnworked = (error: unknown): boolean =>
  grpcStatusOf(error) === grpcDeadlineExceeded || grpcStatusOf(error) === grpcFailedPrecondition
  || (error instanceof Error && error.name === 'WorkflowUpdateRPCTimeoutOrCancelledError');

/** Returns the failure report of an error; `internal` for unexpected ones. */
export function failureOfError(error: unknown): FailureReport {
  const coded = readFailure(error);
  if (coded !== null) return coded;
  if (!(error instanceof Error)) return failureReport('internal', String(error));
  const status = grpcStatusOf(error);
  if (error.name === 'WorkflowNotFoundError') {
    return failureReport('migration/unknown', error.message);
  }
  if (status === grpcUnavailable || isUnworked(error)) {
    return failureReport('temporal/unreachable', error.message);
  }
  if (status === grpcPermissionDenied || status === grpcUnauthenticated) {
    return failureReport('ownership/role', error.message);
  }
  if (/Failed to connect to Temporal/.test(error.message)) {
    return failureReport('temporal/unreachable', error.message);
  }
  if (error instanceof TypeError || error instanceof RangeError) {
    // The validating constructors in contracts (names, sizes) throw these for invalid input.
    if (/is not valid|is not a size|must be a/.test(error.message)) {
      return failureReport('input/invalid', error.message);
    }
  }
  return failureReport('internal', error.message);
}

/**
 * Wraps a request that only newer ledgers support; older ones disconnect on it. Use it only right
 * after another request has succeeded.
 */
export const ofNewerLedger = <T>(answer: Promise<T>): Promise<T> => answer.catch((error) => {
  if (codedOf(error).code !== 'ownership/unreachable') throw error;
  throw new CodedError('ownership/outdated', 'the ledger closed the connection on this request; '
    + 'if it is not older than this client, it has just stopped: try again', error);
});

/** Like `failureOfError`, but returns an error to throw. */
export const codedOf = (error: unknown): CodedError => {
  if (error instanceof CodedError) return error;
  const { code, detail } = failureOfError(error);
  return new CodedError(code, detail, error);
};
