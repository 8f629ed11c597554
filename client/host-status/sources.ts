/** Where status comes from: the ledger, and a workflow for the hosts that do not report to it. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { Ledger } from '../../contracts/ownership.ts';
import { runProbe, type WorkflowRun } from '../temporal/runs.ts';

/** A `Backend` fits. */
export interface StatusSources {
  ledger(): Promise<Pick<Ledger, 'readReports'>>;
  /** Null if it is known that no workflow can run. */
  temporal(): Promise<Client | null>;
}

/** Hosts get at most four seconds in these workflows. */
const answerMsMax = 6_000;

/**
 * The rows of a reading workflow; none if Temporal or the control worker does not answer, or if it
 * fails. `onFailure` gets the error in that case.
 */
export async function askByWorkflow<Row>(
  sources: Pick<StatusSources, 'temporal'>, run: WorkflowRun,
  onFailure: (error: unknown) => void = () => {},
): Promise<readonly Row[]> {
  const ask = async (): Promise<readonly Row[]> => {
    const client = await sources.temporal();
    if (client === null) return [];
    // A frozen Temporal does not enforce the workflow's own timeout.
    return client.withAbortSignal(AbortSignal.timeout(answerMsMax),
      () => runProbe<readonly Row[]>(client, { ...run, workflowExecutionTimeout: answerMsMax }));
  };
  const rows = ask().catch((error: unknown) => {
    onFailure(error);
    return [];
  });
  return Promise.race([rows, sleep(answerMsMax, [], { ref: false })]);
}
