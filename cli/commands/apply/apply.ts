/** `novacron export`, `diff`, `apply`, `drift …` and `host download-image`. */
import { existsSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from 'commander';
import type { InputOf } from '../../../client/definition.ts';
import {
  applyFiles, diffFiles, downloadImage, exportFiles, forgetApplied, getDrift,
} from '../../../client/operations/apply/apply.ts';
import { isStuck, keyOf } from '../../../contracts/apply/report.ts';
import type { ApplyReport, DriftReport, ExportedFiles } from '../../../contracts/apply/report.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { absolutePath } from '../../../lib/input-file.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { asDefault } from '../../offer.ts';
import { done, printable, table, type CommandResult } from '../../output.ts';
import { readFiles } from './files.ts';
import { authorText, headline, planLines, summaryLine } from './report-text.ts';

type Input = InputOf<typeof diffFiles>;

const tell = ({ world }: Context, lines: readonly string[]): void =>
  world.stderr.write(lines.map((line) => `${printable(line)}\n`).join(''));

/** The result keeps the plan's differences, which later rounds no longer see. */
async function runRounds(
  context: Context, input: Input, plan: ApplyReport, signal: AbortSignal,
): Promise<ApplyReport> {
  const planned = new Map(plan.changes.map((one) => [keyOf(one), one]));
  const [shown, warnings] = [new Set(plan.changes.map(headline)), new Set(plan.warnings)];
  const deleted: typeof planned = new Map();
  for (let resume: string | undefined; ;) {
    const round = await applyFiles.run(context, { ...input, resume });
    signal.throwIfAborted();
    const lines = round.changes.filter((one) => !isStuck(one) && one.state !== 'planned');
    tell(context, lines.map(headline).filter((line) => !shown.has(line) && shown.add(line)));
    context.warn?.(round.warnings.filter((text) => !warnings.has(text) && warnings.add(text)));
    for (const one of round.changes) if (one.action === 'delete') deleted.set(keyOf(one), one);
    if ((resume = round.resume) !== undefined) continue;
    const others = round.changes.filter(({ action }) => action !== 'delete');
    const changes = [...others, ...deleted.values()].map((one) => {
      const { differences, operations } = planned.get(keyOf(one)) ?? one;
      return { ...one, differences, operations };
    });
    return { ...round, changes, warnings: [...warnings] };
  }
}

/** Shows the plan, and carries it out. */
export async function applyTexts(
  context: Context, input: Input, { yes = false } = {},
): Promise<CommandResult> {
  const plan = await diffFiles.run(context, input);
  context.warn?.(plan.warnings);
  // With nothing to do, the result repeats the plan's summary.
  const hasWork = plan.changes.some(({ state }) => state === 'planned');
  tell(context, hasWork ? [...planLines(plan), ''] : planLines(plan).slice(0, -1));
  if (!yes && plan.changes.some(({ state, action, deletedDisks }) =>
    state === 'planned' && (action === 'delete' || deletedDisks !== undefined))) {
    throw new CodedError('input/invalid', 'this deletes what the plan lists; add --yes');
  }
  const agreed = { ...input, prune: input.prune && yes };
  const report =
    await context.untilInterrupted((signal) => runRounds(context, agreed, plan, signal));
  if (report === null) {
    return { exitCode: exitCodes.interrupted, fields: {},
      lines: ['', 'the running steps continue; repeat the command for the others'] };
  }
  const stuck = report.changes.filter(isStuck);
  return {
    exitCode: stuck.length === 0 ? exitCodes.ok : exitCodes.moveFailed,
    fields: report, lines: [...stuck.map(headline), summaryLine(report)],
  };
}

async function writeExport(
  context: Context, result: ExportedFiles, { folder, force }: { folder?: string; force?: true },
): Promise<CommandResult> {
  const { files, count, warnings } = result;
  context.warn?.(warnings);
  if (folder === undefined) {
    return done(result, files.map(({ text }) => text).join('---\n').replace(/\n$/, ''));
  }
  const root = absolutePath(folder, context.world.workingDirectory);
  const taken = files.find(({ path }) => existsSync(join(root, path)));
  if (taken && !force) {
    throw new CodedError('input/invalid',
      `${join(folder, taken.path)} exists; choose another folder, or replace it with --force`);
  }
  try {
    await mkdir(root, { recursive: true });
    for (const { path, text } of files) await writeFile(join(root, path), text);
  } catch (error) {
    throw new CodedError('input/invalid', `${folder}: ${(error as Error).message}`);
  }
  const others = (await readdir(root))
    .filter((name) => name.endsWith('.yaml') && !files.some(({ path }) => path === name));
  context.warn?.(others.map((name) =>
    `${join(folder, name)} is not from this export; delete it if its objects are gone`));
  return done(result, `wrote ${count} object(s) to ${folder}: ${
    files.map(({ path }) => path).join(', ')}`);
}

const driftResult = (report: DriftReport): CommandResult => (report.changes.length === 0
  ? done(report, `no drift in ${report.objectCount} applied object(s)`) : {
    exitCode: exitCodes.degraded, fields: report,
    lines: table(['OBJECT', 'SET', 'FIELD', 'APPLIED', 'NOW', 'CHANGED BY'],
      report.changes.flatMap((change) => change.differences.map((one) => [
        keyOf(change), change.set ?? '-', one.field, one.to ?? '-', one.from ?? '-',
        authorText(one),
      ]))),
  });

export function addApplyCommands(program: Command, context: Context): void {
  const { offer, offerWith, world } = context;
  type Own = { paths: string[]; yes?: true };
  const withFiles = (input: Input, { paths }: Own): Input =>
    ({ ...input, files: readFiles(paths, world.workingDirectory) });
  offer(exportFiles, (result, _, own: object) => writeExport(context, result, own))
    .option('--force', 'replace files of the same names');
  offerWith(diffFiles, async (input, own: Own) => {
    const report = await diffFiles.run(context, withFiles(input, own));
    context.warn?.(report.warnings);
    const exitCode = report.state === 'unchanged' ? exitCodes.ok : exitCodes.degraded;
    return { exitCode, fields: report, lines: planLines(report) };
  });
  offerWith(applyFiles, (input, own: Own) => applyTexts(context, withFiles(input, own), own))
    .option('--yes', 'confirm what --prune deletes');
  program.command('drift').description('see what has changed since the last apply');
  offer(asDefault(getDrift), driftResult);
  offer(forgetApplied, (result, { target }) => done(result, result.changed
    ? `${target} is no longer compared or pruned` : `no applied set or object is named ${target}`));
  offerWith(downloadImage, async (input) => {
    for (;;) {
      const result = await downloadImage.run(context, input);
      if (result.state === 'done') return done(result, `${input.host} has ${input.name}`);
      tell(context, [`  ${formatBytes(result.receivedBytes)} downloaded`]);
    }
  });
}
