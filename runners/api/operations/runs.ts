/** Listing, following and cancelling long operations. */
import { Readable } from 'node:stream';
import type { WorkflowExecutionInfo } from '@temporalio/client';
import { streamSSE } from 'hono/streaming';
import type { Backend } from '../../../client/backend.ts';
import type { ResultOf } from '../../../client/definition.ts';
import { cancelCreation, listOperations } from '../../../client/operations/tasks.ts';
import { heartbeatOf } from '../../../client/temporal/heartbeat.ts';
import { operationView, type OperationView } from '../../../contracts/api/resources.ts';
import { repairNamesType } from '../../../contracts/dns/activities.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { editVmType } from '../../../contracts/guest/edit.ts';
import { readOnlyWorkflows } from '../../../contracts/run-end.ts';
import { createVmType, type CreateProgress } from '../../../contracts/vm-lifecycle.ts';
import { serve, type Handler } from '../defined.ts';
import { afterResponse } from '../limits/caller-limits.ts';
import { httpOperation, type Call, type Operation } from '../operation.ts';
import { subjectOfRun } from '../resource.ts';
import { findRun, idOfRun, memoOf, viewOfRun } from '../workflow-runs.ts';

const pollEveryMs = 500;
const listedCountMax = 200;
/** One page. Temporal cannot filter by project, which is in a run's memo or only in the ledger. */
const searchedCountMax = 1_000;
/** The repair of DNS names always runs. */
const unlistedTypes = [...readOnlyWorkflows, repairNamesType];

const read = async (call: Call, id: string): Promise<OperationView> =>
  operationView.parse(await viewOfRun(call, await findRun(call.backend, id)));

async function watch(call: Call, id: string): Promise<Response> {
  call.services.limits.admitStream(call.http);
  // After an error, such as a revoked token, the stream ends and a new request gets the cause.
  return streamSSE(call.http, async (stream) => {
    // The response to HEAD ends without reading or cancelling the stream.
    afterResponse(call.http, () => stream.abort());
    try {
      while (!stream.aborted) {
        const view = await read(call, id);
        await stream.writeSSE({ data: JSON.stringify(view) });
        if (view.state !== 'running') break;
        await stream.sleep(pollEveryMs);
        await call.services.identities.ofRequest(call.http);
      }
    } catch (error) {
      call.services.log.debug({ err: error }, 'an event stream ended');
    }
  });
}

async function readRunning(backend: Backend) {
  const query = ["ExecutionStatus = 'Running'",
    ...unlistedTypes.map((type) => `WorkflowType != '${type}'`)].join(' AND ');
  const { workflow } = await backend.temporal();
  const runs: WorkflowExecutionInfo[] = [];
  for await (const run of workflow.list({ query, pageSize: searchedCountMax })) {
    if (runs.push(run) === searchedCountMax) break;
  }
  const rowOf = async (run: WorkflowExecutionInfo) => ({
    id: idOfRun(run), kind: run.type, workflowId: run.workflowId, actor: memoOf(run).actor,
    startedAtMs: run.startTime.getTime(), ...await subjectOfRun(backend, run),
  });
  return await Readable.from(runs).map(rowOf, { concurrency: 16 })
    .toArray() as ResultOf<typeof listOperations>['running'];
}

export const runHandlers: readonly Handler[] = [
  serve(listOperations, async ({ backend, services, may }) => {
    const all = await services.shared('running', () => readRunning(backend));
    const own = all.filter(({ project }) => may(project));
    return {
      running: own.slice(0, listedCountMax),
      isComplete: own.length <= listedCountMax && all.length < searchedCountMax,
    };
  }),
  serve(cancelCreation, async ({ backend }, { operation }) => {
    const { type, status, workflowId, runId } = await findRun(backend, operation);
    const client = await backend.temporal();
    const changed = status.name === 'RUNNING';
    const progress = changed && type === editVmType
      ? await heartbeatOf<CreateProgress>('applyEdit')(client, workflowId) : null;
    if (type !== createVmType && !progress?.encrypting) {
      throw new CodedError('input/invalid', `${workflowId} is not creating or encrypting a VM`);
    }
    if (changed) await client.workflow.getHandle(workflowId, runId).cancel();
    return { changed };
  }),
];

export const runOperations: readonly Operation[] = [
  httpOperation({
    id: 'getOperation', route: 'GET /v1/operations/{operation}', access: 'read', inProjects: true,
    resource: 'operation',
    summary: 'Show the progress or the result of a long operation', output: operationView,
    run: (call, { operation: id }) => read(call, id),
  }),
  httpOperation({
    id: 'watchOperation', route: 'GET /v1/operations/{operation}/events', access: 'read',
    resource: 'operation',
    summary: 'Stream an Operation as server-sent events, twice a second until it ends',
    inProjects: true, output: 'text/event-stream',
    run: (call, { operation: id }) => watch(call, id),
  }),
];
