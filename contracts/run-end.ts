/**
 * How an outcome closes its Temporal run, and where the outcome is stored if the run does not
 * return it: a Failed run has it in the failure's details, a Canceled run in the input of its last
 * activity, `cancelRun`. An encrypted memo would break listing for clients without the key.
 */
import type { EvacuationOutcome } from './evacuation.ts';
import { failureReport, failures } from './failures.ts';
import type { FailureReport } from './failures.ts';
import type { FailoverOutcome } from './host-failover.ts';
import type { MigrationOutcome } from './migration.ts';
import type { LifecycleOutcome } from './vm-lifecycle.ts';

/** The outcome in a Failed run's ApplicationFailure; null if it has none. */
export const outcomeInFailure = (failure: unknown): unknown =>
  (failure as { readonly details?: readonly unknown[] | null } | undefined)?.details?.[1] ?? null;

/** The workflows that change nothing; their runs are neither audited nor traced. */
export const readOnlyWorkflows: readonly string[] = [
  'hearHosts', 'listFunctions', 'placeVm', 'planMove', 'readHostHistory', 'readVmLogs',
  'replicationStatus', 'repositoryStatus',
  // It only starts `finishMigration`, which is audited.
  'sweepMigrations',
  // It runs all the time, and the runs that it starts are audited.
  'reconcilePool',
];

export const onlyReads = (workflowType: string): boolean =>
  readOnlyWorkflows.includes(workflowType);

export type RunEnd = 'completed' | 'cancelled' | FailureReport;

export const runResults = ['completed', 'cancelled', 'refused', 'failed'] as const;
export type RunResult = typeof runResults[number];

/** For metrics, where a mistaken request must not count as a failure of the cluster. */
export function runResultOf(end: RunEnd): RunResult {
  if (typeof end === 'string') return end;
  // The requester also acts on a migration that began and then missed its budget or deadline.
  const isRefused = end.code.startsWith('migration/')
    ? end.code === 'migration/open' || end.code === 'migration/same-host'
    : end.code.startsWith('preflight/') || failures[end.code].actor === 'requester';
  return isRefused ? 'refused' : 'failed';
}

/** Temporal's sinks: calls from a workflow to its worker that leave nothing in the history. */
export type RunSinks = { readonly runs: { ended(result: RunResult): void } };

/** The end of a run that reports at most one failure. */
export const endByFailure = (failure: FailureReport | null): RunEnd =>
  (failure?.code === 'migration/cancelled' ? 'cancelled' : failure ?? 'completed');

export const lifecycleRunEnd = (outcome: LifecycleOutcome): RunEnd =>
  (outcome.kind === 'failed' ? outcome.failure : outcome.kind);

export function migrationRunEnd(outcome: MigrationOutcome): RunEnd {
  if (outcome.kind === 'failed') return outcome.failure;
  return outcome.kind === 'damaged'
    ? failureReport('migration/damaged', outcome.exactness.detail) : outcome.kind;
}

/** A run over several VMs fails with the code of the first VM that failed. */
export function endByRows({ failure, rows }: {
  readonly failure: FailureReport | null;
  readonly rows: readonly { readonly vm: string; readonly failure: FailureReport | null }[];
}): RunEnd {
  const failed = rows.filter((row) => row.failure !== null);
  const [first] = failed;
  if (failure !== null || first?.failure == null) return endByFailure(failure);
  const others = failed.length > 1 ? ` (and ${failed.length - 1} more VMs)` : '';
  return { ...first.failure, detail: `${first.vm}: ${first.failure.detail}${others}` };
}

export const evacuationRunEnd = ({ kind, failure, skipped }: EvacuationOutcome): RunEnd =>
  (kind === 'cancelled' ? kind : endByRows({ failure, rows: skipped }));

export const failoverRunEnd = (outcome: FailoverOutcome): RunEnd =>
  (outcome.kind === 'completed' ? outcome.kind : endByRows(outcome));

/** Steps on the control worker's queue that act on other runs through a Temporal client. */
export interface RunActivities {
  /** The outcome of that workflow; null if it ended without one. Retried while it runs. */
  awaitOutcome(input: { readonly workflowId: string }): Promise<unknown>;
  /** Requests the cancellation of a run, which a workflow cannot do for itself. */
  cancelRun(input: {
    readonly workflowId: string; readonly runId: string; readonly outcome: unknown;
  }): Promise<void>;
  /** Executes an update on that workflow and returns its result. */
  forwardUpdate(input: {
    readonly workflowId: string; readonly name: string; readonly args: readonly unknown[];
  }): Promise<unknown>;
}
