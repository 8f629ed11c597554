/** Long operations. Each is a workflow run, so the API keeps no state about them. */
import { WorkflowFailedError, WorkflowNotFoundError } from '@temporalio/client';
import type { WorkflowExecutionDescription, WorkflowExecutionInfo } from '@temporalio/client';
import type { Backend } from '../../client/backend.ts';
import { workflowUrlOf, type ClientContext } from '../../client/context.ts';
import { failureOfError } from '../../client/failure-of-error.ts';
import { findMigration } from '../../client/migrations.ts';
import { getDrill } from '../../client/operations/drills.ts';
import { getEvacuation } from '../../client/operations/evacuations.ts';
import { getRollout } from '../../client/operations/rollouts.ts';
import { codedError } from '../../client/temporal/errors.ts';
import { heartbeatDetail } from '../../client/temporal/heartbeat.ts';
import { outcomeHandle, type Origin } from '../../client/temporal/runs.ts';
import type { OperationView } from '../../contracts/api/resources.ts';
import { evacuateHostType } from '../../contracts/evacuation.ts';
import { CodedError } from '../../contracts/failures.ts';
import { migrateVmType } from '../../contracts/migration.ts';
import { runDrillType } from '../../contracts/recovery/drill.ts';
import { rollOutType } from '../../contracts/rollout/rollout.ts';

/** The memo of a workflow that the API has started. */
export interface RunMemo extends Origin {
  /** The request id of an evacuation, whose workflow id has none. */
  readonly request?: string;
  /** Its end is not audited, where it would pass for that of a real run. */
  readonly isDryRun?: true;
}

export const memoOf = ({ memo = {} }: Pick<WorkflowExecutionInfo, 'memo'>): RunMemo => memo;

/** Failure: api/unknown. */
export async function describeRun(
  backend: Backend, workflowId: string, runId?: string,
): Promise<WorkflowExecutionDescription> {
  const run = await (await backend.temporal()).workflow.getHandle(workflowId, runId).describe()
    .catch((error: unknown) => {
      if (!(error instanceof WorkflowNotFoundError)) throw codedError(error, workflowId);
      throw new CodedError('api/unknown', 'no such operation, or Temporal no longer keeps it');
    });
  return run.status.name === 'CONTINUED_AS_NEW' ? describeRun(backend, workflowId) : run;
}

export const idOfRun = (run: Pick<WorkflowExecutionInfo, 'workflowId' | 'runId'>): string =>
  `${Buffer.from(run.workflowId).toString('base64url')}.${run.runId}`;

/** The run behind an operation's id. Failure: api/unknown. */
export function findRun(backend: Backend, id: string): Promise<WorkflowExecutionDescription> {
  const [, workflow = '', runId] = /^([\w-]+)\.(\w{8}(?:-\w{4}){3}-\w{12})$/.exec(id) ?? [];
  const workflowId = Buffer.from(workflow, 'base64url').toString();
  if (/^[!-~]+$/.test(workflowId)) return describeRun(backend, workflowId, runId);
  throw new CodedError('api/unknown', 'no such operation');
}

async function progressOf(
  context: ClientContext, { type, workflowId, raw }: WorkflowExecutionDescription,
): Promise<Pick<OperationView, 'percent' | 'progress'>> {
  switch (type) {
    case migrateVmType: {
      const { percent, status } = await (await findMigration(context, workflowId)).progress();
      return { percent, progress: status };
    }
    case evacuateHostType: {
      const evacuation =
        await getEvacuation.run(context, { host: workflowId.replace(/^.*\//, '') });
      const { status, progress } = await evacuation.progress();
      return { percent: progress.percent, progress: status };
    }
    case rollOutType: return { progress: await getRollout.run(context, { name: workflowId }) };
    case runDrillType:
      return { progress: { steps: (await getDrill.run(context, { drill: workflowId })).steps } };
    default: {
      const detail = await heartbeatDetail<unknown>(
        await context.backend.temporal(), raw.pendingActivities?.[0]);
      return typeof detail === 'object' && detail !== null ? { progress: detail } : {};
    }
  }
}

export async function endOf(
  { backend }: Pick<ClientContext, 'backend'>,
  { workflowId, runId, status }: Omit<WorkflowExecutionInfo, 'raw'>,
): Promise<Pick<OperationView, 'result' | 'failure'>
  & { readonly state: Exclude<OperationView['state'], 'running'> }> {
  const temporal = await backend.temporal();
  const failed = (error: unknown): WorkflowFailedError => {
    if (error instanceof WorkflowFailedError) return error;
    throw error;
  };
  const result = await outcomeHandle<object>(temporal, workflowId, runId).result().catch(failed);
  const outcome = result instanceof WorkflowFailedError ? {} : { result };
  if (status.name === 'COMPLETED') return { state: 'succeeded', ...outcome };
  if (status.name === 'CANCELLED') return { state: 'cancelled', ...outcome };
  const error: unknown =
    await temporal.workflow.getHandle(workflowId, runId).result().catch(failed);
  return { state: 'failed', ...outcome, failure: failureOfError(codedError(error, workflowId)) };
}

/** A run as an operation. Progress is only a hint: reading it needs a control worker. */
export async function viewOfRun(
  caller: ClientContext, run: WorkflowExecutionDescription, { withProgress = true } = {},
): Promise<OperationView> {
  const { workflowId, runId, type: kind, startTime, closeTime, status } = run;
  return {
    id: idOfRun(run), kind, workflowId,
    workflowUrl: await workflowUrlOf(caller, workflowId, runId),
    startedAtMs: startTime.getTime(), endedAtMs: closeTime?.getTime() ?? null,
    ...(status.name !== 'RUNNING' ? await endOf(caller, run) : {
      state: 'running', ...(withProgress && await progressOf(caller, run).catch(() => ({}))),
    }),
  };
}

interface Starter extends ClientContext {
  readonly principal: { readonly name: string };
  readonly request: string | undefined;
  readonly resource: Pick<RunMemo, 'project' | 'expected'>
    & { readonly eventsOf?: string | undefined };
  readonly may: (project: undefined) => boolean;
}

/**
 * Whether a start found the run of another request and so did nothing. A key is the request id,
 * which all identities share, and a VM's name can pass to another VM.
 */
function isForeign(run: WorkflowExecutionDescription, own: RunMemo, key?: string): boolean {
  const { actor, project = own.project, expected = own.expected, request } = memoOf(run);
  const isKeyed = key !== undefined
    && (request !== undefined || run.workflowId.endsWith(`/${key}`));
  return project !== own.project || expected?.createdAtMs !== own.expected?.createdAtMs
    || (isKeyed && (actor !== own.actor || (request ?? key) !== key));
}

/** Starts a long operation in the caller's name, on the VM that was authorised. */
export async function startOperation<Call extends Starter>(
  call: Call, start: (call: Call) => Promise<{ readonly id: string }>,
): Promise<OperationView> {
  const { expected, eventsOf, project = eventsOf } = call.resource;
  const memo: RunMemo = {
    actor: call.principal.name, ...(project && { project }), ...(expected && { expected }),
    ...(!call.may(undefined) && { byMember: true }),
  };
  const warnings: string[] = [];
  const warn = (more: readonly string[]): void => void warnings.push(...more);
  const { id } = await start({ ...call, origin: memo, warn });
  const run = await describeRun(call.backend, id);
  if (!isForeign(run, memo, call.request)) {
    const view = await viewOfRun(call, run, { withProgress: false });
    return warnings.length === 0 ? view : { ...view, warnings };
  }
  throw new CodedError('api/key-reused',
    'another identity has used it, or it was used for an earlier VM of this name');
}
