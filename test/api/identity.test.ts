/** Who may call what. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { certificateToken } from '../../client/api/api-caller.ts';
import { revokeCertificates } from '../../lib/pki/revocation.ts';
import { loadPolicy } from '../../runners/api/identity/policy.ts';
import type { Operation } from '../../runners/api/operation.ts';
import { operations } from '../../runners/api/operations/index.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';
import { sender } from './requests.ts';
import type { Send } from './requests.ts';

let api: LocalApi;
beforeAll(async () => {
  api = await localApi();
  for (const name of ['shop', 'blog']) await api.admin(`PUT /v1/projects/${name}`, {});
  await api.addVm('db', { project: 'shop' });
});
afterAll(() => api.close());

const values: Record<string, string> = { vm: 'db', migration: 'db', host: 'h1', cloud: 'aws:x', proposal: '0123456789ab' };
const routeOf = ({ route }: Operation): string =>
  route.replace(/{(\w+)}/g, (_, name: string) => values[name] ?? 'shop');
/** An operation's project is in Temporal; test/e2e/api.test.ts covers those routes. */
const walked = operations.filter(({ path }) => !path.includes('{operation}'));

/** The ids of the operations that do not answer with this status. */
async function notAnswering(status: number, send: Send, rows = walked): Promise<string[]> {
  const answers = await Promise.all(rows.map((row) => send(routeOf(row))));
  return rows.filter((_, index) => answers[index]?.status !== status).map(({ id }) => id);
}

const refusalOf = async (token: string): Promise<string> => {
  const { body } = await sender(api.url, token)('GET /v1/vms');
  expect(body).toMatchObject({ status: 401, code: 'api/unauthenticated' });
  return body.detail;
};

describe('every route', () => {
  it('needs an identity, except health and sign-in', async () => {
    expect(await notAnswering(401, api.anonymous, [...operations]))
      .toEqual(['getHealth', 'finishOidc', 'startDeviceFlow', 'pollDeviceFlow', 'receiveLogout', 'startOidc', 'signIn', 'getSignIn']);
  });

  it('refuses a viewer unless it only reads', async () => {
    const viewer = sender(api.url, await api.token({ role: 'viewer' }));
    expect(await notAnswering(403, viewer, walked.filter(({ method }) => method !== 'GET')))
      .toEqual(['diffFiles', 'planExperiment', 'startDeviceFlow', 'pollDeviceFlow', 'receiveLogout', 'signIn', 'signOut', 'showStandby', 'compareSpec']);
    expect((await viewer('GET /v1/tokens')).body.detail).toMatch(/only the role viewer/);
  });

  it('refuses another project\'s operator, whose lists are empty', async () => {
    const stranger = sender(api.url, await api.token({ role: 'operator', project: 'blog' }));
    const open = await notAnswering(403, stranger,
      walked.filter(({ access }) => access !== 'public' && access !== 'self'));
    expect(open.filter((id) => !id.startsWith('list'))).toEqual(['reportChargeback', 'exportFocus', 'reportOversized']);
    expect(open).toEqual(walked.filter(({ inProjects, path }) => inProjects && !path.includes('{'))
      .map(({ id }) => id));
    expect((await stranger('GET /v1/vms')).body.items).toEqual([]);
    expect((await stranger('GET /v1/projects')).body.items).toMatchObject([{ name: 'blog' }]);
    expect((await stranger('GET /v1/vms/db')).body.detail).toMatch(/it has no role for this$/);
  });

  it('lets a project\'s operator use its VMs, but not send them elsewhere', async () => {
    const member = sender(api.url, await api.token({ role: 'operator', project: 'shop' }));
    expect((await member('GET /v1/vms')).body.items).toMatchObject([{ vm: 'db', project: 'shop' }]);
    for (const body of [{ to: 'aws:eu-west-1' }, { to: 'west/h1', at: '127.0.0.1:1' }]) {
      expect((await member('POST /v1/vms/db/migrate', body)).status).toBe(403);
    }
  });

  it('refuses an operator what is for admins', async () => {
    const operator = sender(api.url, await api.token({ role: 'operator' }));
    const forAdmins = walked.filter(({ access }) => access === 'administer');
    expect(await notAnswering(403, operator, forAdmins)).toEqual([]);
    expect((await operator('POST /v1/hosts/h2/cordon')).body).toEqual({ changed: true });
  });
});

