/** Drills: starting, following and listing them. Temporal keeps their reports. */
import { X509Certificate } from 'node:crypto';
import type { Client, WorkflowExecutionDescription } from '@temporalio/client';
import { CodedError } from '../../contracts/failures.ts';
import {
  drillTimelineQuery, drillWorkflowId, runDrillType,
} from '../../contracts/replication/drill.ts';
import type { DrillStep, SignedDrillReport } from '../../contracts/replication/drill.ts';
import { verifyReportFile } from '../../lib/drill/report-files.ts';
import { readInputText } from '../../lib/input-file.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { abortably, pollProgress } from '../follow.ts';
import type { WaitOptions } from '../follow.ts';
import { readRequestId } from '../parse.ts';
import { readRecoveryPlan } from './plan-file.ts';
import type { PlanSource } from './plan-file.ts';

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

/** Methods that take an id throw `drill/unknown`. */
export interface Drills {
  /** Starts a drill of a plan or a plan file, and returns its id. */
  start(plan: PlanSource, options?: { readonly request?: string | undefined }): Promise<string>;
  get(id: string): Promise<Drill>;
  /** Waits for the end. A failed drill is a result, not an error. */
  wait(id: string, options?: WaitOptions<Drill>): Promise<Drill>;
  /** Newest first. Lags by seconds. */
  list(options?: { readonly countMax?: number }): Promise<readonly Drill[]>;
  /** The drill then cleans up and leaves a report. */
  cancel(id: string): Promise<void>;
  /** Checks a report file against an authority, by default the cluster's. Works offline. */
  verify(path: string, options?: { readonly ca?: string | undefined }):
    ReturnType<typeof verifyReportFile>;
}

const runs = () => import('../temporal/runs.ts');
const queryMsMax = 3_000;

async function describe(client: Client, id: string): Promise<WorkflowExecutionDescription> {
  const { codedError } = await runs();
  const found = await client.workflow.getHandle(id).describe().catch((error: unknown) => {
    const coded = codedError(error, id);
    if (failureOfError(coded).code !== 'migration/unknown') throw coded;
    return null;
  });
  if (found?.type !== runDrillType) throw new CodedError('drill/unknown', id);
  return found;
}

async function get(client: Client, id: string): Promise<Drill> {
  const { status, startTime, raw } = await describe(client, id);
  const drill = { id, startedAtMs: startTime.getTime(), steps: [], signed: null };
  if (status.name === 'RUNNING') {
    // Progress is only a hint, and a query needs a control worker.
    const steps = await Promise.all((raw.pendingChildren ?? []).map(({ workflowId }) =>
      client.withDeadline(Date.now() + queryMsMax, () => client.workflow
        .getHandle(workflowId ?? '').query<DrillStep[]>(drillTimelineQuery)).catch(() => [])));
    return { ...drill, state: 'running', steps: steps.flat() };
  }
  const signed = await (await runs()).outcomeOf<SignedDrillReport>(client, id)
    .catch((error: unknown) => {
      if (failureOfError(error).code === 'temporal/unreachable') throw error;
      return null;
    });
  return { ...drill, state: signed?.report.outcome ?? 'terminated', signed };
}

async function list(client: Client, countMax: number): Promise<Drill[]> {
  const drills: Drill[] = [];
  for await (const run of client.workflow.list({ query: `WorkflowType = '${runDrillType}'` })) {
    if (drills.push(await get(client, run.workflowId)) >= countMax) break;
  }
  return drills.toSorted((a, b) => b.startedAtMs - a.startedAtMs);
}

function readAuthority(path: string): X509Certificate {
  const pem = readInputText(path);
  try {
    return new X509Certificate(pem);
  } catch (error) {
    throw new CodedError('input/invalid', `${path}: not a certificate in PEM format`, error);
  }
}

export function drillsOf(context: ClientContext): Drills {
  const { backend, world } = context;
  return {
    start: async (source, options = {}) => {
      const plan = readRecoveryPlan(source);
      const request = readRequestId({ text: options.request, world });
      const workflowId = drillWorkflowId(plan.name, request);
      await (await runs()).startOnce(await backend.temporal(), {
        type: runDrillType, workflowId, input: { plan, request },
        staticSummary: `drill ${plan.name}`,
      });
      return workflowId;
    },
    get: async (id) => get(await backend.temporal(), id),
    wait: (id, { onProgress, signal: given } = {}) => abortably(context, given, (signal) =>
      pollProgress(context, {
        read: async () => get(await backend.temporal(), id), everyMs: 1_000, onProgress, signal,
        outcomeOf: (drill) => (drill.state === 'running' ? null : drill),
      })),
    list: async ({ countMax = 20 } = {}) => list(await backend.temporal(), countMax),
    cancel: async (id) => {
      const client = await backend.temporal();
      const { status } = await describe(client, id);
      if (status.name === 'RUNNING') await client.workflow.getHandle(id).cancel();
    },
    verify: async (path, { ca } = {}) =>
      verifyReportFile(path, readAuthority(ca ?? (await backend.config()).tls.caPath)),
  };
}
