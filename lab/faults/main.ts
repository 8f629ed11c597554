/**
 * `npm run faults -- …`: moves of guests under load in the lab, each with one fault at one moment,
 * judged from outside (docs/testing/faults.md). Reads the command line and prints.
 */
import { randomInt } from 'node:crypto';
import { Command, InvalidArgumentError } from 'commander';
import { tableRow } from '../../lib/table.ts';
import { count, listOf } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { resultsFile } from '../installed-files.ts';
import type { Lab } from '../lab.ts';
import { runCampaign } from './campaign.ts';
import {
  cellsOf, faults, isPhase, nameOfCell, obstacleOf, phases, victims,
} from './cells.ts';
import type { Cell, Fault, Victim } from './cells.ts';
import { inBreadth } from './coverage.ts';
import { addLinkCommand } from './link/command.ts';
import { addRecoveryCommand } from './recoveries/command.ts';
import {
  coveredBy, isCell, lineOf, resultLine, Results, settledOn, summarise, wasTried,
} from './results.ts';
import type { ResultLine, Summary } from './results.ts';
import { addSitesCommand } from './sites/command.ts';
import {
  commitOf, commitsSince, listCells, onInterrupt, printResult, progressTo, secondsText, seedOf,
} from './campaign-run.ts';

interface Flags {
  readonly seed: number;
  readonly runs: number;
  readonly victim: Victim[];
  readonly phase: string[];
  readonly fault: Fault[];
  readonly cell: Cell[];
  readonly resume: boolean;
  readonly since?: string;
  readonly list: boolean;
  readonly ledgerMembers: number;
  readonly labs: number;
  readonly out?: string;
  readonly logs?: string;
  readonly json: boolean;
}

const wordOf = <T extends string>(what: string, known: readonly T[]) => (text: string): T => {
  const found = known.find((word) => word === text);
  if (found !== undefined) return found;
  throw new InvalidArgumentError(`${what}: ${known.join(', ')}`);
};

/** A phase, or a step, which is both of its points. */
function phaseOf(text: string): string {
  if (isPhase(text) || phases.some((phase) => phase.startsWith(`${text}/`))) return text;
  throw new InvalidArgumentError('a fault point, a step, memory or post-copy; see --list');
}

/** A cell by its name, as the page of results has it. */
function cellOf(text: string): Cell {
  const found = cellsOf({ victims: [], phases: [], faults: [] })
    .find((cell) => nameOfCell(cell) === text);
  if (found !== undefined) return found;
  throw new InvalidArgumentError('VICTIM FAULT at PHASE; see --list');
}

const textOf = (line: ResultLine): string => {
  const cell = line.fault === ('-' as Fault) ? 'nothing is done' : nameOfCell(line);
  return tableRow([
    cell, line.outcome, `answers ${secondsText(line.recoveredMs)}`,
    `over ${secondsText(line.endedMs)}`, `copies ${line.runningCopiesMax}`,
    `again ${line.bytesSentAgain === null ? '-' : (line.bytesSentAgain / 1e6).toFixed(1)} MB`,
    ...(line.outcome === 'lab-failed' ? [line.told] : []),
    ...line.violations.map((what) => `\n    ! ${what}`),
  ], { widths: [52, 12, 16, 14] });
};

function textOfSummary(
  { cells, outcomes, worst, median, medianPartsMs, violations }: Summary,
): string {
  const ends = Object.entries(outcomes).map(([name, times]) => `${name} ${times}`).join(', ');
  return [
    `cells ${cells.covered} of ${cells.chosen - cells.impossible} covered, `
      + `${cells.impossible} impossible; ${ends}`,
    `worst: ${worst.runningCopiesMax} running, ${worst.effectiveMax} effective, `
      + `${worst.lostWrites} writes lost, answers after ${secondsText(worst.recoveredMs)} `
      + `(median ${secondsText(median.recoveredMs)})`,
    `a run's time: ${Object.entries(medianPartsMs)
      .map(([part, ms]) => `${part} ${secondsText(ms)}`).join(', ')} (medians)`,
    violations.length === 0 ? 'nothing happened that must not'
      : `${violations.length} runs with what must not happen`,
  ].join('\n');
}

