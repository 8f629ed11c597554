/** Converts between the errors of steps and rows of the failure table. */
import {
  ActivityFailure, ApplicationFailure, ContinueAsNew, isCancellation, TimeoutFailure,
} from '@temporalio/workflow';
import { failureFields, failureReport, readFailure } from '../contracts/failures.ts';
import type { FailureCode, FailureReport } from '../contracts/failures.ts';

/** An error that fails the workflow or update in which it is thrown, with `code` as its type. */
export const codedFailure = (code: FailureCode, detail: string): ApplicationFailure =>
  ApplicationFailure.create(failureFields(code, detail));

export const timeoutDetail = (step: string, { timeoutType }: TimeoutFailure): string =>
  `${step}: the step did not ${timeoutType === 'SCHEDULE_TO_START' ? 'start' : 'answer'} in time`;

/** Rethrows any error as a `codedFailure`, so that callers and Temporal's UI see its code. */
export function rethrowCoded(error: unknown): never {
  const { code, detail } = failureOf(error);
  throw codedFailure(code, detail);
}

/** Carries a report unchanged, because a newer runner may use a code that this build lacks. */
export class ReportedFailure extends Error {
  readonly report: FailureReport;

  constructor(report: FailureReport) {
    super(report.message);
    this.report = report;
  }
}

/**
 * The coded failure in the chain of causes. Without one, a timeout is `host/unreachable`, a
 * cancellation `migration/cancelled`, and anything else `internal`.
 * Continue-as-new is thrown like an error but is none, so it is rethrown.
 */
export function failureOf(error: unknown): FailureReport {
  if (error instanceof ContinueAsNew) throw error;
  if (error instanceof ReportedFailure) return error.report;
  if (isCancellation(error)) return failureReport('migration/cancelled', 'cancelled');
  const coded = readFailure(error);
  if (coded !== null) return coded;
  if (error instanceof ActivityFailure && error.cause instanceof TimeoutFailure) {
    return failureReport('host/unreachable', timeoutDetail(error.activityType, error.cause));
  }
  return failureReport('internal', error instanceof Error ? error.message : String(error));
}
