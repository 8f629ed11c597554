/** Two API servers on one ledger: what they agree on, and what each does without it. */
import { expect, it } from 'vitest';
import { readRecords, writeRecord, type RecordLedger } from '../../client/ledger/records.ts';
import { CodedError } from '../../contracts/failures.ts';
import { apiIdentity } from '../../lib/pki/logins.ts';
import { sharedTiming } from '../../runners/api/shared/shared-state.ts';
import { hostA, hostB } from '../support/ledger-fixtures.ts';
import { apiCluster } from './api-cluster.ts';

const template = { spec: { memory: '1G', image: '/images/a.qcow2' } };

async function twoServers() {
  const cluster = await apiCluster();
  const link = { isCut: false };
  const [one, two] = [await cluster.start('one'), await cluster.start('two', { through: (ledger) => {
    if (link.isCut) throw new CodedError('ownership/unreachable', 'the link is cut');
    return ledger;
  } })];
  await Promise.all([one, two].map(({ services }) => services.state.sync()));
  return { ...cluster, one, two, link };
}

it('accepts a new token on the other server at once, and refuses a revoked one within two seconds', async () => {
  const { one, two, clock, ledger } = await twoServers();
  const secret = await one.token('ci');
  expect(await two.statusOf(secret)).toBe(200);
  expect(JSON.stringify(ledger.core.state.store())).not.toContain(secret.slice(4));
  const cookie = (await two.as(null)('POST /v1/session', { token: secret })).headers.get('set-cookie')!.split(';')[0]!;
  expect((await one.admin('DELETE /v1/tokens/ci')).status).toBe(200);
  expect(await one.statusOf(secret)).toBe(401);
  clock.aheadMs = sharedTiming.freshMsMax + 1;
  expect(await two.statusOf(secret)).toBe(401);
  expect((await two.as(null)('GET /v1/session', undefined, { cookie })).status).toBe(401);
});

it('forgets a token that the other server revoked right after its creation', async () => {
  const { one, two, clock } = await twoServers();
  const secret = await one.token('brief');
  await two.admin('DELETE /v1/tokens/brief');
  clock.aheadMs = sharedTiming.freshMsMax + 1;
  expect(await one.statusOf(secret)).toBe(401);
});

it('gives a name to one token, acts on an alert once, and keeps one hourly limit', async () => {
  const { one, two } = await twoServers();
  const created = await Promise.all([one, two].map(({ admin }) => admin('POST /v1/tokens', { name: 'ci', role: 'viewer' })));
  expect(created.map(({ status }) => status).toSorted()).toEqual([200, 409]);
  expect((await Promise.all([one.notify(hostA), two.notify(hostA)])).toSorted()).toEqual(['repeated', 'started']);
  expect([await one.notify(hostB), await two.notify(hostB)]).toEqual(['over-limit', 'over-limit']);
});

it('shares templates', async () => {
  const { one, two } = await twoServers();
  await one.admin('PUT /v1/templates/small', template);
  expect((await two.admin('GET /v1/templates')).body.items).toMatchObject([{ name: 'small' }]);
  expect((await two.admin('DELETE /v1/templates/small')).body).toEqual({ changed: true });
  expect((await one.admin('PUT /v1/projects/shop', { templates: ['small'] })).status).toBe(404);
});

it('ends a user\'s browser sessions on the other server too', async () => {
  const { one, two, clock } = await twoServers();
  const token = await one.token('ann');
  const cookie = (await two.as(null)('POST /v1/session', { token })).headers.get('set-cookie')!.split(';')[0]!;
  clock.aheadMs = 1;
  expect((await one.admin('POST /v1/sessions/end', { user: 'token:ann' })).body).toMatchObject({ problem: null });
  clock.aheadMs += sharedTiming.freshMsMax + 1;
  expect((await two.as(null)('GET /v1/session', undefined, { cookie })).status).toBe(401);
  expect((await two.as(null)('POST /v1/session', { token })).status).toBe(200);
});

