/** Control tokens and their bundles, against a real endpoint. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { hostName, type HostName, type Identity } from '../../contracts/identity.ts';
import { enrolHost, fetchControlBundle } from '../../lib/pki/authority-client.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { bundlePath, createJoinToken, parseJoinToken, removeExpiredBundles } from '../../lib/pki/join-token.ts';

const dir = mkdtempSync(join(tmpdir(), 'control-token-'));
await createAuthority({ dir, nowMs: Date.now() });
const server = await serveAuthority({ dir, address: '127.0.0.1', port: 0, now: Date.now });
afterAll(async () => {
  await server.close();
  rmSync(dir, { recursive: true });
});
const control = { bundle: randomBytes(1_000_001), key: randomBytes(32) };
const issue = (identity: Identity) => issueCertificate({ dir, identity, addresses: [], nowMs: Date.now() });

async function create(host: HostName | null, more: object = {}) {
  const endpoint = { address: '127.0.0.1', port: server.port };
  const made = await createJoinToken({ dir, host, addresses: [], endpoint, nowMs: Date.now(), control, ...more });
  return { ...made, text: made.token, token: parseJoinToken(made.token) };
}

it('gives the bundle to the machine that enrolled with the token, until it expires', async () => {
  const { token, text, expiresAtMs } = await create(hostName('c2'));
  expect(token.controlKey).toBe(control.key.toString('base64url'));
  expect(readFileSync(join(dir, 'tokens', `${token.id}.json`), 'utf8')).not.toContain(token.controlKey);
  const material = await enrolHost({ token: text, outDir: join(dir, 'c2') });
  await removeExpiredBundles(dir, expiresAtMs);
  expect((await fetchControlBundle({ token, material })).equals(control.bundle)).toBe(true);
  await removeExpiredBundles(dir, expiresAtMs + 1);
  expect(existsSync(bundlePath(dir, token.id))).toBe(false);
});

it('is used up by the first core host, which may repeat it', async () => {
  const { token } = await create(null);
  for (const identity of [{ role: 'host', name: 'e1', hostClass: 'edge' }, { role: 'operator', name: 'ann' }] as const) {
    await expect(fetchControlBundle({ token, material: await issue(identity) })).rejects.toThrow('ownership/role');
  }
  const material = await issue({ role: 'host', name: 'h1' });
  await fetchControlBundle({ token, material });
  await expect(fetchControlBundle({ token, material: await issue({ role: 'host', name: 'h2' }) })).rejects.toThrow('unknown or used');
  expect((await fetchControlBundle({ token, material })).length).toBe(control.bundle.length);
});

it('refuses a host token, the token of another host, and an edge token', async () => {
  const material = await issue({ role: 'host', name: 'h3' });
  await expect(fetchControlBundle({ ...await create(null, { control: undefined }), material })).rejects.toThrow('--control');
  await expect(fetchControlBundle({ ...await create(hostName('h4')), material })).rejects.toThrow('for the host h4');
  await expect(create(null, { hostClass: 'edge' })).rejects.toThrow('omit --edge');
});
