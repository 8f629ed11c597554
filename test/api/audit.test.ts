/** The audit log: what is recorded, that changes to it are found, and its webhooks. */
import { once } from 'node:events';
import { appendFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Webhook } from 'standardwebhooks';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { ApiCaller } from '../../client/api/api-caller.ts';
import { exportAudit, verifyAudit } from '../../client/api/audit-export.ts';
import { reportCommand } from '../../client/api/command-audit.ts';
import type { ClientWorld } from '../../client/context.ts';
import { AuditLog } from '../../runners/api/audit/audit-log.ts';
import { workflowEndCollector } from '../../runners/api/audit/workflow-ends.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';
import { sender } from './requests.ts';

let api: LocalApi;
let caller: ApiCaller;
beforeAll(async () => {
  api = await localApi();
  caller = new ApiCaller({ api: { url: api.url }, tls: api.tls });
});
afterAll(() => api.close());

const newest = async (count: number) =>
  (await api.admin(`GET /v1/audit?limit=${count}`)).body.items.toReversed();

it('records the intent before a change, and every refusal with its cause', async () => {
  const token = await api.token({ name: 'eve', role: 'viewer' });
  await api.admin('POST /v1/hosts/h2/cordon');
  await sender(api.url, token)('POST /v1/hosts/h1/cordon');
  await api.anonymous('POST /v1/session', { token: `${token}x` });
  await api.admin('POST /v1/hosts/%3Cb%3E%0A/cordon');
  await api.admin('GET /v1/vms');
  expect(await newest(5)).toMatchObject([
    { actor: 'certificate:ann', action: 'cordonHost', outcome: 'requested', input: { host: 'h2' } },
    { actor: 'certificate:ann', action: 'cordonHost', outcome: 'succeeded' },
    { actor: 'token:eve', outcome: 'refused', code: 'api/forbidden', input: { host: 'h1' } },
    { actor: 'anonymous', action: 'signIn', code: 'api/unauthenticated', address: '127.0.0.1' },
    { outcome: 'refused', code: 'input/invalid', input: { host: '<b>\n' } },
  ]);
  await api.admin('POST /v1/vms', { spec: {
    name: 'web', memory: '1G', image: '/a.qcow2', boot: { cloudInitUserData: 'hunter2' } } });
  const log = readFileSync(join(api.dir, 'state/audit/log.jsonl'), 'utf8');
  expect(log).toContain('"input":{"spec":"web"}');
  for (const secret of [token, 'hunter2']) expect(log).not.toContain(secret);
});

it('finds a changed byte anywhere in an export, and a log that was shortened', async () => {
  const [early, late] = [join(api.dir, 'early'), join(api.dir, 'late')];
  await exportAudit(caller, early);
  await api.admin('POST /v1/hosts/h2/uncordon');
  const { size } = await exportAudit(caller, late);
  expect(await verifyAudit(late, early)).toMatchObject({ size });
  expect(await verifyAudit(caller, early)).toMatchObject({ size });
  await expect(verifyAudit(early, late)).rejects.toThrow(/were signed/);
  for (const [name, step] of [['log.jsonl', 61], ['checkpoint', 3]] as const) {
    const whole = readFileSync(join(late, name));
    for (let at = whole.length - 1; at >= 0; at -= step) {
      writeFileSync(join(late, name), whole.map((byte, index) => (index === at ? byte ^ 1 : byte)));
      await expect(verifyAudit(late), `${name} at ${at}`).rejects.toThrow(/audit\/damaged|UTF-8/);
    }
    writeFileSync(join(late, name), whole);
  }
});

it('continues after a torn write, but never signs an altered log', async () => {
  const dir = join(api.dir, 'copy');
  cpSync(join(api.dir, 'state/audit'), dir, { recursive: true, filter: (path) => !/lock/.test(path) });
  const path = join(dir, 'log.jsonl');
  appendFileSync(path, '{"index":');
  const log = await AuditLog.open(dir, Date.now);
  await log.append({ via: 'api', actor: 'a', action: 'b', outcome: 'succeeded' });
  await log.close();
  expect(await verifyAudit(dir)).toMatchObject({ size: api.server.services.audit.size + 1 });
  writeFileSync(path, readFileSync(path, 'utf8').replace('eve', 'eva'));
  await expect(AuditLog.open(dir, Date.now)).rejects.toThrow('audit/damaged');
});

it('gets the commands that the CLI ran while the server was unreachable', async () => {
  const world = { environment: { XDG_STATE_HOME: api.dir }, now: Date.now } as unknown as ClientWorld;
  const report = async (url: string, action: string) => reportCommand(
    { ...await api.backend.config(), api: { url } }, world, { action, outcome: 'succeeded' });
  await expect(report(`${api.url}/elsewhere`, 'host cordon')).rejects.toThrow('api/unknown');
  await report(api.url, 'host uncordon');
  expect(await newest(2)).toMatchObject(['host cordon', 'host uncordon']
    .map((action) => ({ via: 'cli', actor: 'certificate:ann', action })));
});

it('records ended workflows once, past a running and an unreadable one', async () => {
  const run = (workflowId: string, name: string, more: object) => ({
    workflowId, runId: workflowId, type: 'migrateVm', status: { name }, searchAttributes: {}, ...more });
  const runs = [
    run('open', 'RUNNING', {}), run('gone', 'COMPLETED', { closeTime: new Date(1) }),
    run('nightly', 'COMPLETED',
      { closeTime: new Date(2), searchAttributes: { TemporalScheduledById: ['night'] } }),
  ];
  const result = async (id: string) => (id === 'nightly' ? {} : Promise.reject(new Error(id)));
  const workflow = { list: () => runs, getHandle: (id: string) => ({ result: () => result(id) }) };
  const collect = workflowEndCollector(
    { ...api.server.services, backend: { temporal: async () => ({ workflow }) } as any });
  await api.admin('POST /v1/hosts/h1/uncordon');
  await collect();
  await collect();
  expect(await newest(3)).toMatchObject([{ action: 'uncordonHost' }, { workflowId: 'gone' },
    { via: 'schedule', actor: 'schedule:night', outcome: 'succeeded' }]);
});

it('signs webhooks, follows no redirect, and repeats an event until it is taken', async () => {
  const secret = Buffer.alloc(32, 7).toString('base64');
  writeFileSync(join(api.dir, 'secret'), `${secret}\n`);
  const received: unknown[] = [];
  const receiver = createServer((request, response) => void text(request).then((body) => {
    const event = new Webhook(secret).verify(body, request.headers as Record<string, string>);
    const count = received.push({ path: request.url, ...event as object });
    response.writeHead(count === 1 ? 307 : 204, { location: '/other' }).end();
  }));
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hook`;
  const hooked = await localApi({ webhooks: [{ url, secretPath: join(api.dir, 'secret') }] });
  onTestFinished(async () => {
    await hooked.close();
    receiver.close().closeAllConnections();
  });
  for (const verb of ['cordon', 'uncordon']) await hooked.admin(`POST /v1/hosts/h1/${verb}`);
  await expect.poll(() => received, { timeout: 15_000 }).toMatchObject(['cordon', 'cordon', 'uncordon']
    .map((verb) => ({ path: '/hook', type: `${verb}Host.succeeded` })));
});
