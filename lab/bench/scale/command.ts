/** `npm run bench -- scale`: what the size of a cluster costs its control plane. */
import { readdirSync } from 'node:fs';
import { availableParallelism, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { ClusterStatus } from '../../../client/diagnosis/cluster-status.ts';
import { connect } from '../../../client/index.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { timing } from '../../../contracts/limits.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { quantile } from '../../../lib/quantile.ts';
import { killed, logged, startNode } from '../../child-process.ts';
import { count, countUpTo, listOf } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';
import { ScaleCluster } from './cluster.ts';
import { sampleSpec } from './samples.ts';

interface ScaleFlags {
  readonly hosts: number;
  readonly vms: readonly number[];
  readonly runs: number;
  readonly json: boolean;
}

/** Runs before each series, so that the first size does not pay for compilation. */
const warmUpCount = 3;

async function medianMsOf(runs: number, work: () => Promise<unknown>): Promise<number> {
  const timesMs: number[] = [];
  while (timesMs.length < runs) {
    const startedAtMs = performance.now();
    await work();
    timesMs.push(performance.now() - startedAtMs);
  }
  return Math.round(quantile(timesMs, 0.5));
}

async function checkStatus(cluster: ScaleCluster, vmCount: number): Promise<void> {
  const { ok, parts, replication = [] } = await cluster.run<ClusterStatus>('status');
  const found = replication.filter(({ state }) => state === 'replicating').length;
  if (ok && found === vmCount) return;
  throw new CodedError('internal', `status: ${found} VMs replicate; ${JSON.stringify(parts)}`);
}

/** The lease renewals of all hosts during `work`. */
async function renewalsDuring(cluster: ScaleCluster, work: () => Promise<unknown>) {
  const timesMs: number[] = [];
  cluster.onRenewals = (some) => timesMs.push(...some);
  await work();
  cluster.onRenewals = () => {};
  if (timesMs.includes(Infinity)) throw new CodedError('internal', 'a heartbeat has failed');
  const at = (q: number): number => Math.round(quantile(timesMs, q) * 10) / 10;
  return { count: timesMs.length, medianMs: at(0.5), p99Ms: at(0.99), maxMs: at(1) };
}

/** For at least 10 s, and until the ledger has served a backup and written a checkpoint. */
async function renewalsUnderReads(cluster: ScaleCluster) {
  const { ledgerDir, operatorConfigPath } = cluster.plane;
  const checkpoint = () => readdirSync(ledgerDir).sort().findLast((one) => one.endsWith('.state'));
  const before = checkpoint();
  const reader = startNode([scriptPath('lab/bench/scale/reader.ts'), operatorConfigPath]);
  try {
    await logged(reader, 'ready');
    return await renewalsDuring(cluster, async () => {
      await Promise.all([logged(reader, 'read'), sleep(10_000)]);
      while (checkpoint() === before && reader.exitCode === null) await sleep(200);
      if (reader.exitCode !== null) throw new CodedError('internal', 'the reader has failed');
    });
  } finally {
    await killed(reader);
  }
}

async function benchScale(flags: ScaleFlags): Promise<void> {
  const output = openOutput(flags);
  const stack = new AsyncDisposableStack();
  const leave = (): void => void stack.disposeAsync().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  try {
    const [load] = loadavg();
    tell(`starting the control plane and ${flags.hosts} simulated hosts`);
    const cluster = await ScaleCluster.start(stack, flags.hosts);
    const { plane } = cluster;
    const client = stack.adopt(
      await connect({ config: plane.operatorConfigPath }), (one) => one.close());
    let number = Math.max(...flags.vms);
    // Each new VM is the first of its application.
    const createOne = () => client.vms.create(sampleSpec(number += 5));
    for (const vmCount of flags.vms.toSorted((a, b) => a - b)) {
      tell(`growing to ${vmCount} VMs`);
      await cluster.growTo(vmCount);
      await medianMsOf(warmUpCount, createOne);
      const atRest = await renewalsDuring(cluster, () => sleep(3 * timing.leaseRenewEveryMs));
      const statusMs = await medianMsOf(flags.runs, () => checkStatus(cluster, vmCount));
      const createMs = await medianMsOf(3 * flags.runs, createOne);
      const underReads = await renewalsUnderReads(cluster);
      const [ledger, worker] = [plane.memoryOf('ledger'), plane.memoryOf('control')];
      output.line({
        msg: 'scale', hostCount: flags.hosts, vmCount, statusMs, createMs,
        renewals: { atRest, underReads }, ledger, worker, load, coreCount: availableParallelism(),
      }, `${vmCount} VMs: status ${statusMs} ms, creation ${createMs} ms, renewal p99 `
        + `${atRest.p99Ms} ms at rest and ${underReads.p99Ms} ms under reads (longest `
        + `${underReads.maxMs} ms), peak memory ${formatBytes(ledger.peakBytes)} ledger and `
        + `${formatBytes(worker.peakBytes)} worker (load ${load} before the run)`);
    }
  } finally {
    await stack.disposeAsync();
  }
}

export function addScaleCommand(program: Command): void {
  program.command('scale')
    .description('Times `status`, a creation and lease renewals with many simulated hosts and VMs.')
    .option('--hosts <n>', 'simulated hosts, at least 5', count, 100)
    .option('--vms <list>', 'sizes that the cluster grows through', listOf(countUpTo(100_000)),
      [500, 5_000])
    .option('--runs <n>', 'runs of `status` at each size; there are three creations for each',
      count, 5)
    .option('--json', 'one JSON line for each size', false)
    .action(benchScale);
}