it('signs callers in for a day without the ledger, also after a restart, and says that it is down', async () => {
  const { one, ledger, start, clock } = await twoServers();
  const secret = await one.token('ci');
  await ledger.stop();
  await one.stop();
  const again = await start('one');
  const down = { status: 503, body: { code: 'ownership/unreachable' } };
  clock.aheadMs = sharedTiming.trustedMsMax.read - 60_000;
  expect((await again.as(null)('POST /v1/session', { token: secret })).status).toBe(200);
  expect(await again.as(secret)('GET /v1/vms')).toMatchObject(down);
  expect(await again.as(secret)('GET /v1/tokens')).toMatchObject({ body: { items: [{ name: 'ci' }] } });
  expect(await again.statusOf('nct_unknown')).toBe(401);
  clock.aheadMs = sharedTiming.trustedMsMax.read + 1;
  expect(await again.as(secret)('GET /v1/session')).toMatchObject(down);
  await ledger.restart();
  await again.services.state.sync();
  expect(await again.statusOf(secret)).toBe(200);
});

it('lets a server that is cut off accept changes by a token for only a minute', async () => {
  const { one, two, link, clock } = await twoServers();
  const secret = await one.token('ci');
  await two.statusOf(secret);
  link.isCut = true;
  await one.admin('DELETE /v1/tokens/ci');
  const change = () => two.as(secret)('POST /v1/sessions/end', { id: 'browser-0123456789ab' });
  expect((await change()).body).toMatchObject({ code: 'api/unknown' });
  clock.aheadMs = sharedTiming.trustedMsMax.change + 1;
  expect((await change()).body).toMatchObject({ status: 503, detail: expect.stringMatching(/link is cut.*operator's certificate/) });
});

it('revokes a token without the ledger, and passes that on after a restart', async () => {
  const { one, two, link, clock, start } = await twoServers();
  const secret = await two.token('ci');
  link.isCut = true;
  expect((await two.admin('DELETE /v1/tokens/ci')).body).toMatchObject({ status: 503, detail: expect.stringMatching(/refuses ci from now on/) });
  expect([await two.statusOf(secret), await one.statusOf(secret)]).toEqual([401, 200]);
  await two.stop();
  await (await start('two')).services.state.sync();
  clock.aheadMs = sharedTiming.freshMsMax + 1;
  expect(await one.statusOf(secret)).toBe(401);
});

it('revokes a token again that a restored ledger has', async () => {
  const { one, ledger } = await twoServers();
  const direct = ledger.as(apiIdentity) as unknown as RecordLedger;
  const secret = await one.token('ci');
  const { name, value } = (await readRecords(direct, { of: 'token' })).records[0]!;
  await one.admin('DELETE /v1/tokens/ci');
  await writeRecord(direct, { of: 'token', name, value, ifVersion: 0 });
  await one.services.state.sync();
  expect(await one.statusOf(secret)).toBe(401);
  expect((await readRecords(direct, { of: 'token' })).records).toEqual([]);
});

it('starts one operation for a key, frees the key of a failed start, and outlives a server that died starting', async () => {
  const { one, two, clock } = await twoServers();
  let count = 0;
  const use = ({ services }: typeof one, key: string, start = async () => `operation-${count += 1}`) =>
    services.idempotencyKeys.once({ actor: 'ci', key, request: {} }, { check: async () => {}, start });
  expect(await Promise.all([use(one, 'a'), use(two, 'a')])).toEqual(['operation-1', 'operation-1']);
  await expect(use(one, 'b', () => Promise.reject(new Error('refused')))).rejects.toThrow('refused');
  expect(await use(two, 'b')).toBe('operation-2');
  await new Promise<void>((started) => { void use(one, 'c', () => new Promise(() => { started(); })); });
  const hurry = setInterval(() => { clock.aheadMs += 20_000; }, 50);
  expect(await use(two, 'c').finally(() => clearInterval(hurry))).toBe('operation-3');
  await one.services.idempotencyKeys.dropExpired(Infinity);
  expect(await use(two, 'a')).toBe('operation-4');
});
