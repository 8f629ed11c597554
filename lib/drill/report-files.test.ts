import { hash, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { failureReport } from '../../contracts/failures.ts';
import { vmName, type Role } from '../../contracts/identity.ts';
import { judgeSiteDrill, type DrillReport } from '../../contracts/recovery/drill.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import { canonicalJson } from '../canonical-json.ts';
import { createAuthority, issueCertificate } from '../pki/certificates.ts';
import { readRoots } from '../pki/roots.ts';
import { verifyReportFile, writeReportFiles } from './report-files.ts';
import { embeddedReport } from './report-page.ts';
import { cosignReport, signReport, verifyReport } from './signature.ts';

const directory = mkdtempSync(join(tmpdir(), 'novacron-drill-'));
afterAll(() => rmSync(directory, { recursive: true }));

const nowMs = Date.now();
const markup = '</script><img src=x onerror="alert(1)"> & \'é\'';
const plan = recoveryPlan.parse(
  { name: 'shop', repository: 'offsite', vms: [{ name: 'db', checks: [{ console: markup }] }] });
const vm = vmName('db');
const report: DrillReport = {
  version: 1, id: markup, plan, outcome: 'failed', startedAtMs: nowMs, endedAtMs: nowMs + 9_000,
  sites: [judgeSiteDrill(plan, {
    site: markup, notes: { z: markup, [markup]: '1' }, leftovers: [markup], failure: null,
    timeline: [{ vm, name: markup, startedAtMs: nowMs, endedAtMs: nowMs + 5, passed: false }],
    vms: [{
      vm, passed: false, point: { id: markup, takenAtMs: nowMs }, achievedRpoMs: 1, achievedRtoMs: null,
      checks: [{ check: markup, passed: false, detail: markup }], verified: true,
      failure: failureReport('restore/unhealthy', markup),
    }],
  })],
};

async function written(name: string, role: Role, signed = report) {
  const dir = join(directory, name);
  const { caPem } = await createAuthority({ dir, nowMs });
  const tls = await issueCertificate({ dir, identity: { role, name: 'one' }, addresses: [], nowMs });
  const files = await writeReportFiles(dir, { report: signed, signature: await signReport(signed, tls) });
  return { json: files[0] ?? '', page: files[1] ?? '', authority: [new X509Certificate(caPem)], tls };
}

it('verifies a page that release 0.2.0 has rendered', async () => {
  const folder = join(import.meta.dirname, '../../test/compat/0.2.0');
  const authority = [new X509Certificate(readFileSync(join(folder, 'drill-authority.crt')))];
  expect(await verifyReportFile(join(folder, 'drill-report.html'), authority)).toMatchObject({ signer: 'control/one' });
});

it('verifies both files, and shows text as text', async () => {
  const { json, page, authority } = await written('good', 'control');
  for (const file of [json, page]) {
    expect(await verifyReportFile(file, authority)).toMatchObject({ report, signer: 'control/one' });
  }
  const text = readFileSync(page, 'utf8');
  expect(text).not.toContain('<img');
  expect(text.match(/<\/script>/g)).toHaveLength(1);
});

it('verifies a reformatted report, also of release 0.2.0', async () => {
  const { json, authority } = await written('reformatted', 'control');
  const folder = join(import.meta.dirname, '../../test/compat/0.2.0');
  const roots = [...authority, ...readRoots(join(folder, 'drill-authority.crt'))];
  const released = embeddedReport(readFileSync(join(folder, 'drill-report.html'), 'utf8'))!;
  for (const text of [readFileSync(json, 'utf8'), released]) {
    const indented = JSON.stringify(JSON.parse(text), null, '\t').replaceAll('\n', '\r\n');
    const respelled = indented.replaceAll('/', '\\/').replace(/"endedAtMs": \d+/, '$&.0E+0');
    for (const form of [canonicalJson(JSON.parse(text)), `\ufeff ${respelled}\n\n`]) {
      writeFileSync(json, form);
      expect((await verifyReportFile(json, roots)).signer).toBe('control/one');
    }
  }
});

it.each([
  ['json', '"outcome": "failed"', '"outcome": "passed"', 'changed after it was signed'],
  ['page', '"outcome":"failed"', '"outcome":"passed"', 'changed after it was signed'],
  ['page', '>failed</span>', '>passed</span>', 'differs from the signed report'],
  ['json', '"outcome"', '"outcome": "passed", "outcome"', 'a key appears twice'],
  ['json', '"report"', '"report": {}, "\\u0072eport"', 'a key appears twice'],
  ['page', '"outcome"', '"outcome":"passed","outcome"', 'differs from the signed report'],
  ['json', '"signature"', '"other"', 'not a signed drill report'],
  ['json', 'BEGIN CERTIFICATE', 'BEGIN', 'certificate is damaged'],
] as const)('refuses an edited %s: %s', async (kind, from, to, reason) => {
  const files = await written('edited', 'control');
  writeFileSync(files[kind], readFileSync(files[kind], 'utf8').replace(from, to));
  await expect(verifyReportFile(files[kind], files.authority)).rejects.toThrow(reason);
});

it('refuses another authority, another role and a time outside the certificate', async () => {
  const byHost = await written('host', 'host');
  const late = await written('late', 'control', { ...report, endedAtMs: nowMs + 1e11 });
  await expect(verifyReportFile(late.json, byHost.authority)).rejects.toThrow('another authority');
  await expect(verifyReportFile(byHost.json, byHost.authority)).rejects.toThrow('not a control worker');
  await expect(verifyReportFile(late.json, late.authority)).rejects.toThrow('not valid at the time');
});

it('carries an ML-DSA signature that cannot be removed, and whose key can be required', async () => {
  const { json, authority, tls } = await written('both', 'control');
  const mlDsa = await cosignReport(report, tls);
  const signed = async (one: DrillReport) => ({ report: one, signature: await signReport(one, tls) });
  const good = await signed({ ...report, mlDsa });
  const keyId = hash('sha256', Buffer.from(mlDsa.publicKey, 'base64'));
  expect(verifyReport(good, authority, keyId).mlDsa).toEqual({ state: 'verified', keyId });
  expect(() => verifyReport({ ...good, report }, authority)).toThrow('changed after it was signed');
  expect(() => verifyReport(good, authority, 'ab')).toThrow('another ML-DSA key');
  // What somebody could write who has broken Ed25519.
  const forged = await signed({ ...report, mlDsa, outcome: 'passed' });
  expect(() => verifyReport(forged, authority)).toThrow('ML-DSA signature is wrong');
  await expect(verifyReportFile(json, authority, keyId)).rejects.toThrow('no ML-DSA signature');
});
