/** Errors that carry a failure's code, and how they travel between processes. */
import { failures } from './failures/table.ts';

export { failures };

export type FailureCode = keyof typeof failures;

export const isFailureCode = (text: string): text is FailureCode => Object.hasOwn(failures, text);

/** Codes that a retry cannot fix; Temporal's retry policies use this list. */
export const nonRetryableCodes: readonly FailureCode[] = (
  Object.keys(failures) as FailureCode[]
).filter((code) => !failures[code].retryable);

/** An error with a failure code. `detail` names the object and the place, never a secret. */
export class CodedError extends Error {
  override readonly name = 'CodedError';
  readonly code: FailureCode;
  readonly detail: string;

  constructor(code: FailureCode, detail: string, cause?: unknown) {
    super(`${code}: ${failures[code].message}: ${detail}`, cause === undefined ? {} : { cause });
    this.code = code;
    this.detail = detail;
  }
}

/**
 * A failure that must not be retried, even if its code is retryable: the retry would join the same
 * finished attempt. A new request may succeed.
 */
export class FinalError extends CodedError {}

/** Fields of a failure as they travel in outcomes, queries and JSON output. */
export interface FailureReport {
  readonly code: FailureCode;
  readonly message: string;
  readonly detail: string;
  readonly remedy: string;
}

export const failureReport = (code: FailureCode, detail: string): FailureReport => ({
  code,
  message: failures[code].message,
  detail,
  remedy: failures[code].remedy,
});

/** Fields of the ApplicationFailure that carries a CodedError; its `type` is the code. */
export interface FailureFields {
  readonly type: FailureCode;
  readonly message: string;
  readonly details: [string];
  readonly nonRetryable: boolean;
}

/** The one mapping from a coded failure to Temporal's ApplicationFailure; see `readFailure`. */
export const failureFields = (code: FailureCode, detail: string): FailureFields => ({
  type: code,
  message: `${failures[code].message}: ${detail}`,
  details: [detail],
  nonRetryable: !failures[code].retryable,
});

/** Causes followed by `readFailure`; Temporal nests three or four. */
const causeDepthMax = 10;

/**
 * The inverse of `failureFields`. Returns the first coded failure in the chain of causes, or null.
 * Matches by structure, not by class, so that workflows and clients can both use it.
 */
export function readFailure(error: unknown): FailureReport | null {
  let current: unknown = error;
  for (let depth = 0; depth < causeDepthMax; depth += 1) {
    if (typeof current !== 'object' || current === null) return null;
    const { type, code, detail, details, cause } = current as Record<string, unknown>;
    if (typeof code === 'string' && isFailureCode(code) && typeof detail === 'string') {
      return failureReport(code, detail);
    }
    if (typeof type === 'string' && isFailureCode(type)) {
      const first: unknown = Array.isArray(details) ? details[0] : undefined;
      return failureReport(type, typeof first === 'string' ? first : '');
    }
    current = cause;
  }
  return null;
}
