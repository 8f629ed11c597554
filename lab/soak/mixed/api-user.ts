/** Uses a lab through its HTTP API, and counts what it does. */
import { randomUUID } from 'node:crypto';
import { on } from 'node:events';
import { WebSocket } from 'ws';
import type { OperationView } from '../../../contracts/api/resources.ts';
import type { LabApi } from '../../api.ts';
import { counted, noCounts, type OperationKind } from './tally.ts';

/** A drill, the longest operation, takes about a minute on a busy machine. */
export const operationMsMax = 300_000;

export class ApiUser {
  readonly counts = noCounts();
  readonly #api: LabApi;

  constructor(api: LabApi) {
    this.#api = api;
  }

  count<T>(kind: OperationKind, operation: () => Promise<T>): Promise<T> {
    return counted(this.counts, kind, operation);
  }

  /** `route` is such as `GET /v1/vms`. */
  async call<Result>(route: string, body?: object): Promise<Result> {
    return await (await this.#send(route, body)).json() as Result;
  }

  read<Result>(path: string): Promise<Result> {
    return this.count('read', () => this.call(`GET ${path}`));
  }

  /** Runs a long operation. It drops one event stream early, and follows another to the end. */
  run(kind: OperationKind, route: string, body?: object): Promise<void> {
    return this.count(kind, async () => {
      const accepted = await this.#send(route, body, { 'idempotency-key': randomUUID() });
      const events = `GET /v1/operations/${(await accepted.json() as OperationView).id}/events`;
      await this.count('droppedStream', async () => (await this.#send(events)).body?.cancel());
      const { state, failure } = await this.count('eventStream', async () => {
        const text = await (await this.#send(events)).text();
        return JSON.parse(text.split(/^data: /m).at(-1) ?? '') as OperationView;
      });
      if (state === 'succeeded') return;
      throw new Error(`${route} is ${state}: ${failure?.code}: ${failure?.detail}`);
    });
  }

  /** Opens a serial console until the guest's witness prints. `terminate` sends no close frame. */
  watchConsole(vm: string, end: 'close' | 'terminate'): Promise<void> {
    return this.count('console', async () => {
      const { ticket } = await this.call<{ ticket: string }>(`POST /v1/vms/${vm}/console`);
      const socket = new WebSocket(`${this.#api.url}/v1/console?ticket=${ticket}`);
      const options = { close: ['close'], signal: AbortSignal.timeout(operationMsMax) };
      let text = '';
      try {
        for await (const [chunk] of on(socket, 'message', options)) {
          text += String(chunk);
          if (/tick \d+/.test(text)) return;
        }
        throw new Error(`the console of ${vm} closed after: ${text.slice(-200)}`);
      } finally {
        socket.on('error', () => undefined)[end]();
      }
    });
  }

  /** Each request has its own connection, so that a leak per connection shows too. */
  async #send(route: string, body?: object, headers: object = {}): Promise<Response> {
    const [method = '', path = ''] = route.split(' ');
    const response = await fetch(`${this.#api.url}${path}`, {
      method, ...body && { body: JSON.stringify(body) },
      headers: { authorization: `Bearer ${this.#api.token}`, connection: 'close', ...headers },
      signal: AbortSignal.timeout(operationMsMax),
    }).catch((error: Error) => {
      throw new Error(`${route}: ${String(error.cause ?? error)}`);
    });
    if (response.ok) return response;
    throw new Error(`${route} answered ${response.status}: ${await response.text()}`);
  }
}
