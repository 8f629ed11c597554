/** One caller reaches its own limit, and the others are still served. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { Sessions } from '../../runners/api/identity/sessions.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';
import { sender } from './requests.ts';
import type { Answer } from './requests.ts';

async function open(settings: object = {}) {
  const api = await localApi(settings);
  onTestFinished(api.close);
  return api;
}

async function repeat(count: number, send: (index: number) => Promise<Answer>): Promise<number[]> {
  const statuses = [];
  for (let index = 0; index < count; index += 1) statuses.push((await send(index)).status);
  return statuses;
}

async function socketTo({ server }: LocalApi, localAddress: string, text = ''): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port: server.port, localAddress }).on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  socket.write(text);
  return socket;
}
const firstLine = async (socket: Socket) => String(await once(socket, 'data')).split('\r')[0];
const head = (route: string, more = '') => `${route} HTTP/1.1\r\nHost: api\r\n${more}\r\n`;

it('reads little from a stranger, and no body with too many values', async () => {
  const api = await open();
  expect((await api.anonymous('POST /v1/session', { token: 'x'.repeat(40_000) })).status).toBe(413);
  const keys = Object.fromEntries(Array.from({ length: 1_000 }, (_, index) => [`k${index}`, 0]));
  expect((await api.anonymous('POST /v1/session', { token: '', ...keys })).body.detail).toMatch(/k19:[^;]*; and 980 more$/);
  expect((await api.admin('POST /v1/tokens', { name: Array(100_001).fill(0) })).body)
    .toMatchObject({ status: 413, detail: expect.stringMatching(/100000 values/) });
  expect((await api.admin('POST /v1/tokens', { name: '\\",[{'.repeat(100_001) })).status, 'text is one value').toBe(400);
});

it('slows down the large bodies of one caller, and then refuses them', async () => {
  const api = await open();
  const eve = sender(api.url, await api.token({ role: 'admin' }));
  const large = { name: Array(99_000).fill(0) };
  const answers = Array.from({ length: 5 }, () => eve('POST /v1/tokens', large).catch(() => null));
  await Promise.any(answers.map(async (answer) => expect((await answer)?.status).toBe(429)));
  expect((await eve('POST /v1/hosts/h1/cordon', {})).status).toBe(200);
  expect((await api.admin('POST /v1/tokens', large)).status).toBe(400);
});

it('reads only as much of the log as a page needs, and charges the reader for it', async () => {
  const api = await open();
  const { audit } = api.server.services;
  const viewer = sender(api.url, await api.token({ role: 'viewer' }));
  await Promise.all(Array.from({ length: 10_000 }, () =>
    audit.append({ via: 'api', actor: 'a', action: 'b', outcome: 'succeeded' })));
  expect((await viewer('GET /v1/events?limit=1000')).body).toMatchObject({ nextCursor: String(audit.size - 1_000) });
  const answers = Array.from({ length: 180 }, () => viewer('GET /v1/events?actor=nobody').catch(() => null));
  await Promise.any(answers.map(async (answer) => expect((await answer)?.status).toBe(429)));
  expect((await api.admin('GET /v1/events')).body.items).toHaveLength(100);
});

it('limits the page, the document, unknown paths and refusals of Temporal\'s UI', async () => {
  const api = await open({ requestsPerSecond: 1, temporalUi: { listen: '127.0.0.1:0', upstream: 'http://127.0.0.1:1' } });
  const viewer = sender(`http://127.0.0.1:${api.server.temporalUiPort}`, await api.token({ role: 'viewer' }));
  expect(await repeat(20, () => api.anonymous('GET /nothing'))).toContain(429);
  expect(await repeat(20, () => viewer('GET /'))).toContain(429);
});

it('counts a lasting flood of refusals instead of recording it', async () => {
  const api = await open();
  const { audit } = api.server.services;
  const viewer = sender(api.url, await api.token({ role: 'viewer' }));
  const before = audit.size;
  await repeat(240, () => {
    api.clock.aheadMs += 100;
    return api.anonymous('GET /v1/vms');
  });
  expect(audit.size - before).toBeLessThan(210);
  await viewer('POST /v1/hosts/h1/cordon');
  const [last] = await audit.records(audit.size - 1, audit.size);
  expect(last).toMatchObject({ actor: 'token:t1', omittedCount: 240 - (last!.index - before) });
}, 120_000);

it('keeps one viewer from filling the log by signing in and out', async () => {
  const api = await open();
  const [token, { audit }] = [await api.token({ role: 'viewer' }), api.server.services];
  expect((await repeat(120, () => api.anonymous('POST /v1/session', { token }))).at(-1)).toBe(429);
  expect((await api.anonymous('POST /v1/session', { token: await api.token({ role: 'viewer' }) })).status).toBe(200);
  const before = audit.size;
  expect(new Set(await repeat(230, () => sender(api.url, token)('DELETE /v1/session')))).toEqual(new Set([200]));
  expect(audit.size - before).toBeLessThan(420);
}, 120_000);

it('takes room for a session from the identity that has the most', () => {
  const sessions = new Sessions(3);
  const ids = ['ann', 'eve', 'eve', 'eve', 'eve', 'bob'].map((actor) =>
    sessions.add({ kind: 'browser', user: actor, verify: async () => ({ name: actor, grants: [] }) }, 0));
  expect(ids.map((id) => sessions.find(id, 0)?.user)).toEqual(['ann', undefined, undefined, undefined, 'eve', 'bob']);
});

it('does not log an upload that breaks off as an error of its own', async () => {
  const api = await open();
  const socket = await socketTo(api, '127.0.0.1', head('POST /v1/session', 'Content-Length: 9\r\nExpect: 100-continue\r\n'));
  await firstLine(socket);
  socket.destroy();
  await expect.poll(async () => (await api.admin('GET /v1/audit')).body.items[0]?.code, { timeout: 10_000 }).toBe('input/invalid');
  expect(api.warnings.filter((line) => line.includes('request failed'))).toEqual([]);
});

it('leaves connections and unfinished requests for other addresses', async () => {
  const api = await open({ requestsPerSecond: 100 });
  const unfinished = head('POST /v1/session', 'Content-Length: 9\r\nExpect: 100-continue\r\n');
  for (let count = 0; count < 256; count += 1) {
    api.clock.aheadMs += 10;
    await firstLine(await socketTo(api, '127.0.0.2', unfinished));
  }
  api.clock.aheadMs += 1_000;
  expect(await firstLine(await socketTo(api, '127.0.0.2', head('GET /healthz')))).toMatch(/429/);
  await Promise.all(Array.from({ length: 256 }, () => socketTo(api, '127.0.0.2')));
  const extra = await socketTo(api, '127.0.0.2', head('GET /healthz'));
  await new Promise((resolve) => extra.resume().once('close', resolve));
  expect(extra.bytesRead).toBe(0);
  expect((await api.anonymous('GET /healthz')).status).toBe(200);
}, 60_000);

it('leaves event streams for others, and frees those that nobody reads', async () => {
  const api = await open();
  const run = { workflowId: 'w', runId: 'r', type: 'stopVm', status: { name: 'RUNNING' }, startTime: new Date(), raw: {} };
  Object.assign(api.server.services.backend, {
    temporal: async () => ({ workflow: { list: () => [], getHandle: () => ({ describe: async () => run }) } }),
  });
  const [eve, bob] = [await api.token({ role: 'viewer' }), await api.token({ role: 'viewer' })];
  const watch = (token: string, method = 'GET') => socketTo(api, '127.0.0.1', head(
    `${method} /v1/operations/dw.00000000-0000-0000-0000-000000000000/events`, `Authorization: Bearer ${token}\r\n`));
  for (let count = 0; count < 70; count += 1) expect(await firstLine(await watch(eve, 'HEAD'))).toMatch(/200/);
  const streams = await Promise.all(Array.from({ length: 64 }, () => watch(eve)));
  expect(new Set(await Promise.all(streams.map(firstLine)))).toEqual(new Set(['HTTP/1.1 200 OK']));
  expect(await firstLine(await watch(eve))).toMatch(/429/);
  expect(await firstLine(await watch(bob))).toMatch(/200/);
  streams[0]!.destroy();
  await expect.poll(async () => firstLine(await watch(eve)), { timeout: 10_000 }).toMatch(/200/);
}, 60_000);
