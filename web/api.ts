/** Calls to the API, and hooks that keep a resource current. */
import { createContext } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Principal } from '../contracts/api/access.ts';
import type { OperationView as Operation, Problem } from '../contracts/api/resources.ts';
import { inSlot } from './read-slots.ts';

export type Failure = NonNullable<Operation['failure']>;

export class ApiError extends Error {
  readonly failure: Failure;
  /** The server or what it depends on is away, and the same request may work later. */
  readonly isOutage: boolean;

  constructor(failure: Failure, isOutage = false) {
    super(failure.message);
    this.failure = failure;
    this.isOutage = isOutage;
  }
}

export const failureOf = (error: unknown): Failure => (error instanceof ApiError ? error.failure
  : { code: '', message: (error as Error).message, detail: '', remedy: '' });

/**
 * `changed`: a request may have changed the cluster. `signed-out`: the session has ended.
 * `warned`: an operation has succeeded with the warnings in `detail`.
 */
export const events = new EventTarget();
const latest = new Map<string, unknown>();
events.addEventListener('signed-out', () => latest.clear());

export const refresh = (): void => void events.dispatchEvent(new Event('changed'));
const sleep = (ms: number) => new Promise((resolve) => { setTimeout(resolve, ms); });

/** A path or link whose interpolated parts are percent-encoded. */
export const url = (parts: TemplateStringsArray, ...values: string[]): string =>
  String.raw(parts, ...values.map(encodeURIComponent));

export async function request<T>(
  method: string, path: string, body?: object, retryCount = 5,
): Promise<T> {
  const response = await fetch(`v1/${path}`, {
    method, signal: AbortSignal.timeout(60_000),
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  }).catch(() => null);
  const answer: unknown = await response?.json().catch(() => null) ?? null;
  if (response === null || answer === null) {
    throw new ApiError({ code: '', message: 'The API server does not respond', detail: '',
      remedy: 'Check your connection, and that the server runs.' }, true);
  }
  if (response.ok) return answer as T;
  // A bulk action can reach the rate limit, which refuses a request before it acts.
  if (response.status === 429 && retryCount > 0) {
    return sleep(1_000).then(() => request(method, path, body, retryCount - 1));
  }
  if (response.status === 401) events.dispatchEvent(new Event('signed-out'));
  const { title: message, code, detail, remedy } = answer as Problem;
  throw new ApiError({ message, code, detail, remedy },
    response.status > 500 || response.status === 429);
}

export const change = <T>(method: string, path: string, body?: object): Promise<T> =>
  request<T>(method, path, body).finally(refresh);

/** Waits for the end of a long operation, also through an outage. Throws its failure. */
export async function follow(
  started: Operation, onProgress?: (operation: Operation) => void,
): Promise<Operation> {
  let operation = started;
  while (operation.state === 'running') {
    onProgress?.(operation);
    await sleep(700);
    try {
      operation = await request('GET', `operations/${operation.id}`);
    } catch (error) {
      if (!(error as ApiError).isOutage) throw error;
      operation = { ...operation, progress: { isReconnecting: true } };
      await sleep(2_000);
    }
  }
  refresh();
  if (operation.failure) throw new ApiError(operation.failure);
  if (operation.state === 'cancelled') throw new Error('The operation was cancelled');
  const { warnings: detail = [] } = { ...operation.result } as { warnings?: unknown[] };
  if (detail.length > 0) events.dispatchEvent(new CustomEvent('warned', { detail }));
  return operation;
}

interface Query {
  /** The method, the path and the body. */
  readonly parts: readonly [string, string, object?];
  readonly isList: boolean;
}

/** A list comes whole, unless its path has a `limit`. */
async function read({ parts: [method, path, body], isList }: Query): Promise<unknown> {
  const first = await request<{ items: unknown[]; nextCursor: string | null }>(method, path, body);
  if (!isList) return first;
  if (path.includes('limit=')) return first.items;
  for (let page = first; page.nextCursor;) {
    page = await request('GET', `${path}${path.includes('?') ? '&' : '?'}limit=1000&cursor=${
      page.nextCursor}`);
    first.items.push(...page.items);
  }
  return first.items;
}

export interface Resource<T> {
  /** The last answer, which stays while later requests fail. */
  readonly data: T | undefined;
  readonly failure: Failure | undefined;
}

/** Polls while the tab is visible, and after each change. A null query reads nothing. */
export function useResource<T>(
  query: Query | null, everyMs: number | ((data: T | undefined) => number) = 3_000,
): Resource<T> {
  const key = JSON.stringify(query);
  const [state, setState] = useState<{ key?: string; failure?: Failure }>({});
  useEffect(() => {
    if (query === null) return undefined;
    const left = new AbortController();
    let [timer, wakeCount] = [0, 0];
    const poll = async (): Promise<void> => {
      const startedAtMs = Date.now();
      const result = await inSlot(query.parts[1], async () => left.signal.aborted || read(query))
        .then((data) => ({ data }), (error: unknown) => ({ failure: failureOf(error) }));
      if (left.signal.aborted) return;
      if ('data' in result) latest.set(key, result.data);
      setState({ key, ...result });
      const waitMs = typeof everyMs === 'number' ? everyMs : everyMs(latest.get(key) as T);
      // A large or overloaded cluster is asked less often.
      const restMs = Math.min(30_000, 3 * (Date.now() - startedAtMs));
      timer = window.setTimeout(wake, wakeCount > 1 ? 0 : Math.max(waitMs, restMs));
      wakeCount = 0;
    };
    // All changes during one read cause a single further one.
    const wake = (): void => {
      clearTimeout(timer);
      if (!document.hidden && (wakeCount += 1) === 1) void poll();
    };
    events.addEventListener('changed', wake, left);
    document.addEventListener('visibilitychange', wake, left);
    wake();
    return () => {
      clearTimeout(timer);
      left.abort();
    };
  }, [key]);
  return {
    data: latest.get(key) as T | undefined,
    failure: state.key === key ? state.failure : undefined,
  };
}

/** Intervals for resources that are costly to read, and for those that have ended. */
export const [slowMs, endedMs] = [10_000, 60_000];

export const Session = createContext<Principal>({ name: '', grants: [] });
