/** Who gets what from Temporal's UI through the API server. A recorder stands for the UI. */
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { apiConfig } from '../../runners/api/config.ts';
import { loadPolicy } from '../../runners/api/identity/policy.ts';
import { operations } from '../../runners/api/operations/index.ts';
import { temporalUiActions } from '../../runners/api/temporal-ui.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';
import { sender, withheld } from './requests.ts';

const seen: { route: string; headers: IncomingHttpHeaders }[] = [];
const upstream = createServer(({ method, url, headers }, response) => {
  seen.push({ route: `${method} ${url}`, headers });
  response.setHeader('content-type', 'application/json').end('{"Codec":{"Endpoint":""},"Version":"2"}');
});
const workflow = '/api/v1/namespaces/default/workflows/migrate%2Fdb%2F1';
let api: LocalApi;
let url: string;

beforeAll(async () => {
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  const temporalUi = { listen: '127.0.0.1:0', upstream: `http://127.0.0.1:${(upstream.address() as AddressInfo).port}` };
  api = await localApi({ temporalUi }, async (dir) => {
    await createPayloadKeys(join(dir, 'keys.json'), Date.now());
    return { payloadKeysPath: join(dir, 'keys.json') };
  });
  url = `http://127.0.0.1:${api.server.temporalUiPort}`;
  await api.admin('PUT /v1/projects/shop', {});
});
beforeEach(() => void seen.splice(0));
afterAll(async () => {
  upstream.close().closeAllConnections();
  await api.close();
});

const as = async (grant: object) => sender(url, await api.token(grant));

it('gives nothing to strangers, viewers and the members of a project', async () => {
  const callers = [sender(url, null), await as({ role: 'viewer' }), await as({ role: 'admin', project: 'shop' })];
  for (const route of ['GET /', `GET ${workflow}/history`, 'POST /codec/decode', `POST ${workflow}/terminate`]) {
    expect(await Promise.all(callers.map(async (send) => (await send(route)).status))).toEqual([401, 403, 403]);
  }
  expect(seen).toEqual([]);
});

it('sends a browser to the page to sign in', async () => {
  const headers = { 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document', 'sec-fetch-site': 'cross-site' };
  const [response] = await once(get(`${url}/namespaces/a%2Fb?c=d`, { headers }), 'response') as [IncomingMessage];
  const { origin, hash } = new URL(response.resume().headers.location ?? '');
  expect([origin, new URLSearchParams(hash.slice(1)).get('next')]).toEqual([api.url, `${url}/namespaces/a%2Fb?c=d`]);
});

it('lets an operator read payloads in the clear, but change nothing', async () => {
  const operator = await as({ role: 'operator' });
  expect((await operator('GET /api/v1/settings')).body)
    .toMatchObject({ Codec: { Endpoint: '/codec' }, DisableWriteActions: true, Version: '2' });
  const plain = { payloads: [{ metadata: { encoding: btoa('json/plain') }, data: btoa('"db"') }] };
  const { body: sealed } = await operator('POST /codec/encode', plain);
  expect(sealed.payloads[0].data).not.toBe(plain.payloads[0]?.data);
  expect((await operator('POST /codec/decode?preserveStorageRefs=true', sealed)).body).toEqual(plain);
  expect((await operator('POST /codec/decode', { payloads: 1 })).status).toBe(400);
  expect((await operator(`POST ${workflow}/query/__temporal_workflow_metadata`, {})).status).toBe(200);
  for (const path of ['terminate', 'signal/query', 'query/a%2F..%2F..%2Fterminate']) {
    expect((await operator(`POST ${workflow}/${path}`, {})).status).toBe(403);
  }
  expect(seen.map(({ route }) => route))
    .toEqual(['GET /api/v1/settings', `POST ${workflow}/query/__temporal_workflow_metadata`]);
});

it('audits the changes of an admin, and takes them only from the UI itself', async () => {
  const token = await api.token({ name: 'boss', role: 'admin' });
  const session = (await api.anonymous('POST /v1/session', { token })).headers.get('set-cookie')!.split(';')[0]!;
  const cancel = async (origin: string) => (await sender(url, null)(
    `POST ${workflow}/cancel`, {}, { cookie: `${session}; _csrf=abc`, 'x-csrf-token': 'abc', origin })).status;
  expect([await cancel('http://other.example'), await cancel(api.url), await cancel(url)]).toEqual([403, 403, 200]);
  expect(seen).toMatchObject([{ headers: { cookie: '_csrf=abc', 'x-csrf-token': 'abc', 'content-length': '2' } }]);
  expect((await api.admin('GET /v1/audit?actor=token:boss&action=changeInTemporalUi')).body.items)
    .toMatchObject(['succeeded', 'requested'].map((outcome) => ({ outcome, input: { path: `${workflow}/cancel` } })));
  expect((await api.anonymous('POST /v1/hosts/h1/cordon', {}, { cookie: session, origin: url })).status).toBe(403);
  await api.admin('DELETE /v1/tokens/boss');
  expect(await cancel(url)).toBe(401);
});

it('passes nothing on for a token that is revoked while the body arrives', async () => {
  const token = await api.token({ name: 'late', role: 'admin' });
  const open = await Promise.all([`POST ${workflow}/terminate`, `POST ${workflow}/query/status`, 'POST /codec/decode']
    .map((route) => withheld(url, token, route, { payloads: [] })));
  await api.admin('DELETE /v1/tokens/late');
  expect(await Promise.all(open.map((finish) => finish()))).toEqual([401, 401, 401]);
  expect(seen).toEqual([]);
});

it('needs an explicit permit for what would bypass a policy that forbids something', () => {
  const actions = [...operations, ...temporalUiActions];
  const allowed = (text: string): string[] => {
    const policy = loadPolicy(actions, text);
    const principal = { name: 'token:boss', grants: [{ role: 'admin' as const }] };
    return actions.filter((action) => action.bypassesPolicies && policy({ principal, action, project: undefined }) === null)
      .map(({ id }) => id);
  };
  const forbid = 'forbid (principal, action == Action::"deleteVm", resource);';
  expect(allowed(`// ${forbid}`)).toEqual(['createLogin', 'readTemporalUi', 'changeInTemporalUi']);
  expect(allowed(forbid)).toEqual([]);
  expect(allowed(`${forbid} permit (principal, action == Action::"readTemporalUi", resource);`)).toEqual(['readTemporalUi']);
});

it('is not served to a network without TLS', () => {
  const temporalUi = { listen: '192.0.2.1:7444', upstream: 'http://127.0.0.1:8233' };
  expect(() => apiConfig.parse({ operatorConfigPath: 'a', stateDir: 'b', listen: '127.0.0.1:7480', temporalUi }))
    .toThrow(/unencrypted/);
});
