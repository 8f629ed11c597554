/** Following long operations. */
import { streamSSE } from 'hono/streaming';
import { operationView, type OperationView } from '../../../contracts/api/resources.ts';
import { afterResponse } from '../limits/caller-limits.ts';
import { httpOperation, type Call, type Operation } from '../operation.ts';
import { findRun, viewOfRun } from '../workflow-runs.ts';

const pollEveryMs = 500;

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
