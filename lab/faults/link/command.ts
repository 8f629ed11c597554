/** `npm run faults -- link …`: moves over the WAN emulator, with faults of the link meanwhile. */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { tableRow } from '../../../lib/table.ts';
import { count, listOf, minutes, oneOf } from '../../bench/options.ts';
import { resultsFile } from '../../installed-files.ts';
import type { Lab } from '../../lab.ts';
import { keepEvidence } from '../evidence.ts';
import { endsOf, megabytes } from '../coverage-page.ts';
import { Results, withoutFolders } from '../results.ts';
import { commitOf, onInterrupt, progressTo, secondsText, seedOf } from '../campaign-run.ts';
import {
  linkCells, linkFaults, linkPhases, nameOfLinkCell, planOf, randomOfRun,
} from './cells.ts';
import type { LinkCell, LinkFault, LinkPhase } from './cells.ts';
import { hasHit, linkRunLine } from './results.ts';
import type { LinkRunLine } from './results.ts';
import { LinkRuns } from './run.ts';

interface Flags {
  readonly seed: number;
  readonly total: number;
  readonly minutes: number;
  readonly phase: readonly LinkPhase[];
  readonly fault: readonly LinkFault[];
  readonly out: string;
  readonly logs?: string;
  readonly json: boolean;
}

const textOf = (line: LinkRunLine): string => tableRow([
  `${line.run} ${nameOfLinkCell(line)}`, line.told,
  `over ${secondsText(line.endedMs)}`, `sent ${megabytes(line.bytesSent)}`,
  `lost ${megabytes(line.bytesLost)}`, ...(hasHit(line) ? [] : ['(not counted)']),
  ...line.violations.map((what) => `\n    ! ${what}`),
], { widths: [30, 10, 12] });

/** The chosen cells, round and round. Failure: input/invalid when none of them has a fault. */
function* cellsOf({ phase, fault }: Flags, skipped: number): Generator<LinkCell> {
  const cells = linkCells
    .filter((cell) => phase.includes(cell.phase) && fault.includes(cell.fault));
  if (cells.every((cell) => cell.fault === 'none')) {
    throw new CodedError('input/invalid', '--fault and --phase leave no fault to try; there are: '
      + linkCells.map(nameOfLinkCell).join(', '));
  }
  yield* cells.slice(skipped % cells.length);
  for (;;) yield* cells;
}

async function sit(flags: Flags): Promise<void> {
  const { seed, json, total, logs } = flags;
  const commit = commitOf();
  const results = new Results(flags.out);
  const lines = results.of({ has: () => true }, linkRunLine);
  const interrupt = new AbortController();
  const labs: Lab[] = [];
  onInterrupt(interrupt, () => Promise.allSettled(labs.map((lab) => lab.lower())));
  progressTo(process.stderr)(`seed ${seed}, commit ${commit}, results in ${flags.out}\n`);
  const endMs = performance.now() + flags.minutes * 60_000;
  let runs: LinkRuns | null = null;
  try {
    // Another commit begins the round anew, with controls of its own.
    for (const cell of cellsOf(flags, lines.filter((line) => line.commit === commit).length)) {
      if (lines.filter(hasHit).length >= total || performance.now() > endMs) break;
      runs ??= await LinkRuns.raise(seed, (lab) => void labs.push(lab));
      const [run, begunMs] = [lines.length + 1, performance.now()];
      const random = randomOfRun({ seed, run });
      const plan = planOf(cell, random);
      const record = await runs.run(plan, random);
      if (interrupt.signal.aborted) return;
      const line: LinkRunLine = {
        kind: 'link-run', commit, seed, run, ...plan, ...record,
        violations: record.violations.map(withoutFolders),
        wholeMs: Math.round(performance.now() - begunMs),
      };
      lines.push(line);
      results.add(line);
      process.stdout.write(`${json ? JSON.stringify(line) : textOf(line)}\n`);
      if (line.violations.length === 0) continue;
      process.exitCode = 1;
      if (logs !== undefined) await keepEvidence(runs.cluster, join(logs, `run-${run}`));
      // What a bad run has left must not count for the next one.
      await runs.lower();
      runs = null;
    }
  } finally {
    await runs?.lower();
  }
  const hits = lines.filter(hasHit);
  const badRuns = lines.filter(({ violations }) => violations.length > 0).map(({ run }) => run);
  process.stdout.write(`${json
    ? JSON.stringify({ kind: 'summary', runs: hits.length, outcomes: endsOf(hits), badRuns })
    : `${hits.length} runs: ${endsOf(hits)}; ${badRuns.length} with what must not happen`}\n`);
}

/** Adds the command to that of the campaign of processes. */
export function addLinkCommand(program: Command): void {
  program.command('link')
    .description('Moves a guest over the WAN emulator, with cuts, loss bursts, rate steps, mode '
      + 'changes and killed lanes in the middle; continues from its file of results')
    .option('--seed <n>', 'moments, strengths and losses', seedOf, randomInt(2 ** 32))
    .option('--total <n>', 'go on until the file has so many runs whose fault hit', count, 200)
    .option('--minutes <n>', 'begin no run later than this', minutes, 600)
    .option('--phase <list>', 'only in these', listOf(oneOf(linkPhases)), [...linkPhases])
    .option('--fault <list>', 'only these', listOf(oneOf(linkFaults)), [...linkFaults])
    .option('--out <file>', 'results are added to this file',
      resultsFile('docs/measurements', 'faults-link.jsonl'))
    .option('--logs <folder>', 'keep the logs of runs that go wrong')
    .option('--json', 'one JSON line a run, the last line sums up', false)
    .action(async (flags: Flags) => await sit(flags));
}