async function sit(flags: Flags): Promise<void> {
  const { seed, json, victim, phase, fault, ledgerMembers } = flags;
  const out = flags.out ?? resultsFile(
    'docs/measurements', `faults${ledgerMembers === 1 ? '' : '-group'}.jsonl`);
  const chosen = flags.cell.length > 0
    ? flags.cell : cellsOf({ victims: victim, phases: phase, faults: fault });
  if (flags.list) return listCells(chosen, { json, nameOf: nameOfCell, obstacleOf });
  const commit = commitOf();
  const results = new Results(out);
  const counting = new Set(flags.since === undefined ? [] : commitsSince(flags.since)).add(commit);
  const earlier = flags.resume ? results.of(counting, resultLine) : [];
  const settled = settledOn(earlier, commit).filter(wasTried);
  const covered = coveredBy(settled);
  const left = chosen.filter((cell) =>
    obstacleOf(cell) === null && !covered.has(nameOfCell(cell)));
  const cells = inBreadth(left, { seed, tried: settled, count: flags.runs });
  const interrupt = new AbortController();
  const labs: Lab[] = [];
  onInterrupt(interrupt, () => Promise.allSettled(labs.map((lab) => lab.lower())));
  const lines: ResultLine[] = [...earlier];
  const tell = progressTo(process.stderr);
  tell(`seed ${seed}, commit ${commit}, ${cells.length} runs, results in ${out}`);
  const done = (): string => `${lines.length - earlier.length}/${cells.length}`;
  await runCampaign({
    cells, ledgerCount: ledgerMembers, labCount: flags.labs, keepLogsAt: flags.logs ?? null,
    interrupted: interrupt.signal,
    baselineBytes: earlier.findLast((line) => !isCell(line)
      && line.outcome === 'completed')?.bytesSent ?? null,
    tell: (what) => tell(`${done()} ${what}`),
    onLab: (lab) => void labs.push(lab),
    onRecord: (record) => {
      const line = lineOf(record, { commit, seed });
      lines.push(line);
      results.add(line);
      printResult({ json }, line, textOf(line));
    },
  });
  const summary = summarise(lines, { commit, seed, chosen });
  process.stdout.write(`${json ? JSON.stringify(summary) : textOfSummary(summary)}\n`);
  if (summary.violations.length > 0) process.exitCode = 1;
}

const program = new Command('faults')
  .description('Hurts processes, hosts and links at every moment of a move, in a lab of network '
    + 'namespaces on this machine (needs root), and judges from outside what came of it.')
  .option('--seed <n>', 'order of the cells', seedOf, randomInt(2 ** 32))
  .option('--runs <n>', 'runs of this sitting', count, 8)
  .option('--victim <list>', `of ${victims.join(',')}`, listOf(wordOf('victims are', victims)), [])
  .option('--phase <list>', 'fault points or steps (target/cont), memory, post-copy',
    listOf(phaseOf), [])
  .option('--fault <list>', `of ${faults.join(',')}`, listOf(wordOf('faults are', faults)), [])
  .option('--cell <list>', 'these alone, by their names: "ledger sigkill at memory"',
    listOf(cellOf), [])
  .option('--resume', 'leave out the cells that the file holds for this commit', false)
  .option('--since <commit>', 'with --resume: and for the commits from this one on')
  .option('--ledger-members <n>',
    'of the group that keeps the ledger: the one that decides is hurt', count, 1)
  .option('--labs <n>', 'side by side: most of a run is waiting', count, 1)
  .option('--out <file>', 'results are added to this file (docs/measurements/faults.jsonl, or '
    + 'faults-group.jsonl where a group keeps the ledger)')
  .option('--logs <folder>', 'keep the logs of runs that go wrong')
  .option('--list', 'print the cells, and why some can\'t be tried', false)
  .option('--json', 'one JSON line a run, the last line sums up', false)
  .action(async (flags: Flags) => await sit(flags));

// Options of the same names belong to the command that they follow.
program.enablePositionalOptions();
addSitesCommand(program);
addLinkCommand(program);
addRecoveryCommand(program);
await runCommandLine(program, { kind: 'failed' });
// Calls to a Temporal that is gone are repeated by its client for a minute: nobody waits for them.
process.exit();
