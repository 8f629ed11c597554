/** An authority that was restored from a copy, and what its hosts know of the time since. */
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { followCluster, renewCertificate } from '../../lib/pki/authority-client.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { createAuthority, issueCertificate, listCertificates } from '../../lib/pki/certificates.ts';
import type { IssuedFiles } from '../../lib/pki/certificates.ts';
import { createJoinToken, parseJoinToken } from '../../lib/pki/join-token.ts';
import { addGap } from '../../lib/pki/record-gaps.ts';
import { createRevocationList, openRevocationList, packRevocations, revokeCertificates } from '../../lib/pki/revocation.ts';

const dayMs = 86_400_000;
const cluster = { temporal: { address: '127.0.0.1:7430', namespace: 'default' }, ledger: { address: '127.0.0.1', port: 7400, others: [] } };
let [root, lost, dir] = ['', '', ''];
let authority: Awaited<ReturnType<typeof serveAuthority>>;
let early: IssuedFiles;

const endpoint = () => ({ address: '127.0.0.1', port: authority.port });
const issue = (name: string, daysAgo: number, by = lost) =>
  issueCertificate({ dir: by, outDir: join(root, 'out'), identity: { role: 'host', name }, addresses: [], nowMs: Date.now() - daysAgo * dayMs });
const renew = (material: IssuedFiles) => renewCertificate({ endpoint: endpoint(), material, nowMs: Date.now() });
const listOf = (of: string) => openRevocationList({ path: join(of, 'revoked.json'), caPath: join(of, 'ca.pem') });
const revoke = (at: string, of: { serial: string } | { identity: string }) => revokeCertificates({ dir: at, of, reason: 'test', nowMs: Date.now() });
const newToken = async () => parseJoinToken((await createJoinToken({ dir, host: null, addresses: [], endpoint: endpoint(), nowMs: Date.now() })).token);
const follow = async (material: IssuedFiles, token = newToken(), from = lost) =>
  followCluster({ token: await token, material, revoked: packRevocations(readFileSync(join(from, 'revoked.json'), 'utf8')) });

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'restored-'));
  [lost, dir] = [join(root, 'lost'), join(root, 'restored')];
  await createAuthority({ dir: lost, nowMs: Date.now() - 100 * dayMs });
  await createRevocationList({ dir: lost, nowMs: 0 });
  early = await issue('early', 85);
  cpSync(lost, dir, { recursive: true });
  await addGap(dir, { fromMs: Date.now() - 80 * dayMs, untilMs: Date.now() });
  authority = await serveAuthority({ dir, address: '127.0.0.1', port: 0, now: Date.now, cluster });
});
afterEach(async () => {
  await authority.close();
  rmSync(root, { recursive: true });
});

it('renews a certificate from after the backup, but no other that it has no record of', async () => {
  expect(await renew(await issue('late', 70))).toMatchObject({ isRenewed: true });
  await expect(renew(await issue('forged', 83))).rejects.toMatchObject({ code: 'link/refused' });
  expect((await listCertificates(dir)).filter(({ identity }) => identity.name === 'late')).toHaveLength(2);
});

it("adds a host's revocations to its own, also for a key that it has renewed meanwhile", async () => {
  const [late, other] = [await issue('late', 1), await issue('other', 1, dir)];
  await revoke(lost, { identity: 'host/early' });
  await revoke(dir, { identity: 'host/other' });
  const renewed = await renew(early);
  expect(await follow(late)).toEqual(cluster);
  expect(listOf(dir).revokedSerials().toSorted()).toEqual([early, renewed, other].map(({ serial }) => serial).toSorted());
  expect(listOf(dir).issuedAtMs()).toBeGreaterThan(listOf(lost).issuedAtMs());
});

it("lets many hosts follow with one token, but not with a wrong one or another authority's list", async () => {
  const token = newToken();
  for (const host of [early, await issue('late', 1)]) expect(await follow(host, token)).toEqual(cluster);
  await expect(follow(early, token.then((one) => ({ ...one, secret: 'a'.repeat(43) })))).rejects.toMatchObject({ code: 'link/refused' });
  const foreign = join(root, 'foreign');
  await createAuthority({ dir: foreign, nowMs: Date.now() });
  await createRevocationList({ dir: foreign, nowMs: Date.now() });
  await expect(follow(early, token, foreign)).rejects.toMatchObject({ code: 'input/invalid' });
});

it('revokes by serial what it has never seen, which an authority with all its records refuses', async () => {
  const late = await issue('late', 70);
  expect(await revoke(dir, { serial: late.serial })).toEqual([late.serial]);
  await expect(renew(late)).rejects.toMatchObject({ code: 'certificate/revoked' });
  await expect(revoke(lost, { serial: '4'.repeat(32) })).rejects.toMatchObject({ code: 'input/invalid' });
});
