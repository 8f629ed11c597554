/** What the holders of certificates have told this authority during a rotation of its root. */
import { X509Certificate } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import {
  describeCertificate, issuedPath, listCertificates, openAuthority, type IssuedCertificate,
} from './certificates.ts';
import { readRevocations } from './revocation.ts';
import { isSignedBy, newestOf, phaseOf, readRetired, stageOf } from './roots.ts';

/** Running processes look at their files every 2 s. */
const loadMs = 5_000;

const holderReport = z.object({ stage: z.string(), hasNewest: z.boolean(), atMs: z.number() });
const reportsDir = (dir: string): string => join(dir, 'holders');

/** Short, so that those of 12,000 holders fit in one frame. */
export const holderIdOf = ({ keyId }: IssuedCertificate): string => keyId.slice(0, 16);

const readReport = (path: string) => readFile(path, 'utf8')
  .then((text) => holderReport.parse(JSON.parse(text))).catch(() => null);

async function* readReports(dir: string) {
  for (const holder of await readdir(reportsDir(dir)).catch(() => [])) {
    const report = await readReport(join(reportsDir(dir), holder));
    if (report !== null) yield { ...report, holder };
  }
}

/** Records that a holder has this certificate and the roots of `stage` on its disk. */
export async function noteHolder(
  dir: string, certificate: X509Certificate, stage: string, nowMs: number,
): Promise<void> {
  const { roots, caPath } = await openAuthority(dir);
  if (roots.length === 1 && readRetired(caPath).length === 0) return;
  const path = join(reportsDir(dir), holderIdOf(describeCertificate(certificate.toString())));
  const [old, hasNewest] = [await readReport(path), isSignedBy(certificate, [newestOf(roots)])];
  if (old?.stage === stage && old.hasNewest === hasNewest) return;
  await writeFileAtomically(
    { path, data: JSON.stringify({ stage, hasNewest, atMs: nowMs }), mode: publicFileMode });
}

export const forgetHolders = (dir: string): Promise<void> =>
  rm(reportsDir(dir), { recursive: true, force: true });

/** The holders that have completed this authority's present step. */
export async function readyHolders(dir: string, nowMs: number): Promise<string[]> {
  const { roots } = await openAuthority(dir);
  const [stage, needsNewest] = [stageOf(roots), phaseOf(roots) !== 'trusting'];
  const ready: string[] = [];
  for await (const report of readReports(dir)) {
    if (report.stage < stage || nowMs < report.atMs + loadMs) continue;
    if (report.hasNewest || !needsNewest) ready.push(report.holder);
  }
  return ready;
}

/** Whether a holder has reported a later step than `stage`. */
export async function isAnyHolderPast(dir: string, stage: string): Promise<boolean> {
  for await (const report of readReports(dir)) if (report.stage > stage) return true;
  return false;
}

/** The newest certificate of each key that the next step could cut off, or that lags behind. */
export async function affectedHolders(dir: string, nowMs: number): Promise<IssuedCertificate[]> {
  const { roots, caPath } = await openAuthority(dir);
  const revoked = new Set((await readRevocations(dir)).serials);
  const phase = phaseOf(roots);
  const older = phase === 'settled' ? readRetired(caPath)
    : roots.filter((root) => root !== newestOf(roots));
  const found = new Map<string, IssuedCertificate>();
  for (const one of older.length === 0 ? [] : await listCertificates(dir)) {
    if (one.notAfterMs < nowMs || revoked.has(one.serial)) continue;
    const certificate = new X509Certificate(await readFile(issuedPath(dir, one)));
    if (isSignedBy(certificate, older)) found.set(one.keyId, one);
  }
  return [...found.values()];
}
