/** `novacron faults recovery`: recoveries from a repository, each with one fault. */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { tableRow } from '../../../lib/table.ts';
import { count, listOf, minutes, oneOf } from '../../bench/options.ts';
import { resultsFile } from '../../installed-files.ts';
import {
  commitOf, listCells, onInterrupt, printResult, progressTo, seedOf,
} from '../campaign-run.ts';
import { endsOf } from '../coverage-page.ts';
import { Results } from '../results.ts';
import { isBad, RecoveryCampaign, type RecoveryResult } from './campaign.ts';
import {
  losses, nameOfRecoveryCell, planRuns, recoveryCells, recoveryFaults, recoveryPhases,
  recoveryVictims,
} from './cells.ts';
import type { RecoveryCell, RunPlan } from './cells.ts';

interface Flags extends Readonly<Record<keyof RecoveryCell, readonly string[]>> {
  readonly seed: number;
  readonly runs: number;
  readonly from: number;
  readonly minutes: number;
  readonly list: boolean;
  readonly out: string;
  readonly logs?: string;
  readonly json: boolean;
}

const textOf = (run: number, result: RecoveryResult): string => tableRow([
  `${run} ${nameOfRecoveryCell(result)}`, result.outcome,
  result.outcome === 'lab-failed' ? result.error
    : result.attempts.map((one) => one?.code ?? one?.state ?? 'no result').join(', then '),
  ...(result.took ? [] : ['(not counted)']),
  ...result.violations.map((what) => `\n    ! ${what}`),
], { widths: [60, 10] });

function plansOf(flags: Flags): RunPlan[] {
  const cells = recoveryCells.filter((cell) => (['loss', 'phase', 'victim', 'fault'] as const)
    .every((key) => flags[key].includes(cell[key])));
  const plans = planRuns(cells, { seed: flags.seed, count: flags.runs }).slice(flags.from - 1);
  if (plans.length > 0) return plans;
  throw new CodedError('input/invalid', 'these options leave no run; give fewer of --victim, '
    + '--fault, --phase and --loss, or a lower --from');
}

async function runCampaign(flags: Flags): Promise<void> {
  const { seed, json, logs } = flags;
  const plans = plansOf(flags);
  if (flags.list) {
    return listCells(plans, { json, nameOf: nameOfRecoveryCell, obstacleOf: () => null });
  }
  const [commit, file, tell] = [commitOf(), new Results(flags.out), progressTo(process.stderr)];
  const results: RecoveryResult[] = [];
  const campaign =
    new RecoveryCampaign((what) => tell(`${results.length}/${plans.length} ${what}`));
  const interrupt = new AbortController();
  onInterrupt(interrupt, () => campaign.lower());
  process.stderr.write(`seed ${seed}, commit ${commit}, results in ${flags.out}\n`);
  const endMs = performance.now() + flags.minutes * 60_000;
  try {
    for (const plan of plans) {
      const run = flags.from + results.length;
      const result = await campaign.run(plan, logs && join(logs, `run-${run}`));
      if (interrupt.signal.aborted) return void (process.exitCode = 130);
      const line = { kind: 'recovery-run', commit, seed, run, ...result };
      results.push(result);
      file.add(line);
      printResult({ json }, line, textOf(run, result));
      if (performance.now() > endMs) break;
    }
  } finally {
    await campaign.lower();
  }
  const hits = results.filter(({ took }) => took);
  const failures = results.filter(isBad).map((one) =>
    `${nameOfRecoveryCell(one)}: ${'error' in one ? one.error : one.violations.join(', ')}`);
  printResult({ json },
    { kind: 'summary', commit, seed, runs: hits.length, outcomes: endsOf(hits), failures },
    `${hits.length} runs with a fault: ${endsOf(hits) || 'none'}; ${failures.length} went wrong`);
  if (failures.length > 0 || hits.length === 0) process.exitCode = 1;
}

export function addRecoveryCommand(program: Command): void {
  program.command('recovery')
    .description('Recovers a protected, writing guest at another site, with one fault each time')
    .option('--seed <n>', 'victims, faults and their moments', seedOf, randomInt(2 ** 32))
    .option('--runs <n>', 'number of recoveries', count, 12)
    .option('--from <n>', 'skip the seed\'s runs before this one', count, 1)
    .option('--minutes <n>', 'begin no run later than this', minutes, 600)
    .option('--victim <list>', 'only these', listOf(oneOf(recoveryVictims)), recoveryVictims)
    .option('--fault <list>', 'only these', listOf(oneOf(recoveryFaults)), [...recoveryFaults])
    .option('--phase <list>', 'only in these', listOf(oneOf(recoveryPhases)), recoveryPhases)
    .option('--loss <list>', 'only after these', listOf(oneOf(losses)), [...losses])
    .option('--list', 'only print the runs', false)
    .option('--out <file>', 'results are added to this file',
      resultsFile('build', 'faults-recovery.jsonl'))
    .option('--logs <folder>', 'keep the logs of runs that go wrong')
    .option('--json', 'one JSON line a run, the last line sums up', false)
    .action(runCampaign);
}
