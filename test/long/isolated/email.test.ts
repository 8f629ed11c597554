/** E-mail from real API servers to a real SMTP server. The tests move the servers' clock. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { NewRecord } from '../../../contracts/api/audit.ts';
import { createPayloadKeys } from '../../../lib/codec/payload-keys.ts';
import { recordMissedRpos } from '../../../runners/api/email/missed-rpos.ts';
import { mailFailures } from '../../../runners/api/email/sender.ts';
import { apiCluster } from '../../api/api-cluster.ts';
import { localApi } from '../../api/local-api.ts';
import { sender } from '../../api/requests.ts';
import { mailPassword, startMailServer } from '../../support/mail-server.ts';
import { startPostgres } from '../../support/postgres.ts';

const patiently = { timeout: 120_000, interval: 500 };
const minuteMs = 60_000;
const failed = (vm: string, more: Partial<NewRecord> = {}): NewRecord => ({
  via: 'schedule', actor: 'schedule:nightly', action: 'backupVm', outcome: 'failed', input: { vm },
  code: 'repository/unreachable', detail: 'offsite: no route', ...more,
});

async function startApi() {
  const api = await localApi({}, async (dir) => {
    await createPayloadKeys(join(dir, 'payload-keys.json'), Date.now());
    return { payloadKeysPath: join(dir, 'payload-keys.json') };
  });
  onTestFinished(() => api.close());
  const send = sender(api.url, await api.token({ role: 'admin' }));
  const set = async (settings: object) => (await send('PUT /v1/email', settings)).body;
  const test = async (settings: object) => {
    expect(await set(settings)).toHaveProperty('settings');
    return (await send('POST /v1/email/test', {})).body;
  };
  const problems = async () => (await send('GET /v1/email')).body.deliveries.map(({ failure }: any) => failure?.code);
  return { ...api, send, set, test, problems, audit: api.server.services.audit };
}

it.each(['starttls', 'implicit', 'none'] as const)('sends a test message with the TLS mode %s', async (tls) => {
  const [api, mail] = [await startApi(), await startMailServer(tls)];
  expect(await api.test(mail.settings)).toEqual({ to: ['ops@example.net'] });
  expect(await mail.messages()).toMatchObject([{ subject: 'NovaCron: test message', to: ['ops@example.net'] }]);
});

it('names the cause of a failed test, and sends nothing without verified TLS', async () => {
  const api = await startApi();
  const [mail, misnamed, plain] = [await startMailServer(), await startMailServer('starttls', 'DNS:other.test'), await startMailServer('none')];
  for (const [settings, cause] of [
    [{ ca: undefined }, /self.signed/], [misnamed.settings, /127\.0\.0\.1 is not in the cert/], [{ server: plain.settings.server }, /STARTTLS/],
    [{ tls: 'implicit' }, /does not begin with TLS/], [{ password: 'wrong' }, /535/], [{ to: ['ann@example.org'] }, /ann@example\.org: .*550/],
  ] as const) expect.soft((await api.test({ ...mail.settings, ...settings })).detail).toMatch(cause);
  for (const one of [mail, misnamed, plain]) expect(await one.messages()).toEqual([]);
  expect(await api.test({ ...mail.settings, to: ['ops@example.net', 'ann@example.org'] })).toMatchObject({ code: 'email/refused' });
  await mail.stop();
  expect(await api.test(mail.settings)).toMatchObject({ code: 'email/unreachable' });
});

it('refuses bad settings, and keeps the password to itself and its server', async () => {
  const [api, { settings }] = [await startApi(), await startMailServer()];
  const answers = [await api.set(settings)];
  for (const bad of [
    { from: 'a@example.net\r\nBcc: b@example.net' }, { to: ['a@example.net,b@example.net'] }, { to: [] }, { server: '127.0.0.1' },
    { tls: 'none' }, { user: undefined }, { ca: 'text' }, { password: `${mailPassword}\nmore` }, { password: undefined, server: '127.0.0.1:2525' },
  ]) {
    answers.push(await api.set({ ...settings, ...bad }));
    expect(answers.at(-1), JSON.stringify(bad)).toMatchObject({ code: 'input/invalid' });
  }
  expect(await api.test({ ...settings, password: undefined, to: ['ann@example.net'] })).toEqual({ to: ['ann@example.net'] });
  const files = readdirSync(api.dir, { recursive: true, withFileTypes: true }).filter((one) => one.isFile())
    .map((one) => readFileSync(join(one.parentPath, one.name), 'utf8'));
  expect(files.join()).toMatch(/"encryptedPassword": ?"[^:"]+:/);
  expect(JSON.stringify([answers, files, api.warnings])).not.toContain('word-7');
});

it('retries for each recipient, skips older failures, and keeps text out of headers', async () => {
  const [api, mail] = [await startApi(), await startMailServer()];
  await api.audit.append(failed('earlier'));
  await api.set({ ...mail.settings, to: ['ann@example.org', 'ops@example.net'] });
  await mail.defer(true);
  for (const more of [{ outcome: 'succeeded' }, { outcome: 'cancelled' }, { via: 'api' }, { action: 'stopVm' }] as const) {
    await api.audit.append(failed('other', more));
  }
  await api.audit.append(failed('dä\r\nBcc: b@example.net', { detail: 'a\r\n.\r\n<b>' }));
  api.clock.aheadMs += minuteMs;
  await expect.poll(api.problems, patiently).toEqual(['email/unreachable', 'email/unreachable']);
  await mail.defer(false);
  api.clock.aheadMs += minuteMs;
  await expect.poll(api.problems, patiently).toEqual(['email/refused', undefined]);
  expect(await mail.messages()).toEqual([{
    to: ['ops@example.net'], subject: 'NovaCron: backup of dä Bcc: b@example.net failed', text: expect.stringContaining('Detail: a . <b>\n') }]);
});

it('sends one message for 1,000 failed backups and a drill, and the next after a pause', async () => {
  const [api, mail] = [await startApi(), await startMailServer()];
  await api.set(mail.settings);
  await Promise.all(Array.from({ length: 1_001 }, (_, at) => api.audit.append(failed(`vm-${at}`, at < 1_000 ? {} : { action: 'runDrill', input: {} }))));
  api.clock.aheadMs += minuteMs;
  await expect.poll(mail.messages, patiently).toMatchObject([{ subject: 'NovaCron: 1001 failures (backup, drill)',
    text: expect.stringMatching(/More backup failures \(990\): vm-10, .* and 790 others.*The drill failed/s) }]);
  await api.audit.append(failed('late', { action: 'migrateVm', via: 'workflow', actor: 'workflow:nightly-1' }));
  await api.audit.append(failed('late', { action: 'migrateVm', workflowId: 'nightly-1' }));
  api.clock.aheadMs += 5 * minuteMs;
  await mailFailures(api.server.services);
  expect(await mail.messages()).toHaveLength(1);
  api.clock.aheadMs += 10 * minuteMs;
  await expect.poll(mail.messages, patiently).toMatchObject([{}, { subject: 'NovaCron: migration of late failed' }]);
  expect((await mail.messages())[1]!.text.match(/of late/g)).toHaveLength(1);
});

it('mails a lasting miss of an RPO once, but not a short one or a first copy', async () => {
  const [api, mail] = [await startApi(), await startMailServer()];
  await api.set(mail.settings);
  const missing = (vm: string, state: string, minutes: number) =>
    ({ vm, state, rpoMs: 10_000, failure: null, missed: { sinceMs: Date.now() - minutes * minuteMs, reason: 'slow link' } });
  const all = [missing('db', 'catching-up', 6), missing('brief', 'failing', 0), missing('new', 'copying', 60)];
  const ledger = {
    listVms: async () => all.map(({ vm }) => ({ vm, owner: 'h1', phase: 'owned', spec: {}, protection: {} })),
    readReports: async () => all.map((status) => ({ vm: status.vm, kind: 'current', status })),
  };
  for (const _ of [1, 2]) await recordMissedRpos({ ...api.server.services, backend: { ledger: async () => ledger } as never });
  api.clock.aheadMs += minuteMs;
  await expect.poll(mail.messages, patiently).toMatchObject([{ subject: 'NovaCron: replication of db failed' }]);
  expect((await mail.messages())[0]!.text.match(/slow link/g)).toHaveLength(1);
});

it('sends each message once from three servers, and goes on as they stop', async () => {
  const postgres = await startPostgres();
  onTestFinished(() => postgres.close());
  const [{ databasePath }, cluster, mail] = [await postgres.addUser(), await apiCluster(), await startMailServer()];
  const servers = [];
  for (const name of 'abc') servers.push(await cluster.start(name, { databasePath }));
  expect((await servers[0]!.admin('PUT /v1/email', mail.settings)).status).toBe(200);
  for (const [index, { services: { audit, positions }, stop }] of servers.entries()) {
    await audit.append(failed(`vm-${index}`));
    await audit.refresh();
    cluster.clock.aheadMs += 16 * minuteMs;
    await expect.poll(async () => (await mail.messages()).length, patiently).toBeGreaterThan(index);
    await expect.poll(() => audit.size - positions.of('email-next').get('ops@example.net')!, patiently).toBe(0);
    await stop();
  }
  expect((await mail.messages()).map(({ subject }) => subject)).toEqual([0, 1, 2].map((at) => `NovaCron: backup of vm-${at} failed`));
});
