/** A drill report on disk: one JSON file and one HTML page. */
import type { X509Certificate } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { createScanner } from 'jsonc-parser';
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

const namePattern = /^([^/]+)-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)\.(?:json|html)$/;

export const isReportFile = (name: string): boolean => namePattern.test(name);
const startOf = (name: string): number => Date.parse(name.replace(namePattern, '$2-$3-$4:$5:$6'));

/** Each plan's files, oldest first. */
const byPlan = (names: readonly string[]): Map<string, string[]> =>
  Map.groupBy(names.filter(isReportFile).sort(), (name) => name.replace(namePattern, '$1'));

function oldFiles(ofPlan: readonly string[], beforeMs: number): string[] {
  const keptFromMs = [...new Set(ofPlan.map(startOf))].at(-keptCountMin) ?? -Infinity;
  return ofPlan.filter((name) => startOf(name) < Math.min(beforeMs, keptFromMs));
}

/** The days count back from each plan's newest report, so all workers find the same files. */
export const expiredReportFiles = (names: readonly string[], keptDays: number): string[] =>
  [...byPlan(names).values()]
    .flatMap((ofPlan) => oldFiles(ofPlan, startOf(ofPlan.at(-1)!) - keptDays * 86_400_000));

/** Removes one plan's reports from before a time, other than its newest ten. */
export async function removeOldReports(
  directory: string, plan: string, beforeMs: number,
): Promise<void> {
  for (const name of oldFiles(byPlan(await readdir(directory)).get(plan) ?? [], beforeMs)) {
    await rm(join(directory, name), { force: true });
  }
}

function tokenCountOf(json: string): number {
  const scanner = createScanner(json, true);
  let count = 0;
  for (scanner.scan(); scanner.getTokenOffset() < json.length; scanner.scan()) count += 1;
  return count;
}

/** Verifies either file. Of a page, also the visible text. Failure: drill/signature. */
export async function verifyReportFile(
  path: string, roots: readonly X509Certificate[], mlDsaKey?: string,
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
  const verified = verifyReport(value, roots, mlDsaKey);
  // Parsing drops the first of two equal keys, which a person or another parser may believe.
  if (!isPage && tokenCountOf(text) !== tokenCountOf(JSON.stringify(value))) {
    throw new CodedError('drill/signature',
      'it was changed after it was signed: a key appears twice');
  }
  if (!isPage || reportPage(verified) === text) return verified;
  throw new CodedError('drill/signature', 'the page differs from the signed report inside it: it '
    + 'was edited, or another version of NovaCron wrote it (then verify the JSON file)');
}
