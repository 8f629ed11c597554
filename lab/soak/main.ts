/** The command line of the soak test (docs/testing/soak.md). */
import { randomInt } from 'node:crypto';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { Command, Option } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { tableRow } from '../../lib/table.ts';
import { minutes } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { randomOf } from '../faults/cells.ts';
import { Results } from '../faults/results.ts';
import { commitOf, onInterrupt, printResult, progressTo, seedOf } from '../faults/campaign-run.ts';
import { resultsFile } from '../installed-files.ts';
import type { Lab } from '../lab.ts';
import { figure, type Growth } from './growth.ts';
import { runMixed, type RoundRecord } from './mixed/run.ts';
import { temporalServer } from './mixed/stage.ts';
import { roundText, summariseMixed, summaryText } from './mixed/summary.ts';
import { lineOf, soakLine, summarise } from './report.ts';
import type { SoakLine, SoakSummary } from './report.ts';
import { runSoak, type SoakOptions } from './soak.ts';

interface Flags {
  readonly load: 'migrations' | 'mixed';
  readonly minutes: number;
  readonly seed?: number;
  readonly resume: boolean;
  readonly out: string;
  readonly logs?: string;
  readonly ledger?: string;
  readonly json: boolean;
}

const textOf = (line: SoakLine): string => tableRow([
  line.fault ?? 'nothing is done', line.outcome,
  `${(line.wholeMs / 1000).toFixed(1)} s`,
  ...line.violations.map((what) => `\n    ! ${what}`),
], { widths: [52, 12] });

const textOfGrowth = ({ who, what, first, last, largest, perMove, verdict }: Growth): string =>
  `${`${who}: ${what}`.padEnd(36)} ${figure(first)} → ${figure(last)}, at most ${figure(largest)}, `
    + `${perMove === null ? '-' : perMove.toPrecision(2)} a move: ${verdict}`;

const textOfSummary = (summary: SoakSummary): string => [
  ...summary.growth.map(textOfGrowth),
  `${summary.moves} moves, ${summary.faults} of them with a fault, in ${summary.minutes} min and `
    + `${summary.sittings} sittings: ${Object.entries(summary.outcomes)
      .map(([name, times]) => `${name} ${times}`).join(', ')}`,
  `${summary.lostWrites} writes lost, at most ${summary.runningCopiesMax} running; ${
    [...summary.violations, ...summary.grows.map((name) => `${name} grows`)].join('; ')
      || 'nothing happened that must not'}: ${summary.verdict}`,
].join('\n');

/** Announces a run, and returns the options that both loads take. */
function begin(
  flags: Flags, { commit, seed }: { readonly commit: string; readonly seed: number },
): Omit<SoakOptions, 'onStep' | 'random'> {
  const { minutes } = flags;
  const interrupt = new AbortController();
  let lab: Lab | null = null;
  onInterrupt(interrupt, async () => await lab?.lower());
  const tell = progressTo(process.stderr);
  tell(`seed ${seed}, commit ${commit}, ${minutes} minutes, results in ${flags.out}`);
  return {
    minutes, tell,
    onLab: (raised) => { lab = raised; },
    onEnd: (ended, isBad) => {
      if (isBad && flags.logs !== undefined) ended.keepLogs(join(flags.logs, ended.id));
      if (flags.ledger !== undefined) {
        cpSync(join(ended.directories.data, 'ledger'), flags.ledger, { recursive: true });
      }
    },
    interrupted: interrupt.signal,
  };
}

async function soakMigrations(flags: Flags): Promise<void> {
  const commit = commitOf();
  const results = new Results(flags.out);
  const earlier = flags.resume ? results.of(new Set([commit]), soakLine) : [];
  const seed = flags.seed ?? earlier.at(-1)?.seed ?? randomInt(2 ** 32);
  const sitting = (earlier.at(-1)?.sitting ?? 0) + 1;
  const lines = [...earlier];
  const options = begin(flags, { commit, seed });
  await runSoak({
    ...options,
    // Each sitting meets other faults, the same ones for the same seed.
    random: randomOf((seed + sitting - 1) % 2 ** 32),
    tell: (what) => options.tell(`move ${lines.length + 1}: ${what}`),
    onStep: (step) => {
      const line = lineOf(step, { commit, seed, sitting });
      lines.push(line);
      results.add(line);
      printResult(flags, line, textOf(line));
    },
  });
  const summary = summarise(lines, { commit, seed });
  printResult(flags, summary, textOfSummary(summary));
  if (summary.verdict === 'failed') process.exitCode = 1;
}

async function soakMixed(flags: Flags): Promise<void> {
  if (flags.resume) {
    throw new CodedError('input/invalid',
      'the mixed load needs processes that live for the whole run: leave out --resume');
  }
  const run = { load: 'mixed', commit: commitOf(), seed: flags.seed ?? randomInt(2 ** 32) };
  const results = new Results(flags.out);
  const records: RoundRecord[] = [];
  const options = begin(flags, run);
  await runMixed({
    ...options, random: randomOf(run.seed),
    hasFailed: () => summariseMixed(records).verdict === 'failed',
    onRound: (record) => {
      const line = { kind: 'round', ...run, ...record };
      records.push(record);
      results.add(line);
      printResult(flags, line, roundText(record));
    },
  });
  // Operations that an interrupt kept from running are no violations.
  if (options.interrupted.aborted) return;
  const summary = summariseMixed(records);
  const line = { kind: 'summary', ...run, temporal: temporalServer(), ...summary };
  printResult(flags, line, summaryText(summary));
  if (summary.verdict === 'failed') process.exitCode = 1;
}

const program = new Command('soak')
  .description('Keeps a lab of network namespaces on this machine under load (needs root), and '
    + 'watches its processes and files for growth.')
  .addOption(new Option('--load <kind>',
    'migrations, every third with a fault; or mixed operations, without faults')
    .choices(['migrations', 'mixed']).default('migrations'))
  .option('--minutes <n>', 'length of this sitting', minutes, 60)
  .option('--seed <n>', 'faults and their order', seedOf)
  .option('--resume', 'go on with what the file holds for this commit', false)
  .option('--out <file>', 'samples are added to this file', resultsFile('build', 'soak.jsonl'))
  .option('--logs <folder>', 'keep the logs of a sitting that goes wrong')
  .option('--ledger <folder>', 'copy what the ledger has recorded here, for npm run models')
  .option('--json', 'one JSON line a move or round, the last line sums up', false)
  .action((flags: Flags) => (flags.load === 'mixed' ? soakMixed : soakMigrations)(flags));

await runCommandLine(program, { kind: 'failed' });
