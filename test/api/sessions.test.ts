/** `novacron session list` and `session end`. */
import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import type { LocalApi } from './local-api.ts';
import { runCli, storedLogin } from './local-logins.ts';
import { browser, configOf, localProvider } from './local-provider.ts';
import { sender } from './requests.ts';

const claims = { preferred_username: 'ann', groups: ['vm-admins'] };

/** Ann has a browser's session and a login, and the token bob has a session. */
async function open() {
  const provider = await localProvider(configOf('Okta'), { scopes: { profile: claims, groups: {} } });
  const { api } = provider;
  const visit = browser();
  await provider.signIn({ visit });
  await provider.logIn({ visit });
  await api.anonymous('POST /v1/session', { token: await api.token({ name: 'bob', role: 'viewer' }) });
  return { ...provider, visit, login: await storedLogin(api) };
}

const list = async (api: LocalApi, ...flags: string[]): Promise<any[]> =>
  JSON.parse((await runCli(api, ['session', 'list', '--json', ...flags])).text).sessions;

it('lists the sessions and logins that still work', async () => {
  const { api } = await open();
  expect(await list(api)).toMatchObject(
    [{ user: 'oidc:ann', kind: 'browser' }, { user: 'oidc:ann', kind: 'cli' }, { user: 'token:bob', kind: 'browser' }]);
  const [bob] = await list(api, '--user', 'token:bob');
  expect(bob).toEqual({ id: expect.any(String), kind: 'browser', user: 'token:bob', address: '127.0.0.1',
    startedAtMs: expect.any(Number), expiresAtMs: bob.startedAtMs + 12 * 3_600_000 });
  await api.admin('DELETE /v1/tokens/bob');
  expect((await runCli(api, ['session', 'list'])).text).toMatch(/^SESSION.*\nbrowser-\w+ +oidc:ann .*\nlogin-\w+-ann +oidc:ann .*\n$/);
  api.clock.aheadMs += 12 * 3_600_000;
  expect(await api.server.services.identities.listSessions()).toEqual([]);
});

it('ends one session with its stream, and records whose it was', async () => {
  const { api, visit, login } = await open();
  const run = { workflowId: 'other', runId: randomUUID(), type: 'other', startTime: new Date(), raw: {}, status: { name: 'RUNNING' } };
  Object.assign(api.server.services.backend, {
    temporal: async () => ({ options: {}, workflow: { list: () => [], getHandle: () => ({ describe: async () => run }) } }),
  });
  const stream = await visit(`${api.url}/v1/operations/${Buffer.from(run.workflowId).toString('base64url')}.${run.runId}/events`);
  const [{ id }] = await list(api);
  expect((await runCli(api, ['session', 'end', id])).code).toBe(0);
  expect(await stream.text()).toContain('"running"');
  expect((await visit(`${api.url}/v1/session`)).status).toBe(401);
  expect((await login.send('GET /v1/audit?action=endSessions')).body.items[0])
    .toMatchObject({ actor: 'certificate:ann', outcome: 'succeeded', changes: [{ from: `${id} of oidc:ann` }] });
  expect(await runCli(api, ['session', 'end', id])).toMatchObject({ code: 3, text: expect.stringContaining('no session has') });
  for (const wrong of [[], ['--user', 'ann'], [id, '--user', 'oidc:ann']]) {
    expect((await runCli(api, ['session', 'end', ...wrong])).code).toBe(2);
  }
});

it('ends all of a user, refuses earlier access tokens, and shows the tokens that remain', async () => {
  const { api, login, sign } = await open();
  const program = async () => sender(api.url, await sign({ ...claims, aud: 'api://novacron' }));
  const earlier = await program();
  await earlier('POST /v1/tokens', { name: 'direct', role: 'viewer' });
  const { secret } = (await login.send('POST /v1/tokens', { name: 'by-cli', role: 'admin' })).body;
  await sender(api.url, secret)('POST /v1/tokens', { name: 'by-token', role: 'admin' });
  const { code, text } = await runCli(api, ['session', 'end', '--user', 'oidc:ann']);
  expect(text).toMatch(/token revoke.*\nTOKEN.*\ndirect .*\nby-cli .*\nby-token .*\n$/);
  expect([code, login.isRevoked()]).toEqual([0, true]);
  expect(await list(api)).toMatchObject([{ user: 'token:bob' }]);
  expect((await earlier('GET /v1/session')).body.detail).toMatch(/an admin ended/);
  api.clock.aheadMs += 2_000;
  expect((await (await program())('GET /v1/session')).status).toBe(200);
});

it('says that a certificate is not revoked while the authority is down, and revokes it later', async () => {
  const { api, login } = await open();
  await api.stopAuthority();
  expect(await runCli(api, ['session', 'end', '--user', 'oidc:ann']))
    .toMatchObject({ code: 6, text: expect.stringContaining('not revoked yet') });
  expect((await login.send('GET /v1/session')).status).toBe(401);
  await api.startAuthority();
  await expect.poll(login.isRevoked, { timeout: 30_000 }).toBe(true);
});
