/** Joining and renewal at a real endpoint on loopback, and the warnings before an expiry. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Registry } from 'prom-client';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { statusResult } from '../../cli/commands/status.ts';
import { readCertificates } from '../../client/diagnosis/cluster-status.ts';
import { hostName } from '../../contracts/identity.ts';
import type { Role } from '../../contracts/identity.ts';
import { certificateFindings } from '../../infra/doctor/certificates.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import {
  enrolHost, fetchAuthority, joinCluster, renewCertificate,
} from '../../lib/pki/authority-client.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import {
  createAuthority, issueCertificate, lifeMsOf, listCertificates,
} from '../../lib/pki/certificates.ts';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import { createJoinToken, parseJoinToken } from '../../lib/pki/join-token.ts';
import { revokeCertificates } from '../../lib/pki/revocation.ts';
import { registerCertificateMetrics } from '../../runners/certificate-metrics.ts';

const dayMs = 86_400_000;
const cluster = {
  temporal: { address: '127.0.0.1:7430', namespace: 'default' },
  ledger: { address: '127.0.0.1', port: 7400, others: [] },
};
let root: string;
let dir: string;
let server: Awaited<ReturnType<typeof serveAuthority>>;
const endpoint = () => ({ address: '127.0.0.1', port: server.port });

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'novacron-authority-'));
  dir = join(root, 'ca');
  await createAuthority({ dir, nowMs: Date.now() - 200 * dayMs });
  server = await serveAuthority({ dir, address: '127.0.0.1', port: 0, now: Date.now, cluster });
});
afterEach(async () => {
  await server.close();
  rmSync(root, { recursive: true });
});

const aged = (days: number, role: Role = 'host', from = dir) => issueCertificate({
  dir: from, identity: { role, name: 'one' }, addresses: ['198.18.0.9'],
  nowMs: Date.now() - days * dayMs, outDir: join(root, 'tls'),
});
const renew = (material: TlsMaterial, nowMs = Date.now()) =>
  renewCertificate({ endpoint: endpoint(), material, nowMs });
const revoke = (of: { serial: string } | { identity: string }) =>
  revokeCertificates({ dir, of, reason: 'test', nowMs: Date.now() });

describe('renewal', () => {
  it.each(['host', 'operator'] as const)('keeps key, identity, addresses and life: %s', async (role) => {
    const old = await aged(61, role);
    const { identity, addresses, keyId } = old;
    const renewed = await renew(old);
    expect(renewed).toMatchObject({ isRenewed: true, identity, addresses, keyId });
    expect(lifeMsOf(renewed)).toBe(90 * dayMs);
    expect(renewed.notAfterMs).toBeGreaterThan(Date.now() + 89 * dayMs);
    expect(await renew(old)).toMatchObject({ isRenewed: false, serial: renewed.serial });
  });

  it('removes long-expired certificates, but no identity\'s newest and none that is listed as revoked', async () => {
    const [gone, listed, recent, only] = [await aged(150), await aged(140), await aged(100), await aged(150, 'control')];
    await revokeCertificates({ dir, of: { serial: listed.serial }, reason: 'test', nowMs: Date.now() - 130 * dayMs });
    await renew(await aged(61));
    const kept = new Set((await listCertificates(dir)).map(({ serial }) => serial));
    expect([gone, listed, recent, only].map(({ serial }) => kept.has(serial))).toEqual([false, true, true, true]);
  });

  it('waits for the last third, also if the client\'s clock is ahead', async () => {
    const old = await aged(59);
    expect((await renew(old)).isRenewed).toBe(false);
    expect((await renew(old, Date.now() + 5 * dayMs)).isRenewed).toBe(false);
    expect(await listCertificates(dir)).toHaveLength(2);
  });

  it('refuses a revoked certificate', async () => {
    const old = await aged(61);
    await revoke({ serial: old.serial });
    await expect(renew(old)).rejects.toMatchObject({ code: 'certificate/revoked' });
  });

  it('refuses an expired certificate, also if the client\'s clock is behind', async () => {
    const old = await aged(91);
    for (const nowMs of [Date.now(), Date.now() - 2 * dayMs]) {
      await expect(renew(old, nowMs)).rejects.toMatchObject({ code: 'certificate/revoked' });
    }
  });

  it('refuses a certificate of another authority', async () => {
    const other = join(root, 'other');
    await createAuthority({ dir: other, nowMs: Date.now() - 200 * dayMs });
    const foreign = { ...await aged(61, 'host', other), caPath: join(dir, 'ca.pem') };
    await expect(renew(foreign)).rejects.toMatchObject({ code: 'link/refused' });
  });

  it('is revoked together with the certificate that it replaced', async () => {
    const old = await aged(61);
    const { serial } = await renew(old);
    expect(await revoke({ serial: old.serial })).toEqual([old.serial, serial]);
  });
});

describe('joining with a token that names no host', () => {
  const newToken = async () => (await createJoinToken(
    { dir, host: null, addresses: [], endpoint: endpoint(), nowMs: Date.now() })).token;
  const joinAs = async (text: string, host: string, machine: string) => {
    const token = parseJoinToken(text);
    const { caPem } = await fetchAuthority(token);
    return joinCluster({ token, caPem, host: hostName(host), outDir: join(root, machine) });
  };

  it('brings settings and payload keys; only the same machine may repeat it', async () => {
    const keysPath = join(dir, 'payload-keys.json');
    await createPayloadKeys(keysPath, Date.now());
    const token = await newToken();
    const first = await joinAs(token, 'h2', 'a');
    expect(first).toMatchObject({ host: 'h2', addresses: [], cluster });
    expect(first.files).toEqual({ 'payload-keys.json': readFileSync(keysPath, 'utf8') });
    expect((await joinAs(token, 'h2', 'a')).serial).toBe(first.serial);
    await expect(joinAs(token, 'h3', 'b')).rejects.toThrow(/unknown or used/);
  });

  it('refuses a name in use, and keeps the token, until that host is revoked', async () => {
    await joinAs(await newToken(), 'h2', 'a');
    const token = await newToken();
    await expect(joinAs(token, 'h2', 'b')).rejects.toThrow(/h2 is taken/);
    await revoke({ identity: 'host/h2' });
    await expect(joinAs(token, 'h2', 'a')).rejects.toMatchObject({ code: 'certificate/revoked' });
    expect((await joinAs(token, 'h2', 'b')).host).toBe('h2');
  });

  it('gives a host whose certificate expired a new one for the same key', async () => {
    const { keyId } = await aged(91);
    const again = await joinAs(await newToken(), 'one', 'tls');
    expect(again.keyId).toBe(keyId);
    expect(again.notAfterMs).toBeGreaterThan(Date.now());
  });

  it('is not for `host join`', async () => {
    await expect(enrolHost({ token: await newToken(), outDir: root }))
      .rejects.toThrow(/novacron join/);
  });
});

describe('warnings', () => {
  it.each([[61, false], [70, true], [91, true]])('after %i days: %s', async (days, warns) => {
    const tls = await aged(days);
    const certificates = await readCertificates({ tls, certificatesDir: dir });
    const { exitCode, lines } = statusResult(
      { parts: [], hosts: [], vms: [], migrations: [], certificates }, Date.now());
    expect(exitCode).toBe(warns ? 7 : 0);
    expect(lines.some((line) => /^host\/one +expire/.test(line))).toBe(warns);
    expect(await certificateFindings(Date.now(), [join(root, 'tls')]))
      .toMatchObject([{ state: warns ? 'limited' : 'good' }]);
    const registry = new Registry();
    registerCertificateMetrics(registry, tls);
    const [seconds, overdue] = (await registry.getMetricsAsJSON()).map(({ values }) => values[0]);
    expect(Math.round((seconds?.value ?? 0) / 86_400)).toBe(90 - days);
    expect(overdue?.value).toBe(Number(warns));
  });
});
