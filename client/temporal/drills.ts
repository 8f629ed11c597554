/** Drills in Temporal, which keeps their reports. */
import type { Client, WorkflowExecutionDescription } from '@temporalio/client';
import { CodedError } from '../../contracts/failures.ts';
import { drillTimelineQuery, runDrillType } from '../../contracts/recovery/drill.ts';
import type { DrillStep, SignedDrillReport } from '../../contracts/recovery/drill.ts';
import { failureOfError } from '../failure-of-error.ts';
import { codedError, nullIfUnknown } from './errors.ts';
import { outcomeOf } from './runs.ts';

export interface Drill {
  /** The workflow id. */
  readonly id: string;
  readonly startedAtMs: number;
  /** `terminated`: it ended without a report. */
  readonly state: 'running' | 'passed' | 'failed' | 'cancelled' | 'terminated';
  /** While it runs, the steps that have ended. */
  readonly steps: readonly DrillStep[];
  readonly signed: SignedDrillReport | null;
}

const queryMsMax = 3_000;

async function describe(client: Client, id: string): Promise<WorkflowExecutionDescription> {
  const found = await client.workflow.getHandle(id).describe().catch(nullIfUnknown)
    .catch((error: unknown) => { throw codedError(error, id); });
  if (found?.type !== runDrillType) throw new CodedError('drill/unknown', id);
  return found;
}

/** Failure: drill/unknown. */
export async function readDrill(client: Client, id: string): Promise<Drill> {
  const { status, startTime, raw } = await describe(client, id);
  const drill = { id, startedAtMs: startTime.getTime(), steps: [], signed: null };
  if (status.name === 'RUNNING') {
    // Progress is only a hint, and a query needs a control worker.
    const steps = await Promise.all((raw.pendingChildren ?? []).map(({ workflowId }) =>
      client.withDeadline(Date.now() + queryMsMax, () => client.workflow
        .getHandle(workflowId ?? '').query<DrillStep[]>(drillTimelineQuery)).catch(() => [])));
    return { ...drill, state: 'running', steps: steps.flat() };
  }
  const signed = await outcomeOf<SignedDrillReport>(client, id)
    .catch((error: unknown) => {
      if (failureOfError(error).code === 'temporal/unreachable') throw error;
      return null;
    });
  return { ...drill, state: signed?.report.outcome ?? 'terminated', signed };
}

export async function readDrills(client: Client, countMax: number): Promise<Drill[]> {
  const drills: Drill[] = [];
  for await (const run of client.workflow.list({ query: `WorkflowType = '${runDrillType}'` })) {
    if (drills.push(await readDrill(client, run.workflowId)) >= countMax) break;
  }
  return drills.toSorted((a, b) => b.startedAtMs - a.startedAtMs);
}

export async function requestCancellation(client: Client, id: string): Promise<void> {
  const { status } = await describe(client, id);
  if (status.name === 'RUNNING') await client.workflow.getHandle(id).cancel();
}
