/** Limits, paging, errors and the document. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { apiConfig } from '../../runners/api/config.ts';
import { rateLimit } from '../../runners/api/rate-limit.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';

let api: LocalApi;
beforeAll(async () => {
  api = await localApi();
  for (const name of ['c', 'a', 'b']) {
    const boot = { kind: 'disk', firmware: 'bios', cloudInitUserData: 'password: hunter2' } as const;
    expect(await api.addVm(name, { boot })).toMatchObject({ accepted: true });
  }
});
afterAll(() => api.close());

it('describes its operations, with every reference resolved', async () => {
  const { body } = await api.anonymous('GET /openapi.json');
  expect(Object.values<object>(body.paths).flatMap(Object.keys).length).toBeGreaterThan(40);
  expect(body.paths['/v1/vms'].get.operationId).toBe('listVms');
  for (const [, kind, name] of JSON.stringify(body).matchAll(/"\$ref":"#\/components\/(\w+)\/(.*?)"/g)) {
    expect(body.components[kind!], name).toHaveProperty(name!);
  }
});

it('serves the JSON Schemas of files without a token', async () => {
  expect((await api.anonymous('GET /schemas/vm.json')).body.properties.memory.type).toEqual(['integer', 'string']);
  expect((await api.anonymous('GET /schemas/other.json')).status).toBe(404);
});

it('pages a list', async () => {
  const first = (await api.admin('GET /v1/vms?limit=2')).body;
  expect(first.items).toMatchObject([{ vm: 'a' }, { vm: 'b' }]);
  expect((await api.admin(`GET /v1/vms?limit=2&cursor=${first.nextCursor}`)).body)
    .toMatchObject({ items: [{ vm: 'c' }], nextCursor: null });
});

it('never returns cloud-init data', async () => {
  const { body } = await api.admin('GET /v1/vms/a');
  expect(body.spec.boot).toEqual({ kind: 'disk', firmware: 'bios' });
});

it.each([
  ['GET /v1/vms?limit=0', undefined, 400, /limit: found 0, expected at least 1/],
  ['GET /v1/vms?limt=5', undefined, 400, /unknown field limt/],
  ['GET /v1/vms/nope', undefined, 404, /nope/],
  ['GET /v1/vms/%3Cb%3E', undefined, 400, /vm: found "<b>"/],
  ['GET /v1/nothing', undefined, 404, /no route/],
  ['POST /v1/vms/a/migrate', { to: 2 }, 400, /to: found 2/],
  ['POST /v1/vms/a/migrate', { to: 'h2', bandwidth: 'fast' }, 400, /bandwidth/],
  ['POST /v1/vms/a/migrate', '{"to": "secret', 400, /^the body is not JSON$/],
  ['POST /v1/vms/a/migrate', `{"to": "${'x'.repeat(1 << 20)}"}`, 413, /1048576 bytes/],
  ['POST /v1/vms/a/migrate', '['.repeat(100_000) + ']'.repeat(100_000), 413, /16 levels/],
  ['POST /v1/vms/a/migrate', { to: 'h2' }, 503, /not part of this test/],
  ['POST /v1/drills', { plan: '/etc/plan.yaml' }, 400, /plan: found/],
  ['POST /v1/rollouts', { change: 'compression=off', probe: '/etc/vm.yaml' }, 400, /probe: found/],
  ['POST /v1/tokens', { name: '<script>', role: 'viewer' }, 400, /name: found/],
] as const)('refuses %s with its cause (%#)', async (route, body, status, detail) => {
  const answer = await api.admin(route, body);
  expect(answer.body).toMatchObject({ status, detail: expect.stringMatching(detail) });
  expect(answer.status).toBe(status);
  expect(answer.headers.get('content-type')).toBe('application/problem+json');
  expect(answer.headers.get('x-content-type-options')).toBe('nosniff');
});

it('limits the rate of each caller', () => {
  let nowMs = 0;
  const limit = rateLimit(1, () => nowMs);
  for (const caller of ['a', 'a', 'b']) limit(caller);
  expect(() => limit('a')).toThrow('api/rate');
  nowMs = 1_000;
  limit('a');
  expect(() => limit('a')).toThrow('api/rate');
});

it('refuses to serve a network without TLS', () => {
  const config = { operatorConfigPath: 'a', stateDir: 'b', listen: '192.0.2.1:7480' };
  expect(() => apiConfig.parse(config)).toThrow('unencrypted');
  expect(apiConfig.safeParse({ ...config, publicUrl: 'https://example.net' }).success).toBe(true);
});
