/** A drill report on disk: one JSON file and one HTML page. */
import type { X509Certificate } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import type { SignedDrillReport } from '../../contracts/recovery/drill.ts';
import { publicFileMode, replaceFile } from '../atomic-file.ts';
import { embeddedReport, reportPage } from './report-page.ts';
import { verifyReport } from './signature.ts';

const fileBytesMax = 32 << 20;

const timeText = (atMs: number): string => new Date(atMs).toISOString().replace(/[-:]/g, '');

/** Writes `PLAN-TIME.json` and `.html`, and returns their paths. */
export async function writeReportFiles(
  directory: string, { report, signature }: SignedDrillReport,
): Promise<string[]> {
  const stem = join(directory, `${report.plan.name}-${timeText(report.startedAtMs)}`);
  const files = [
    { path: `${stem}.json`, data: `${JSON.stringify({ report, signature }, null, 2)}\n` },
    { path: `${stem}.html`, data: reportPage({ report, signature }) },
  ];
  await mkdir(directory, { recursive: true });
  for (const file of files) await replaceFile({ ...file, mode: publicFileMode });
  return files.map(({ path }) => path);
}

/** So that a plan that is drilled rarely keeps its evidence. */
const keptCountMin = 10;

/** Removes one plan's reports from before a time, other than its newest ten. */
export async function removeOldReports(
  directory: string, plan: string, beforeMs: number,
): Promise<void> {
  const times = (await readdir(directory)).flatMap((name) => {
    const [, of, time] = /^(.+)-(\d{8}T\d{6}\.\d{3}Z)\.json$/.exec(name) ?? [];
    return of === plan && time !== undefined ? time : [];
  });
  for (const time of times.sort().slice(0, -keptCountMin)) {
    if (time >= timeText(beforeMs)) return;
    for (const type of ['html', 'json']) {
      await rm(join(directory, `${plan}-${time}.${type}`), { force: true });
    }
  }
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
