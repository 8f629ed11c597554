/** `npm run bench -- placement`: the placement policies on simulated fleets, without VMs. */
import { InvalidArgumentError } from 'commander';
import type { Command } from 'commander';
import { placementPolicies } from '../../../contracts/placement/rules.ts';
import { quantile } from '../../../lib/quantile.ts';
import { textTable } from '../../../lib/table.ts';
import { randomOf } from '../../faults/cells.ts';
import { openOutput, tell } from '../surroundings.ts';
import { measureGap, measureSaving } from './cost.ts';
import { huaweiWorkloads, syntheticWorkload } from './fleets.ts';
import type { Workload } from './fleets.ts';
import { fill, measureRules, memoryUsed, sum, timeDecisions } from './measures.ts';
import type { Contender } from './measures.ts';

const explained = `
Each policy fills the hosts until its first refusal: on Huawei's five sequences, or with --hosts on
a synthetic fleet of that size (300 at most). Rules and rebalancing run on 40 synthetic hosts.
A decision is timed from the ledger's entries to the ranked hosts, at --hosts (default 1,000) with
ten VMs each, and at ten times that size if that is at most 10,000 hosts.
The saving assumes hosts at $0.002 to $0.008 per GiB and hour; clouds have their list prices.
Aims: pack uses 80 % of the memory; a decision in 50 ms, and in 500 ms at ten times the size; no
broken hard rule; no move in a second rebalancing.`;

const [hostCountMax, filledHostCountMax] = [10_000, 300];

interface PlacementFlags {
  readonly hosts?: number;
  readonly seed: number;
  readonly json: boolean;
  readonly out?: string;
}

const wholeNumber = (min: number, max: number) => (text: string): number => {
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw new InvalidArgumentError(`a whole number from ${min} to ${max}`);
};

const rounded = <T extends object>(record: T): T => JSON.parse(JSON.stringify(record,
  (_, value: unknown) => (typeof value === 'number' ? Math.round(value * 1e3) / 1e3 : value))) as T;

async function measurePolicy(policy: Contender, workloads: readonly Workload[], seed: number) {
  const filled: Workload[] = [];
  for (const workload of workloads) filled.push(await fill(policy, workload, 'stop'));
  return rounded({
    policy, vmsPlaced: sum(filled, ({ vms }) => vms.length) / filled.length,
    memoryUsedAtFirstRefusal: sum(filled, memoryUsed) / filled.length,
    ...(policy === 'first-fit' ? {} : await measureRules(policy, randomOf(seed))),
  });
}

async function benchPlacement(flags: PlacementFlags): Promise<void> {
  const output = openOutput(flags);
  const { hosts = 1_000, seed } = flags;
  const filledCount = Math.min(hosts, filledHostCountMax);
  const workloads = flags.hosts === undefined ? huaweiWorkloads()
    : [syntheticWorkload(randomOf(seed), filledCount, 70 * filledCount)];
  const fleet = `${flags.hosts === undefined ? 'huawei' : 'synthetic'}, ${
    workloads[0]?.hosts.length} hosts`;
  const rows = [];
  for (const policy of [...placementPolicies, 'first-fit'] as const) {
    const row = await measurePolicy(policy, workloads, seed);
    rows.push(row);
    output.line({ ...row, fleet }, Object.entries(row).map((pair) => pair.join(' ')).join(', '));
  }
  tell('timing decisions, and solving batches');
  const times = timeDecisions(randomOf(seed), hosts, 200);
  const timesMs = times.map(({ wallMs }) => wallMs);
  const figures = rounded({
    fleet, memoryUsedAtFirstRefusal:
      rows.find(({ policy }) => policy === 'pack')?.memoryUsedAtFirstRefusal,
    hosts, vms: 10 * hosts,
    decisionMsP50: quantile(timesMs, 0.5), decisionMsP99: quantile(timesMs, 0.99),
    decisionCpuMsP99: quantile(times.map(({ cpuMs }) => cpuMs), 0.99),
    decisionMsP99AtTenTimes: 10 * hosts > hostCountMax ? null
      : quantile(timeDecisions(randomOf(seed), 10 * hosts, 100).map((one) => one.wallMs), 0.99),
    hardRuleViolations: sum(rows, (row) => row.hardRuleViolations ?? 0),
    secondRunMoves: sum(rows, (row) => row.secondRunMoves ?? 0),
    ...await measureSaving(randomOf(seed)), costAboveOptimum: await measureGap(randomOf(seed)),
  });
  const shortfall = figures.hardRuleViolations > 0 ? 'a placement broke a hard rule' : null;
  output.line({ msg: 'summary', ...figures, shortfall, settings: flags },
    textTable(Object.entries(figures).map(([name, value]) => [name, String(value)])).join('\n'));
}

export function addPlacementCommand(program: Command): void {
  program.command('placement')
    .description('Compares the placement policies, and times their decisions.')
    .option('--hosts <n>', 'use a synthetic fleet of this size', wholeNumber(1, hostCountMax))
    .option('--seed <n>', 'seed of the synthetic fleets', wholeNumber(0, 2 ** 32 - 1), 1)
    .option('--json', 'one JSON line a policy, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: PlacementFlags) => await benchPlacement(flags));
}
