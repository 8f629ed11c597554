/** Client for NovaCron's HTTP API. Paths and types are generated from its OpenAPI document. */
import createClient from 'openapi-fetch';
import type { Client } from 'openapi-fetch';
import type { components, paths } from './generated/api.ts';

export type NovaCron = Client<paths>;
export type Schemas = components['schemas'];
export type Operation = Schemas['Operation'];

const requestMsMax = 60_000;
const pollEveryMs = 500;
const outageMsMax = 60_000;
/** No answer, the rate limit, or a part that is down. */
const transientStatuses = [0, 429, 502, 503, 504];

/** A refused request, or an operation that failed or was cancelled. */
export class NovaCronError extends Error {
  override readonly name = 'NovaCronError';
  /** One of NovaCron's failure codes, or `cancelled`. */
  readonly code: string;
  /** The HTTP status of a refusal; 0 if there was no answer. */
  readonly status: number | undefined;
  readonly operation: Operation | undefined;

  constructor({ code, detail, remedy, status, operation }: {
    code: string; detail: string; remedy?: string; status?: number; operation?: Operation;
  }) {
    super(`${code}: ${detail}${remedy ? `. ${remedy}` : ''}`);
    this.code = code;
    this.status = status;
    this.operation = operation;
  }
}

/** Sends one request. Node's `fetch` cannot be given a certificate authority; another can. */
export type Transport = (request: Request, init: RequestInit) => Promise<Response>;

async function send(request: Request, fetch: Transport): Promise<Response> {
  const unreachable = (status: number, cause: string): NovaCronError =>
    new NovaCronError({ code: 'api/unreachable', detail: `${request.url}: ${cause}`, status });
  // The limit ends with the headers, because an event stream stays open.
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(new Error('no answer')), requestMsMax);
  const signal = AbortSignal.any([request.signal, timeout.signal]);
  const response = await fetch(request, { signal, redirect: 'manual' }).catch((error: Error) => {
    request.signal.throwIfAborted();
    throw unreachable(0, (error.cause instanceof Error ? error.cause : error).message);
  }).finally(() => clearTimeout(timer));
  if (response.ok) return response;
  throw response.headers.get('content-type') === 'application/problem+json'
    ? new NovaCronError(await response.json() as Schemas['Problem'])
    : unreachable(response.status, `status ${response.status}`);
}

/** Returns a client whose calls throw a NovaCronError unless they succeed. */
export const connect = (
  url: string, token: string, options: { fetch?: Transport } = {},
): NovaCron => createClient<paths>({
  baseUrl: url, headers: { authorization: `Bearer ${token}` },
  fetch: (request) => send(request, options.fetch ?? fetch),
});

/**
 * Waits until an operation has succeeded, and throws a NovaCronError if it ends otherwise. It
 * outlasts a minute without the server. `signal` ends the wait, not the operation.
 */
export async function wait(
  api: NovaCron, started: Operation,
  { onProgress, signal }: { onProgress?: (now: Operation) => void; signal?: AbortSignal } = {},
): Promise<Operation> {
  const request = { params: { path: { operation: started.id } }, signal: signal ?? null };
  let [operation, answeredAtMs] = [started, performance.now()];
  while (operation.state === 'running') {
    onProgress?.(operation);
    await new Promise((resolve) => { setTimeout(resolve, pollEveryMs); });
    try {
      operation = (await api.GET('/v1/operations/{operation}', request)).data!;
      answeredAtMs = performance.now();
    } catch (error) {
      const isTransient = error instanceof NovaCronError
        && transientStatuses.some((status) => status === error.status);
      if (!isTransient || performance.now() - answeredAtMs > outageMsMax) throw error;
    }
  }
  if (operation.state === 'succeeded') return operation;
  throw new NovaCronError(
    { code: operation.state, detail: operation.workflowId, ...operation.failure, operation });
}
