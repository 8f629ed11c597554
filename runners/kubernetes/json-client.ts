/** JSON requests with a bearer token. `fetch` cannot trust another authority for each server. */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { request as plainRequest } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { request as tlsRequest } from 'node:https';
import { readJsonAnswer } from '../../lib/bounded-read.ts';
import type { Server } from './config.ts';

const answerMsMax = 30_000;

/** An error response: NovaCron's problem, or Kubernetes' Status. */
export class Refusal extends Error {
  readonly status: number;
  /** NovaCron's failure code; null if another server answered. */
  readonly code: string | null;

  constructor(status: number, body: Readonly<Record<string, unknown>>) {
    super(String(body['detail'] ?? body['message'] ?? `status ${status}`));
    this.status = status;
    this.code = typeof body['code'] === 'string' ? body['code'] : null;
  }
}

/** `route` is such as `GET /v1/vms`. */
export type JsonClient =
  <Result>(route: string, body?: object, headers?: Record<string, string>) => Promise<Result>;

export const jsonClient = ({ url, tokenPath, caPath }: Server): JsonClient =>
  async <Result>(route: string, body?: object, headers = {}) => {
    const [method, path] = route.split(' ');
    const token = (await readFile(tokenPath, 'utf8')).trim();
    const send = url.startsWith('https:') ? tlsRequest : plainRequest;
    const request = send(`${url.replace(/\/$/, '')}${path}`, {
      method, signal: AbortSignal.timeout(answerMsMax),
      headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json', ...headers },
      ...(caPath !== null && { ca: await readFile(caPath) }),
    }).end(body && JSON.stringify(body));
    const [response] = await once(request, 'response') as [IncomingMessage];
    // A timeout while the body arrives also fails the response.
    request.on('error', () => undefined);
    const { statusCode = 0 } = response;
    if (statusCode < 300) return await readJsonAnswer(response) as Result;
    const problem = await readJsonAnswer(response).catch(() => null);
    throw new Refusal(statusCode, { ...problem as object });
  };
