/** `novacron login` against the API server and the authority's endpoint. */
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, globSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { ApiCaller } from '../../client/api/api-caller.ts';
import { readCertificates } from '../../client/diagnosis/cluster-status.ts';
import { loadOperatorConfig, loginConfigPath } from '../../client/operator-config.ts';
import { logIn, logOut, serverOf } from '../../infra/cluster/login.ts';
import { renewCertificate, revokeLogin, signLogin } from '../../lib/pki/authority-client.ts';
import { issueCertificate, readCertificate } from '../../lib/pki/certificates.ts';
import { apiWithLogins } from './local-logins.ts';

const api = await apiWithLogins();
const { endpoint, published } = api;
await api.admin('PUT /v1/projects/shop', {});
afterAll(api.close);

async function login(user: string, token: string, valid = '12h') {
  const environment = { HOME: join(api.dir, user) };
  const path = loginConfigPath(environment);
  const grant = await logIn({ path, server: serverOf(null, api.url), machine: null, token, valid });
  const config = loadOperatorConfig({ flag: null, environment, workingDirectory: '/' });
  const { serial, notAfterMs } = await readCertificate(config.tls.certPath);
  return { path, grant, config, notAfterMs, isRevoked: () => api.server.services.revoked.isRevoked(serial) };
}
const newKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' }).toString();

it('gives an admin a private configuration that ends no later than the token', async () => {
  const { path, grant, config, notAfterMs } = await login('ann', await api.token({ name: 'ann', role: 'admin', valid: '1h' }));
  expect(notAfterMs - Date.now()).toBeLessThanOrEqual(3_600_000);
  expect(config.temporal.uiUrl).toBe('https://vms.example.net:7444');
  expect(new Set(globSync(join(dirname(path), '*')).map((file) => statSync(file).mode & 0o777))).toEqual(new Set([0o600]));
  expect(await new ApiCaller(config).call('GET /v1/session')).toMatchObject({ name: `certificate:${grant.name}` });
  expect((await api.admin('GET /v1/audit?action=createLogin')).body.items[0]).toMatchObject({ actor: 'token:ann', outcome: 'succeeded' });
  expect(await readCertificates(config), 'status has nothing to warn about').toEqual([]);
  await expect(renewCertificate({ endpoint, material: config.tls, nowMs: notAfterMs - 1_000 }))
    .rejects.toThrow(/not renewed/);
  await expect(new ApiCaller(config).call('POST /v1/logins', { publicKey: newKey() })).rejects.toThrow(/needs an API token/);
});

it('refuses lesser tokens and wrong input, and stores nothing', async () => {
  for (const grant of [{ role: 'viewer' }, { role: 'operator' }, { role: 'admin', project: 'shop' }]) {
    await expect(login('bob', await api.token(grant))).rejects.toMatchObject({ code: 'api/forbidden' });
  }
  for (const token of ['', 'nonsense\nmore', 'nct_wrong']) {
    await expect(login('bob', token)).rejects.toMatchObject({ code: 'login/refused' });
  }
  await expect(login('bob', await api.token({ role: 'admin' }), '8d')).rejects.toThrow(/30s to 7d/);
  expect(() => serverOf(null, 'http://192.0.2.1:7480')).toThrow(/https/);
  expect(existsSync(join(api.dir, 'bob'))).toBe(false);
});

it('is signed and revoked for the API server only, and only under the name of a login', async () => {
  const request = { name: 'login-00000000-x', publicKey: newKey(), validMs: 60_000 };
  for (const role of ['host', 'operator', 'web'] as const) {
    const material = await api.issue({ role, name: 'h2' });
    await expect(signLogin({ endpoint, material }, request)).rejects.toMatchObject({ code: 'ownership/role' });
  }
  const own = { endpoint, material: (await api.backend.config()).tls };
  await expect(signLogin(own, { ...request, name: 'ann' })).rejects.toThrow(/not the name of a login/);
  await expect(revokeLogin(own, 'ann')).rejects.toThrow(/not the name of a login/);
  await signLogin(own, request);
  await expect(signLogin(own, { ...request, name: 'login-00000001-x' })).rejects.toThrow(/new key/);
});

it('renews the page\'s certificate with its names, and files it where release 0.2.0 does not look', async () => {
  const addresses = ['192.0.2.1', 'vms.example.net'];
  const material = await issueCertificate({ dir: api.dir, identity: { role: 'web', name: 'h1' }, addresses,
    validMs: 3_600_000, nowMs: Date.now() - 3_000_000 });
  const renewed = await renewCertificate({ endpoint, material, nowMs: Date.now() });
  expect(renewed).toMatchObject({ isRenewed: true, addresses });
  const filed = await Promise.all(globSync(join(api.dir, 'issued/*.pem')).map(readCertificate));
  expect(new Set(filed.map(({ identity }) => identity.role))).toEqual(new Set(['operator', 'control', 'host']));
});

it('ends with a logout or the next login', async () => {
  const token = await api.token({ role: 'admin' });
  const [first, second] = [await login('cat', token), await login('cat', token)];
  expect([first.isRevoked(), second.isRevoked()]).toEqual([true, false]);
  expect(await logOut(second.path)).toEqual({ problem: null });
  expect([second.isRevoked(), existsSync(dirname(second.path)), await logOut(second.path)]).toEqual([true, false, null]);
});

it('ends with its token, also if the authority is down just then', async () => {
  const { config, isRevoked } = await login('dan', await api.token({ name: 'dan', role: 'admin' }));
  await api.stopAuthority();
  await api.admin('DELETE /v1/tokens/dan');
  await api.token({ name: 'dan', role: 'admin' });
  await expect(new ApiCaller(config).call('GET /v1/session')).rejects.toThrow(/the login has ended/);
  await expect(api.server.services.logins.revokeEnded()).rejects.toMatchObject({ code: 'host/unreachable' });
  published.splice(0);
  await api.startAuthority();
  await expect.poll(() => published.length, { timeout: 30_000 }).toBe(1);
  expect(isRevoked()).toBe(true);
});
