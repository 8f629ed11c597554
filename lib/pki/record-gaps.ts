/**
 * The times of which a restored authority has no records. It signed certificates then that are
 * still in use, and files each when its holder shows it, so that it can be renewed and revoked.
 */
import type { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import { describeCertificate, issuedPath, lifeMsOf, openAuthority } from './certificates.ts';
import { isSignedBy, stageOf } from './roots.ts';

const gapFile = z.object({
  version: z.literal(1),
  /** `stage` is that of the roots in the backup. */
  gaps: z.object({ fromMs: z.number(), untilMs: z.number(), stage: z.string().optional() }).array(),
});
type Gap = z.infer<typeof gapFile>['gaps'][number];

/** The lost machine's clock may have differed from this one's. */
const marginMs = 3_600_000;
const gapPath = (dir: string): string => join(dir, 'record-gaps.json');

export const readGaps = (dir: string): readonly Gap[] => (existsSync(gapPath(dir))
  ? gapFile.parse(JSON.parse(readFileSync(gapPath(dir), 'utf8'))).gaps : []);

export async function addGap(dir: string, gap: Omit<Gap, 'stage'>): Promise<void> {
  const gaps = [...readGaps(dir), { ...gap, stage: stageOf((await openAuthority(dir)).roots) }];
  const data = `${JSON.stringify({ version: 1, gaps })}\n`;
  await writeFileAtomically({ path: gapPath(dir), data, mode: publicFileMode });
}

/** Files a certificate if this authority signed it during a gap, and otherwise does nothing. */
export async function fileIfLost(dir: string, certificate: X509Certificate): Promise<void> {
  const gaps = readGaps(dir);
  if (gaps.length === 0) return;
  if (!isSignedBy(certificate, (await openAuthority(dir)).roots)) return;
  const data = certificate.toString();
  const issued = describeCertificate(data);
  const [path, atMs] = [issuedPath(dir, issued), issued.notAfterMs - lifeMsOf(issued)];
  const isLost = gaps.some(
    ({ fromMs, untilMs }) => fromMs - marginMs <= atMs && atMs <= untilMs + marginMs);
  if (isLost && !existsSync(path)) await writeFileAtomically({ path, data, mode: publicFileMode });
}
