/** Calls the API server as an admin, with a short-lived JWT signed by the operator's key. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { SignJWT } from 'jose';
import { certificateAudience } from '../../contracts/api/access.ts';
import type { Problem } from '../../contracts/api/resources.ts';
import { CodedError, isFailureCode } from '../../contracts/failures.ts';
import { readInputText } from '../../lib/input-file.ts';
import type { OperatorConfig } from '../operator-config.ts';

const answerMsMax = 30_000;

export const certificateToken = ({ certPath, keyPath }: OperatorConfig['tls']): Promise<string> =>
  new SignJWT().setAudience(certificateAudience).setIssuedAt().setProtectedHeader({
    alg: 'ES256', x5c: [new X509Certificate(readInputText(certPath)).raw.toString('base64')],
  }).sign(createPrivateKey(readInputText(keyPath)));

export class ApiCaller {
  readonly #tls: OperatorConfig['tls'];
  readonly url: string;

  constructor({ api, tls }: Pick<OperatorConfig, 'api' | 'tls'>) {
    if (api === undefined) {
      throw new CodedError('input/invalid', 'the configuration names no API server: write '
        + '"api": { "url": "http://127.0.0.1:7480" } (docs/guides/api.md)');
    }
    this.#tls = tls;
    this.url = api.url.replace(/\/+$/, '');
  }

  /** `route` is such as `GET /v1/tokens`. Throws the server's failure, or api/unreachable. */
  async call<Result>(route: string, body?: object, timeoutMs = answerMsMax): Promise<Result> {
    const [method = '', path = ''] = route.split(' ');
    const authorization = `Bearer ${await certificateToken(this.#tls)}`;
    const unreachable = (error: Error): never => {
      const { message } = error.cause instanceof Error ? error.cause : error;
      const hint = /self.signed|unable to (verify|get)/.test(message)
        ? '; name its authority\'s certificate in NODE_EXTRA_CA_CERTS' : '';
      throw new CodedError('api/unreachable', `${this.url}: ${message}${hint}`, error);
    };
    const response = await fetch(`${this.url}${path}`, {
      method, headers: { authorization, 'content-type': 'application/json' }, redirect: 'error',
      signal: AbortSignal.timeout(timeoutMs), ...(body && { body: JSON.stringify(body) }),
    }).catch(unreachable);
    const answer = await response.json().catch(unreachable);
    if (response.ok) return answer as Result;
    const { code = '', detail = `status ${response.status}` } = answer as Partial<Problem>;
    throw new CodedError(isFailureCode(code) ? code : 'api/unreachable', detail);
  }

  /** All pages of a list. */
  async list<Item>(path: string): Promise<Item[]> {
    const all: Item[] = [];
    for (let query = ''; ;) {
      const { items, nextCursor } = await this.call<{ items: Item[]; nextCursor: string | null }>(
        `GET ${path}?limit=1000${query}`);
      all.push(...items);
      if (nextCursor === null) return all;
      query = `&cursor=${nextCursor}`;
    }
  }
}
