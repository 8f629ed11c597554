/** Maps any thrown value to a coded failure with message, detail and remedy. */
import { CodedError, failureReport, readFailure } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';

export const grpcStatus = {
  invalidArgument: 3, deadlineExceeded: 4, notFound: 5, alreadyExists: 6, permissionDenied: 7,
  failedPrecondition: 9, unimplemented: 12, unavailable: 14, unauthenticated: 16,
} as const;
const causeDepthMax = 10;

/** The gRPC error on the chain of causes: the first with a number as its `code`. */
export function grpcErrorOf(
  error: unknown,
): { readonly code: number; readonly details: unknown } | null {
  let current: unknown = error;
  for (let depth = 0; depth < causeDepthMax; depth += 1) {
    if (typeof current !== 'object' || current === null) return null;
    const { code, details, cause } = current as Record<string, unknown>;
    if (typeof code === 'number') return { code, details };
    current = cause;
  }
  return null;
}
const grpcStatusOf = (error: unknown): number | null => grpcErrorOf(error)?.code ?? null;

/** A refusal by Temporal that retrying cannot fix, even if it was wrapped as an outage. */
function temporalRefusalOf(error: unknown): FailureReport | null {
  if (error instanceof Error && error.name === 'NamespaceNotFoundError') {
    return failureReport('temporal/unprepared', error.message);
  }
  const { code, details } = grpcErrorOf(error) ?? {};
  // A child process's error has a numeric code too, but no details.
  if (typeof details !== 'string') return null;
  if (code === grpcStatus.permissionDenied || code === grpcStatus.unauthenticated) {
    return failureReport('temporal/refused', details);
  }
  return code === grpcStatus.invalidArgument && /search attribute|column name/i.test(details)
    ? failureReport('temporal/unprepared', details) : null;
}

/**
 * True when Temporal accepted a call but no worker served it: a timeout, or FAILED_PRECONDITION
 * because no worker has polled recently.
 */
export const isUnworked = (error: unknown): boolean =>
  grpcStatusOf(error) === grpcStatus.deadlineExceeded
  || grpcStatusOf(error) === grpcStatus.failedPrecondition
  || (error instanceof Error && error.name === 'WorkflowUpdateRPCTimeoutOrCancelledError');

/** Returns the failure report of an error; `internal` for unexpected ones. */
export function failureOfError(error: unknown): FailureReport {
  const coded = temporalRefusalOf(error) ?? readFailure(error);
  if (coded !== null) return coded;
  if (!(error instanceof Error)) return failureReport('internal', String(error));
  const status = grpcStatusOf(error);
  if (error.name === 'WorkflowNotFoundError') {
    return failureReport('migration/unknown', error.message);
  }
  if (status === grpcStatus.unavailable || isUnworked(error)) {
    return failureReport('temporal/unreachable', error.message);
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
  const { code, detail } = failureOfError(error);
  return error instanceof CodedError && error.code === code
    ? error : new CodedError(code, detail, error);
};

export function rethrowCoded(error: unknown): never {
  throw codedOf(error);
}

export const hasCode = (error: unknown, ...codes: string[]): error is CodedError =>
  error instanceof CodedError && codes.includes(error.code);
