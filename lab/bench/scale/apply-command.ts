/** `npm run bench -- apply`: the time of an apply that changes nothing. */
import { availableParallelism, loadavg } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import type { ApplyReport } from '../../../contracts/apply/report.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { quantile } from '../../../lib/quantile.ts';
import { count, listOf } from '../options.ts';
import { openOutput } from '../surroundings.ts';
import { ScaleCluster } from './cluster.ts';

const explained = `
The command, the API server, the ledger and Temporal are real. The hosts are simulated, with one
for every 100 VMs of the largest size. Each time is that of a whole command on the exported files.`;

interface ApplyFlags {
  readonly vms: number[];
  readonly runs: number;
  readonly json: boolean;
}

async function measure(cluster: ScaleCluster, vms: number, runs: number) {
  const time = async (command: string): Promise<number> => {
    const startedAtMs = performance.now();
    const reply = await cluster.run<ApplyReport>(command, join(cluster.plane.dir, `site-${vms}`));
    const isRight = command === 'export' ? reply.ok
      : reply.state === 'unchanged' && reply.unchangedCount >= vms;
    if (isRight) return Math.round(performance.now() - startedAtMs);
    throw new CodedError('internal', `${command}: ${JSON.stringify(reply).slice(0, 2_000)}`);
  };
  await cluster.growTo(vms);
  const [exportMs, firstApplyMs] = [await time('export'), await time('apply')];
  const timesMs: number[] = [];
  while (timesMs.length < runs) timesMs.push(await time('apply'));
  return {
    vms, exportMs, firstApplyMs, applyMs: quantile(timesMs, 0.5), timesMs,
    diffMs: await time('diff'), apiPeakBytes: cluster.plane.memoryOf('api').peakBytes,
    load: loadavg()[0], coreCount: availableParallelism(),
  };
}

async function benchApply(flags: ApplyFlags): Promise<void> {
  const output = openOutput(flags);
  await using stack = new AsyncDisposableStack();
  const cluster = await ScaleCluster.start(stack, Math.max(5, Math.max(...flags.vms) / 100));
  await cluster.plane.startApi();
  for (const vms of flags.vms.toSorted((a, b) => a - b)) {
    const one = await measure(cluster, vms, flags.runs);
    output.line({ msg: 'apply', hosts: 'simulated', ...one },
      `${vms} VMs: apply ${one.applyMs} ms (median), diff ${one.diffMs} ms, export ${
        one.exportMs} ms, at load ${one.load} on ${one.coreCount} cores`);
  }
}

export function addApplyCommand(program: Command): void {
  program.command('apply').description('Times an apply that changes nothing.')
    .option('--vms <list>', 'numbers of VMs', listOf(count), [100, 1_000])
    .option('--runs <n>', 'timed applies at each size', count, 5)
    .option('--json', 'one JSON line for each size', false)
    .addHelpText('after', explained).action(benchApply);
}
