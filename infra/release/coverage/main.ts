/** `npm run coverage`: the lines that the tests of `npm test` run; see docs/testing/coverage.md. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { runCommandLine } from '../../../lab/command-line.ts';
import { loopbackOnly } from '../../../lab/command.ts';
import { cacheDirectory, installationRoot as root } from '../../../lib/installation.ts';
import { tableRow } from '../../../lib/table.ts';
import { filesOf, foldersOf, rowOf, sumOf, testLinesOf, type LineCount } from './lcov.ts';

const program = new Command('coverage')
  .description('Runs the tests of one language, and counts the lines that they reach.')
  .option('--json', 'print one JSON object');

/** Only the lab and the tests use these. */
const labCrates = ['fuzz', 'lab-clock', 'wan', 'witness'];

function print(language: string, files: readonly LineCount[], havePassed: boolean): void {
  const [folders, total] = [foldersOf(files), sumOf('total', files)];
  const unreached = files.filter((one) => one.coveredCount === 0).map(({ path }) => path);
  const rows = [...folders, total].map(rowOf);
  process.stdout.write(`${program.opts()['json']
    ? JSON.stringify({ kind: 'summary', language, havePassed, total, folders, unreached })
    : [
      ...[['FOLDER', 'LINES', 'COVERED'], ...rows].map((row) => tableRow(row, { widths: [24, 7] })),
      `The report is in build/coverage/${language}.${havePassed ? '' : ' Some tests have failed.'}`,
    ].join('\n')}\n`);
}

/** Runs commands that leave `lcov.info` in `folder`. A failed test still gives a report. */
function measure(language: string, commandsFor: (folder: string) => readonly string[][]): void {
  const folder = join(root, 'build/coverage', language);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const statuses = commandsFor(folder).map(([command = '', ...words]) =>
    spawnSync(command, words, { cwd: root, stdio: ['ignore', 'inherit', 'inherit'] }).status);
  const report = join(folder, 'lcov.info');
  const lcov = existsSync(report) ? readFileSync(report, 'utf8') : '';
  const files = filesOf(lcov.replaceAll(`SF:${join(root, '/')}`, 'SF:'),
    (path) => testLinesOf(language === 'rust' ? readFileSync(join(root, path), 'utf8') : ''));
  if (files.length === 0) {
    throw new CodedError('internal', `the tests left nothing in ${report}; see their output above`);
  }
  const havePassed = statuses.every((status) => status === 0);
  print(language, files, havePassed);
  process.exitCode = havePassed ? 0 : 1;
}

program.command('typescript [files...]').description('the unit, workflow and end-to-end tests')
  .action((files: string[]) => measure('typescript', (folder) => [[
    ...loopbackOnly,
    // V8's coverage is less precise for code from the compile cache.
    'env', 'NODE_DISABLE_COMPILE_CACHE=1',
    'vitest', 'run', ...['unit', 'workflows', 'e2e'].map((name) => `--project=${name}`),
    '--coverage.enabled=true', `--coverage.reportsDirectory=${folder}`, ...files,
  ]]));

program.command('rust [crates...]').description('Cargo\'s tests; a crate is a folder of native')
  .action((crates: string[]) => measure('rust', (folder) => {
    const tools = join(cacheDirectory, 'sdk/cargo-llvm-cov/bin');
    const llvmCov = [
      'env', '--chdir=native', '--unset=CARGO_BUILD_BUILD_DIR', `LLVM_COV=${tools}/llvm-cov`,
      `LLVM_PROFDATA=${tools}/llvm-profdata`, `${tools}/cargo-llvm-cov`, 'llvm-cov',
    ];
    const chosen = crates.map((name) => `--package=novacron-${name}`);
    const report = [...llvmCov, 'report', ...chosen,
      `--ignore-filename-regex=native/(${labCrates.join('|')})/`];
    return [
      [...llvmCov, 'clean', '--workspace'],
      [...llvmCov, ...chosen, '--no-report', '--no-fail-fast'],
      [...report, '--lcov', `--output-path=${folder}/lcov.info`],
      [...report, '--html', `--output-dir=${folder}`],
    ];
  }));

await runCommandLine(program, { kind: 'failed' });
