/** A drill report on disk: one JSON file and one HTML page. */
import type { X509Certificate } from 'node:crypto';
import { mkdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import type { SignedDrillReport } from '../../contracts/recovery/drill.ts';
import { publicFileMode, replaceFile } from '../atomic-file.ts';
import { embeddedReport, reportPage } from './report-page.ts';
import { verifyReport } from './signature.ts';

const fileBytesMax = 32 << 20;

/** Writes `PLAN-TIME.json` and `.html`, and returns their paths. */
export async function writeReportFiles(
  directory: string, { report, signature }: SignedDrillReport,
): Promise<string[]> {
  const time = new Date(report.startedAtMs).toISOString().replace(/[-:]/g, '');
  const stem = join(directory, `${report.plan.name}-${time}`);
  const files = [
    { path: `${stem}.json`, data: `${JSON.stringify({ report, signature }, null, 2)}\n` },
    { path: `${stem}.html`, data: reportPage({ report, signature }) },
  ];
  await mkdir(directory, { recursive: true });
  for (const file of files) await replaceFile({ ...file, mode: publicFileMode });
  return files.map(({ path }) => path);
}

/** Verifies either file. Of a page, also the visible text. Failure: drill/signature. */
export async function verifyReportFile(
  path: string, authority: X509Certificate,
): Promise<ReturnType<typeof verifyReport>> {
  const file = await stat(path).catch(() => null);
  if (file === null || !file.isFile() || file.size > fileBytesMax) {
    throw new CodedError('input/invalid', `${path}: not a file of at most 32 MiB`);
  }
  const text = (await readFile(path, 'utf8')).replace(/^\ufeff/, '').replaceAll('\r\n', '\n');
  const isPage = !text.trimStart().startsWith('{');
  let value: unknown = null;
  try {
    value = JSON.parse(isPage ? embeddedReport(text) ?? '' : text);
  } catch {
    // `verifyReport` refuses null as it does any other content.
  }
  const verified = verifyReport(value, authority);
  if (!isPage || reportPage(verified) === text) return verified;
  throw new CodedError('drill/signature', 'the page differs from the signed report inside it: it '
    + 'was edited, or another version of NovaCron wrote it (then verify the JSON file)');
}
