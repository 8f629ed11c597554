/** `bench pool TRACE`: the size rule of pools on a recorded load, beside fixed sizes. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { table } from '../../../cli/output.ts';
import { settingFields } from '../../../client/pools/fields.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { poolLimits } from '../../../contracts/pools/pool.ts';
import { msOf } from '../../../runners/control/pools/observation.ts';
import { count } from '../options.ts';
import { bestFixed, replayFixed, replayRule } from './replay.ts';
import { readTrace, sumOfRows } from './trace.ts';

interface PoolFlags {
  readonly cpu: number;
  readonly peakLoad: number;
  readonly bootSeconds: number;
  readonly json: boolean;
}

const defaultMs = (key: 'every' | 'warmUp' | 'shrinkAfter'): number =>
  msOf(settingFields[key].fallback as string);

async function benchPool(path: string, { json, ...flags }: PoolFlags): Promise<void> {
  const stepMs = defaultMs('every');
  const sums = sumOfRows(await readTrace(resolve(process.env['INIT_CWD'] ?? '', path)), stepMs);
  const peak = sums.toSorted((a, b) => a - b)[Math.floor(0.99 * sums.length)] ?? 0;
  if (!(peak > 0)) throw new CodedError('input/invalid', `${path} has no load`);
  const loads = sums.map((sum) => 100 * flags.peakLoad * sum / peak);
  const rule = replayRule(loads, {
    min: 2, max: poolLimits.sizeMax, target: flags.cpu, stepMs, bootMs: 1_000 * flags.bootSeconds,
    warmUpMs: defaultMs('warmUp'), shrinkAfterMs: defaultMs('shrinkAfter'),
  });
  const rows = [
    { size: 'by the rule', ...rule },
    { size: 'fixed, overloaded no longer', ...bestFixed(loads, rule.overloadedPercent) },
    { size: 'fixed, the rule\'s mean rounded up', ...replayFixed(loads, Math.ceil(rule.meanSize)) },
    { size: 'fixed, never overloaded', ...bestFixed(loads, 0) },
  ];
  const days = Number((loads.length * stepMs / 86_400_000).toFixed(1));
  const lines = json ? [JSON.stringify({ ...flags, days, rows })] : [
    `${days} days`, ...table(['SIZE', 'MEAN', 'OVERLOADED'], rows.map((row) =>
      [row.size, row.meanSize.toFixed(1), `${row.overloadedPercent.toFixed(2)} %`]))];
  process.stdout.write(`${lines.join('\n')}\n`);
}

export function addPoolCommand(program: Command): void {
  program.command('pool').description('the size rule of pools on a trace, beside fixed sizes')
    .argument('<trace>', 'a trace.parquet of OpenDC, such as that of bitbrains-small')
    .option('--cpu <percent>', 'the pool\'s target', count, 60)
    .option('--peak-load <members>', 'how many the 99th percentile of the load fills', count, 12)
    .option('--boot-seconds <count>', 'from the decision until a new member serves', count, 60)
    .option('--json', 'print JSON', false)
    .action(benchPool);
}
