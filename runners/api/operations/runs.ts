/** Listing, following and cancelling long operations. */
import { Readable } from 'node:stream';
import type { WorkflowExecutionInfo } from '@temporalio/client';
import { streamSSE } from 'hono/streaming';
import { z } from 'zod';
import { change, operationView, runningOperation } from '../../../contracts/api/resources.ts';
import type { OperationView } from '../../../contracts/api/resources.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { onlyReads } from '../../../contracts/run-end.ts';
import { createVmType } from '../../../contracts/vm-lifecycle.ts';
import { afterResponse } from '../limits/caller-limits.ts';
import { httpOperation, type Call, type Operation } from '../operation.ts';
import { subjectOfRun } from '../resource.ts';
import { findRun, idOfRun, memoOf, viewOfRun } from '../workflow-runs.ts';

const pollEveryMs = 500;
const listedCountMax = 200;
/** A project's runs may come after many of other projects. */
const searchedCountMax = 10_000;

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

async function listRunning({ backend, may }: Call) {
  const runs = (await backend.temporal()).workflow.list({ query: "ExecutionStatus = 'Running'" });
  const shown = async (run: WorkflowExecutionInfo) => {
    if (onlyReads(run.type)) return [];
    const subject = await subjectOfRun(backend, run);
    return !may(subject.project) ? [] : [{
      id: idOfRun(run), kind: run.type, workflowId: run.workflowId, actor: memoOf(run).actor,
      startedAtMs: run.startTime.getTime(), ...subject,
    }];
  };
  const running = await Readable.from(runs).take(searchedCountMax)
    .flatMap(shown, { concurrency: 16 }).take(listedCountMax).toArray();
  return { running };
}

/** Migrations, drills and the like have their own operations, with their own rights. */
async function cancelCreation({ backend }: Call, id: string) {
  const { type, status, workflowId, runId } = await findRun(backend, id);
  if (type !== createVmType) throw new CodedError('input/invalid', `${workflowId} creates no VM`);
  const changed = status.name === 'RUNNING';
  if (changed) await (await backend.temporal()).workflow.getHandle(workflowId, runId).cancel();
  return { changed };
}

export const runOperations: readonly Operation[] = [
  httpOperation({
    id: 'listOperations', route: 'GET /v1/operations', access: 'read', inProjects: true,
    resource: 'projects', summary: `List the newest ${listedCountMax} running operations`,
    output: z.object({ running: z.array(runningOperation) }), run: listRunning,
  }),
  httpOperation({
    id: 'cancelCreation', route: 'POST /v1/operations/{operation}/cancel', access: 'operate',
    resource: 'operation', inProjects: true,
    summary: 'Cancel the creation of a VM, and remove what it has made', output: change,
    run: (call, { operation: id }) => cancelCreation(call, id),
  }),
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
