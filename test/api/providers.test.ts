/** The manual's configuration for each provider, against the claims that the provider documents. */
import { describe, expect, it } from 'vitest';
import { configOf, localProvider } from './local-provider.ts';

const admin = [{ role: 'admin' }];

describe('Google', () => {
  const google = (email: object) => ({
    isInIdToken: true, isBasicLiteral: true, callback: '&authuser=0&hd=example.net&prompt=consent',
    scopes: { openid: { hd: 'example.net' }, email: { email: 'ann@example.net', ...email } },
  } as const);

  it('gives roles by domain and by verified address', async () => {
    const { signIn } = await localProvider(configOf('Google'), google({ email_verified: true }));
    expect(await signIn()).toEqual({ name: 'oidc:ann@example.net', grants: [{ role: 'viewer' }, ...admin] });
  });

  it('gives none for an unverified address', async () => {
    const { signIn } = await localProvider(configOf('Google'), google({ email_verified: false }));
    expect((await signIn()).grants).toEqual([{ role: 'viewer' }]);
  });

  it('names the setting when the client is refused', async () => {
    const { signIn } = await localProvider({ ...configOf('Google'), clientAuthMethod: 'client_secret_basic' }, google({}));
    expect((await signIn()).detail).toMatch(/invalid_client.*oidc.clientAuthMethod/);
  });
});

describe('Okta', () => {
  const okta = { scopes: { profile: { preferred_username: 'ann' }, groups: { groups: ['Everyone', 'vm-admins'] } } };

  it('has the claims only at its userinfo endpoint', async () => {
    const { signIn } = await localProvider(configOf('Okta'), okta);
    expect(await signIn()).toEqual({ name: 'oidc:ann', grants: admin });
  });

  it.each([
    ['openid', 'detail', /no claim preferred_username.*oidc.scope/],
    ['openid profile', 'whyNoRole', /no claim groups.*oidc.scope/],
  ])('says what the scope "%s" lacks', async (scope, field, text) => {
    const { signIn } = await localProvider({ ...configOf('Okta'), scope }, okta);
    expect((await signIn())[field]).toMatch(text);
  });

  it('passes on why the provider refused', async () => {
    const { signIn } = await localProvider(configOf('Okta'), { callback: '&error_uri=x' });
    expect((await signIn({ isCancelled: true })).detail).toMatch(/access_denied: End-User aborted/);
  });
});

describe('Keycloak', () => {
  const roles = { realm_access: { roles: ['offline_access', 'vm-admins'] } };
  const user = { aud: 'novacron', typ: 'Bearer', preferred_username: 'ann' };

  it('has realm roles nested, and only in the access token', async () => {
    const { signIn, bearing } = await localProvider(configOf('Keycloak'), {
      isInIdToken: true, scopes: { profile: { preferred_username: 'ann' } }, accessToken: roles,
      callback: '&session_state=1',
    });
    expect(await signIn()).toEqual({ name: 'oidc:ann', grants: admin });
    expect(await bearing({ ...user, ...roles })).toEqual({ name: 'oidc:ann', grants: admin });
  });

  it('finds claims whose own names have dots', async () => {
    const { bearing } = await localProvider({ ...configOf('Keycloak'), groupsClaim: 'resource_access.vms.example.roles' });
    for (const claims of [{ resource_access: { 'vms.example': roles.realm_access } },
      { 'resource_access.vms.example.roles': 'vm-admins' }]) {
      expect((await bearing({ ...user, ...claims })).grants).toEqual(admin);
    }
  });

  it('does not take a group\'s path for its name, and says so with each refusal', async () => {
    const { bearing } = await localProvider({ ...configOf('Keycloak'), groupsClaim: 'groups' });
    expect(await bearing({ ...user, groups: ['/vm-admins'] }, 'GET /v1/vms')).toMatchObject({
      status: 403, detail: expect.stringMatching(/groups has "\/vm-admins", which no entry of oidc.grants names exactly/) });
  });

  it('refuses an ID token that also has the audience of the API', async () => {
    const { bearing } = await localProvider(configOf('Keycloak'));
    const claims = { ...user, ...roles, aud: ['novacron-web', 'novacron'] };
    expect((await bearing({ ...claims, typ: 'ID' })).detail).toMatch(/an ID token/);
    expect((await bearing(claims)).grants).toEqual(admin);
  });
});

describe('Entra ID', () => {
  const user = () => ({ aud: configOf('Entra ID')['clientId'], oid: 'o1', roles: ['vm-admins'] });

  it('gives roles by app role, to users and to applications, but not for an ID token', async () => {
    const { signIn, bearing } = await localProvider(configOf('Entra ID'),
      { isInIdToken: true, scopes: { openid: { roles: ['vm-admins'] }, profile: { oid: 'o1' } } });
    for (const session of [signIn(), bearing({ ...user(), scp: 'use' }), bearing({ ...user(), azpacr: '1' })]) {
      expect(await session).toEqual({ name: 'oidc:o1', grants: admin });
    }
    expect(await bearing(user())).toMatchObject({ status: 401, detail: expect.stringMatching(/an ID token/) });
    expect((await bearing({ ...user(), iss: 'https://sts.example/t/' })).detail).toMatch(/"iss".*sts\.example/);
  });

  it('says that a user has too many groups, also in the audit log', async () => {
    const { signIn, bearing, api } = await localProvider({ ...configOf('Entra ID'), groupsClaim: 'groups' },
      { isInIdToken: true, scopes: { profile: { oid: 'o1', hasgroups: true } } });
    expect((await signIn()).whyNoRole).toMatch(/too many groups/);
    expect((await api.admin('GET /v1/audit?action=signIn')).body.items[0].detail).toMatch(/too many groups/);
    expect((await bearing({ ...user(), scp: 'use', _claim_names: { groups: 'src1' } })).whyNoRole)
      .toMatch(/too many groups/);
  });
});

it('refuses ID tokens on request, and still takes a plain access token', async () => {
  const { bearing } = await localProvider({ audience: 'api', clientId: 'web', device: { clientId: 'cli' }, grants: [], acceptIdTokens: false });
  for (const claims of [{ aud: ['api', 'web'] }, { aud: ['api', 'cli'] }, { nonce: 'n' }, { at_hash: 'h' }, { typ: 'ID' }]) {
    expect((await bearing({ aud: 'api', ...claims })).detail).toMatch(/an ID token/);
  }
  expect((await bearing({ aud: 'api' })).name).toBe('oidc:u1');
});

it('behaves like release 0.2.0 by default, and warns', async () => {
  const { bearing, api } = await localProvider({ audience: 'web', clientId: 'web', groupsClaim: 'email',
    grants: [{ group: 'ann@example.net', role: 'admin' }] });
  expect((await bearing({ aud: 'web', nonce: 'n', email: 'ann@example.net', email_verified: false })).grants).toEqual(admin);
  expect(api.warnings.join('\n')).toMatch(/oidc.acceptIdTokens[^]*oidc.groupsClaim/);
});
