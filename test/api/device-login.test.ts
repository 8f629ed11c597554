/** `novacron login` by the device flow, with the manual's configurations against oidc-provider. */
import { spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';
import { loginName } from '../../lib/pki/logins.ts';
import { loginArguments, runCli, storedLogin } from './local-logins.ts';
import { configOf, localProvider } from './local-provider.ts';
import type { Reply, Shape } from './local-provider.ts';
import { sender } from './requests.ts';

const googleStatuses: Record<string, number> = { authorization_pending: 428, slow_down: 403, access_denied: 403 };
const shapes = {
  'Google': {
    isInIdToken: true, isBasicLiteral: true, scopes: { email: { email: 'ann@example.net', email_verified: true } },
    reword: ({ status, body: { verification_uri: url, verification_uri_complete: _, ...rest } }) =>
      ({ status: googleStatuses[rest['error']] ?? status, body: { ...rest, verification_url: url } }),
  },
  'Okta': { scopes: { profile: { preferred_username: 'ann' }, groups: { groups: ['vm-admins'] } } },
  'Keycloak': {
    isInIdToken: true, scopes: { profile: { preferred_username: 'ann' } }, accessToken: { realm_access: { roles: ['vm-admins'] } },
  },
  'Entra ID': {
    isInIdToken: true, scopes: { openid: { roles: ['vm-admins'] }, profile: { oid: 'ann' } },
    reword: ({ status, body: { verification_uri_complete: _, error, ...rest } }) =>
      ({ status, body: { ...rest, error: error === 'access_denied' ? 'authorization_declined' : error } }),
  },
} satisfies Record<string, Shape>;

const okta = (more: Shape = {}) => localProvider(configOf('Okta'), { ...shapes.Okta, ...more });
/** Gives these replies to the first polls that are pending. */
const replying = (...replies: Reply[]): Shape =>
  ({ reword: (reply) => (reply.body['error'] === 'authorization_pending' ? replies.shift() ?? reply : reply) });
const outage = { status: 503, body: {} };

it.each(Object.entries(shapes))('%s: reports a denial, and logs in after an approval', async (name, shape) => {
  const { api, logIn } = await localProvider(configOf(name), shape);
  expect(await logIn({ isDenied: true })).toMatchObject({ code: 7, text: expect.stringContaining('was denied') });
  expect(existsSync(join(api.dir, 'home'))).toBe(false);
  expect(await logIn({ atWait: 2, flags: ['--valid', '7d'] }))
    .toMatchObject({ text: expect.stringMatching(/Logged in to \S+ as oidc:ann/), code: 0, waits: [5_000, 5_000] });
  const { send, notAfterMs } = await storedLogin(api);
  expect((await send('GET /v1/session')).body.name).toMatch(/^certificate:login-\w{8}-ann/);
  expect(notAfterMs - Date.now()).toBeLessThanOrEqual(12 * 3_600_000);
  expect((await send('GET /v1/audit?action=createLogin')).body.items[0])
    .toMatchObject({ actor: expect.stringMatching(/^oidc:ann/), outcome: 'succeeded' });
});

it('stays slower after slow_down, and backs off during an outage', async () => {
  const { logIn } = await okta(replying({ status: 403, body: { error: 'slow_down' } }, outage));
  expect(await logIn({ atWait: 4 })).toMatchObject({ code: 0, waits: [5_000, 10_000, 20_000, 10_000] });
});

it.each<[Shape, RegExp]>([
  [replying({ status: 400, body: { error: 'expired_token' } }), /the code has expired/],
  [{ reword: ({ status, body }) => ({ status, body: { ...body, expires_in: 12 } }) }, /the code has expired/],
  [replying(outage, outage, outage, outage), /status 503/],
  [replying({ status: 401, body: { error: 'invalid_client' } }), /check oidc.device.clientId/],
  [{ reword: () => ({ status: 403, body: { error_code: 'rate_limit_exceeded' } }) }, /answered rate_limit_exceeded/],
])('ends a flow that cannot succeed, case %#', async (shape, text) => {
  const { logIn } = await okta(shape);
  expect(await logIn({ atWait: Infinity })).toMatchObject({ code: 7, text: expect.stringMatching(text) });
});

it('gives no login to a user who is not an admin, and says why', async () => {
  const { logIn } = await okta({ scopes: { ...shapes.Okta.scopes, groups: { groups: ['staff'] } } });
  expect(await logIn()).toMatchObject({ code: 7, text: expect.stringContaining('groups has "staff"') });
});

it('keeps the interval for a hasty caller, and lets an approval make one login and nothing else', async () => {
  const { api, decide } = await okta();
  const { flow, verificationUrl, userCode } = (await api.anonymous('POST /v1/oidc/device')).body;
  const poll = async () => (await api.anonymous('POST /v1/oidc/device/poll', { flow })).body;
  await decide(verificationUrl, userCode);
  api.clock.aheadMs = -60_000;
  expect(await poll()).toEqual({ state: 'pending', waitMs: 5_000 });
  api.clock.aheadMs = 5_000;
  const { token } = await poll();
  expect((await poll()).code).toBe('login/failed');
  const approved = sender(api.url, token);
  expect((await approved('GET /v1/tokens')).status).toBe(401);
  expect((await api.anonymous('GET /v1/tokens', undefined, { cookie: `novacron_session=${token.slice(4)}` })).status).toBe(401);
  const logIn = async () => (await approved('POST /v1/logins', {
    publicKey: generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' }) })).status;
  expect(new Set(await Promise.all([logIn(), logIn()]))).toEqual(new Set([200, 401]));
  const log = JSON.stringify((await api.admin('GET /v1/audit')).body);
  expect([flow, token].filter((secret) => log.includes(secret))).toEqual([]);
  const starts = await Promise.all(Array.from({ length: 25 }, () => api.anonymous('POST /v1/oidc/device')));
  expect(starts.map(({ status }) => status)).toContain(429);
});

it('takes a token from a pipe, on request, or if the server has no device client', async () => {
  const { api } = await okta();
  const { api: plain } = await localProvider({ ...configOf('Okta'), device: undefined });
  for (const [on, isInputTerminal, flags] of [[api, false, []], [api, true, ['--method', 'token']], [plain, true, []]] as const) {
    const world = { isInputTerminal, readSecret: () => on.token({ role: 'admin' }) };
    expect((await runCli(on, [...loginArguments(on), ...flags], world)).text).toContain('as token:');
  }
  expect((await runCli(plain, [...loginArguments(plain), '--method', 'sso'])).text).toContain('has no oidc.device');
});

it('stops at Ctrl-C and keeps the earlier login', async () => {
  const { api, logIn } = await okta();
  await logIn();
  const cli = spawn(process.execPath, [join(installationRoot, 'cli/main.ts'), ...loginArguments(api), '--method', 'sso'],
    { env: { HOME: join(api.dir, 'home') } });
  onTestFinished(() => void cli.kill());
  expect(String(await once(cli.stderr, 'data'))).toContain('approve the code');
  cli.kill('SIGINT');
  expect(await once(cli, 'exit')).toEqual([null, 'SIGINT']);
  expect((await (await storedLogin(api)).send('GET /v1/session')).status).toBe(200);
}, 120_000);

it('makes the name of a certificate from any user\'s', () => {
  expect(['oidc:Ann.Lee@example.net', 'oidc:李', `oidc:${'a'.repeat(24)}.b`].map((user) => loginName('00000000', user).slice(15)))
    .toEqual(['ann-lee-example-net', 'user', 'a'.repeat(24)]);
});