describe('tokens', () => {
  it('are refused when forged, expired or revoked, and are not stored', async () => {
    const token = await api.token({ name: 'short', role: 'viewer', valid: '1min' });
    expect(readFileSync(join(api.dir, 'state/tokens.json'), 'utf8')).not.toContain(token);
    expect(await refusalOf(`${token}x`)).toMatch(/unknown or revoked/);
    expect(await refusalOf('nonsense')).toBe('this is not an API token, which starts with nct_');
    expect(await refusalOf('novacron-join-v1.e30')).toMatch(/a join token, not an API token/);
    api.clock.aheadMs = 61_000;
    expect(await refusalOf(token)).toMatch(/short expired at/);
    api.clock.aheadMs = 0;
    expect((await api.admin('POST /v1/tokens', { name: 'short', role: 'admin' })).status).toBe(409);
    await api.admin('DELETE /v1/tokens/short');
    expect(await refusalOf(token)).toMatch(/unknown or revoked/);
  });

  it('of certificates need a valid operator of this cluster, and its key', async () => {
    const other = await localApi();
    onTestFinished(other.close);
    expect(await refusalOf(await certificateToken(other.tls))).toMatch(/not from this cluster/);
    expect(await refusalOf(await certificateToken({ ...api.tls, keyPath: other.tls.keyPath })))
      .toMatch(/signature/);
    expect(await refusalOf(await certificateToken(await api.issue({ role: 'codec', name: 'ui' }))))
      .toMatch(/not an operator's/);
    const bob = await certificateToken(await api.issue({ role: 'operator', name: 'bob' }));
    await revokeCertificates(
      { dir: api.dir, of: { identity: 'operator/bob' }, reason: 'left', nowMs: Date.now() });
    await expect.poll(async () => (await sender(api.url, bob)('GET /v1/vms')).body.detail,
      { timeout: 10_000 }).toMatch(/revoked/);
  });
});

it('keeps a session in an HttpOnly cookie, which other sites cannot use', async () => {
  const token = await api.token({ name: 'page', role: 'operator' });
  const { headers } = await api.anonymous('POST /v1/session', { token });
  expect(headers.get('set-cookie')).toMatch(/HttpOnly; SameSite=Strict/);
  const cookie = headers.get('set-cookie')!.split(';')[0]!;
  const cordon = async (origin: string) =>
    (await api.anonymous('POST /v1/hosts/h1/cordon', {}, { cookie, origin })).body;
  expect(await cordon('http://other.example')).toMatchObject({ code: 'api/cross-site' });
  expect(await cordon('null')).toMatchObject({ code: 'api/cross-site' });
  expect(await cordon(api.url)).toEqual({ changed: true });
  await api.admin('POST /v1/hosts/h1/uncordon');
  await api.admin('DELETE /v1/tokens/page');
  expect(await cordon(api.url)).toMatchObject({ status: 401 });
});

describe('added policies', () => {
  const ask = (text: string, id: string, role: 'viewer' | 'admin', vm?: string) =>
    loadPolicy(operations, text)({
      principal: { name: 'token:monitor', grants: [{ role }] }, project: undefined, vm,
      action: operations.find((row) => row.id === id)!,
    });

  it('work as the manual shows', () => {
    const manual = readFileSync(new URL('../../docs/operations/access.md', import.meta.url), 'utf8');
    const [, text = ''] = /```cedar\n([^`]+)/.exec(manual) ?? [];
    expect(ask(text, 'deleteVm', 'admin', 'prod-db')).toBe('a policy forbids it');
    expect(ask(text, 'deleteVm', 'admin', 'db')).toBeNull();
    expect(ask(text, 'cordonHost', 'viewer')).toBeNull();
  });

  it.each([
    '\nforbid (principal, action == Action::"deleteVM", resource);',
    '\nforbid (principal, action, resource) when { context.vm == "db" };',
    '\nforbid (principal, action resource);',
  ])('are refused at load: %s', (text) => {
    expect(() => loadPolicy(operations, text)).toThrow(/policy: line 2: /);
  });

  it('deny when they fail', () => {
    const overflow = 'forbid (principal, action, resource) when { 9223372036854775807 + 1 > 0 };';
    expect(ask(overflow, 'listVms', 'admin')).toMatch(/the policy failed/);
  });
});
