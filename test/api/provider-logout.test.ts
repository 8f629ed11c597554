/** Back-channel logout, as oidc-provider sends it. */
import { expect, it } from 'vitest';
import { storedLogin } from './local-logins.ts';
import { browser, configOf, localProvider } from './local-provider.ts';

const open = () => localProvider(configOf('Keycloak'),
  { scopes: { profile: { preferred_username: 'ann', realm_access: { roles: ['vm-admins'] } } } });
const logout = { aud: 'novacron-web', events: { 'http://schemas.openid.net/event/backchannel-logout': {} } };

it('ends the session and the login of one session at the provider', async () => {
  const { api, signIn, logIn, signOut } = await open();
  const desk = browser();
  const phone = browser();
  await signIn({ visit: desk });
  await signIn({ visit: phone });
  await logIn({ visit: desk });
  const login = await storedLogin(api);
  await signOut(desk);
  expect((await desk(`${api.url}/v1/session`)).status).toBe(401);
  expect((await login.send('GET /v1/session')).status).toBe(401);
  expect((await phone(`${api.url}/v1/session`)).status).toBe(200);
  await expect.poll(login.isRevoked, { timeout: 30_000 }).toBe(true);
  expect((await api.admin('GET /v1/audit?action=receiveLogout')).body.items[0])
    .toMatchObject({ actor: 'oidc:ann', outcome: 'succeeded', changes: [{ from: expect.stringContaining('of oidc:ann') }] });
});

it('takes only a recent logout token, and ends no later session with it', async () => {
  const { api, signIn, sign, bearing } = await open();
  const post = async (token: string) => (await api.anonymous('POST /v1/oidc/logout', `logout_token=${token}&other=1`)).body;
  await signIn();
  for (const wrong of [{ aud: 'other' }, { iss: 'other' }, { events: {} }, { nonce: 'n' }, { sub: undefined }, { iat: 1 }, { exp: 1 }]) {
    expect(await post(await sign({ ...logout, ...wrong })), JSON.stringify(wrong)).toMatchObject({ status: 400 });
  }
  expect(await post(await sign({ ...logout, sub: 'u2' }))).toEqual({ changed: false });
  const token = await sign({ ...logout, exp: undefined });
  expect(await post(token.slice(0, -4))).toMatchObject({ status: 400 });
  expect(await post(token)).toEqual({ changed: true });
  api.clock.aheadMs = 60_000;
  await signIn();
  expect(await post(token)).toEqual({ changed: false });
  expect((await bearing({ ...logout, aud: 'novacron' })).detail).toMatch(/a logout token/);
});
