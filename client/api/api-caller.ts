/** Calls the API server as an admin, with a short-lived JWT signed by the operator's key. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import http from 'node:http';
import type { IncomingMessage } from 'node:http';
import https from 'node:https';
import { dirname } from 'node:path';
import { checkServerIdentity, rootCertificates } from 'node:tls';
import { SignJWT } from 'jose';
import { certificateAudience } from '../../contracts/api/access.ts';
import type { Problem } from '../../contracts/api/resources.ts';
import { CodedError, isFailureCode } from '../../contracts/failures.ts';
import { readJsonAnswer } from '../../lib/bounded-read.ts';
import { placesOf } from '../../lib/control-plane/machine-list.ts';
import {
  dropWhenSilent, firstAlive, placeOfUrl, sharedPorts,
} from '../../lib/control-plane/reach.ts';
import { readInputText } from '../../lib/input-file.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';
import type { OperatorConfig } from '../operator-config.ts';

/** The server holds a change for up to a minute while its database fails over. */
const answerMsMax = { read: 30_000, change: 70_000 };

export const certificateToken = ({ certPath, keyPath }: OperatorConfig['tls']): Promise<string> =>
  new SignJWT().setAudience(certificateAudience).setIssuedAt().setProtectedHeader({
    alg: 'ES256', x5c: [new X509Certificate(readInputText(certPath)).raw.toString('base64')],
  }).sign(createPrivateKey(readInputText(keyPath)));

export type Server = NonNullable<OperatorConfig['api']> & {
  /** The cluster's ca.pem. The list beside it names the machines that can stand in. */
  readonly clusterCaPath?: string | undefined;
};

interface Call {
  /** Such as `GET /v1/tokens`. */
  readonly route: string;
  readonly token: string;
  readonly body?: object | undefined;
  readonly timeoutMs?: number | undefined;
}

function serversOf({ url, clusterCaPath }: Server): readonly EndpointAddress[] | null {
  const configured = placeOfUrl(new URL(url));
  return clusterCaPath !== undefined && /^https:/i.test(url) && configured.port === sharedPorts.web
    ? placesOf(dirname(clusterCaPath), configured) : null;
}

/** An operator's own certificate has the configured name, and no machine's address. */
const orNameOf = (url: string): typeof checkServerIdentity => (name, certificate) =>
  checkServerIdentity(name, certificate)
  && checkServerIdentity(placeOfUrl(new URL(url)).address, certificate);

/**
 * Chooses the machine first and sends the request once, because it may not be safe to repeat.
 * `fetch` can't be given an authority to trust.
 */
async function send(server: Server, call: Call) {
  const [method = '', path = ''] = call.route.split(' ');
  const { token, body, timeoutMs = answerMsMax[method === 'GET' ? 'read' : 'change'] } = call;
  const [{ url, caPath, clusterCaPath }, places] = [server, serversOf(server)];
  const place = places && await firstAlive(places);
  const trusted = [caPath, place && clusterCaPath]
    .flatMap((file) => (file ? readInputText(file) : []));
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    (/^https:/i.test(url) ? https : http).request(`${url.replace(/\/+$/, '')}${path}`, {
      ...(place && { hostname: place.address, checkServerIdentity: orNameOf(url) }),
      method, headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
      // A kept connection may have been closed while a command waited for its workflow.
      agent: false, signal: AbortSignal.timeout(timeoutMs),
      ...(trusted.length > 0 && { ca: [...rootCertificates, ...trusted] }),
    }, resolve).once('socket', (socket) => {
      if (places && place) void dropWhenSilent(socket, place, () => places);
    }).on('error', reject).end(body && JSON.stringify(body));
  });
  return { status: response.statusCode ?? 0, answer: await readJsonAnswer(response) };
}

/** Throws the server's failure, or api/unreachable. */
export async function callApi<Result>(server: Server, call: Call): Promise<Result> {
  const { status, answer } = await send(server, call).catch((error: Error) => {
    const { message } = error.cause instanceof Error ? error.cause : error;
    const hint = /self.signed|unable to (verify|get)|signature failure/.test(message)
      ? "; name its authority's certificate in api.caPath or NODE_EXTRA_CA_CERTS" : '';
    throw new CodedError('api/unreachable', `${server.url}: ${message}${hint}`, error);
  });
  if (status < 300) return answer as Result;
  const { code = '', detail = `status ${status}` } = (answer ?? {}) as Partial<Problem>;
  throw new CodedError(isFailureCode(code) ? code : 'api/unreachable', detail);
}

/** All pages of a list. */
export async function listPages<Item>(
  call: (route: string) => Promise<{ items: Item[]; nextCursor: string | null }>,
  path: string, filter?: URLSearchParams,
): Promise<Item[]> {
  const all: Item[] = [];
  const query = new URLSearchParams(filter);
  query.set('limit', '1000');
  for (;;) {
    const { items, nextCursor } = await call(`GET ${path}?${query}`);
    all.push(...items);
    if (nextCursor === null) return all;
    query.set('cursor', nextCursor);
  }
}

export class ApiCaller {
  readonly #tls: OperatorConfig['tls'];
  readonly #server: Server;
  readonly url: string;

  constructor({ api, tls }: Pick<OperatorConfig, 'api' | 'tls'>) {
    if (api === undefined) {
      throw new CodedError('input/invalid', 'the configuration names no API server: write '
        + '"api": { "url": "http://127.0.0.1:7480" } (docs/guides/api.md)');
    }
    this.#tls = tls;
    this.#server = { ...api, clusterCaPath: tls.caPath };
    this.url = api.url.replace(/\/+$/, '');
  }

  /** `route` is such as `GET /v1/tokens`. Throws the server's failure, or api/unreachable. */
  async call<Result>(route: string, body?: object, timeoutMs?: number): Promise<Result> {
    const token = await certificateToken(this.#tls);
    return callApi(this.#server, { route, token, body, timeoutMs });
  }

  list<Item>(path: string, filter?: URLSearchParams): Promise<Item[]> {
    return listPages<Item>((route) => this.call(route), path, filter);
  }
}
