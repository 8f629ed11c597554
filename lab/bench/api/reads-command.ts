/** `npm run bench -- reads`: the times of three commands, with Temporal running and frozen. */
import { availableParallelism, loadavg } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import type { ClusterStatus } from '../../../client/diagnosis/cluster-status.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import { mib } from '../../../contracts/units.ts';
import { quantile } from '../../../lib/quantile.ts';
import { composeLab, imageDirectory } from '../../compose.ts';
import { placeGuestImage, systemQemuProgram } from '../../guest-image.ts';
import { Site } from '../../scenarios/dr/recovery-sites.ts';
import { specOf } from '../engines/direct.ts';
import { count } from '../options.ts';
import { openOutput, tell, withLab } from '../surroundings.ts';

const reads = ['status', 'host list', 'vm list'] as const;
type TemporalState = 'running' | 'frozen';

interface ReadsFlags {
  readonly runs: number;
  readonly json: boolean;
}

async function protectGuest(site: Site): Promise<void> {
  const image = placeGuestImage(imageDirectory(site.lab));
  const spec = specOf({ vm: vmName('db'), image, guest: {
    address: '198.18.1.10/24', macAddress: '52:4e:43:00:01:0a', memoryBytes: 256 * mib,
    vcpuCount: 1, diskBytes: 16 * mib, commandLine: image.kernelCommandLine,
  } });
  await site.run('vm', 'create', '--spec', site.file('spec', spec));
  const { data } = site.lab.directories;
  await site.run(
    'repository', 'add', 'offsite', join(data, 'repository'), '--key-file', join(data, 'key'));
  await site.run('protect', 'db', '--to', 'offsite');
}

function isTrue({ parts, replication }: ClusterStatus, temporal: TemporalState): boolean {
  const isDown = parts.some(({ name, problem }) => name === 'temporal' && problem !== null);
  return isDown === (temporal === 'frozen') && replication?.[0]?.state === 'replicating';
}

/** The time of the whole process. A wrong answer ends the benchmark. */
async function timeRead(site: Site, read: string, temporal: TemporalState): Promise<number> {
  const startedAtMs = performance.now();
  const reply = await site.attempt<ClusterStatus>(...read.split(' '));
  const isRight = read === 'status' ? isTrue(reply, temporal) : reply.ok;
  if (!isRight) throw new CodedError('internal', `novacron ${read}: ${JSON.stringify(reply)}`);
  return Math.round(performance.now() - startedAtMs);
}

async function measure(site: Site, flags: ReadsFlags, temporal: TemporalState): Promise<void> {
  const output = openOutput(flags);
  for (const read of reads) {
    const timesMs: number[] = [];
    while (timesMs.length < flags.runs) timesMs.push(await timeRead(site, read, temporal));
    const medianMs = quantile(timesMs, 0.5);
    const [load] = loadavg();
    const coreCount = availableParallelism();
    output.line({ msg: 'read', temporal, read, medianMs, timesMs, load, coreCount },
      `Temporal ${temporal}, ${read}: median ${medianMs} ms, at most ${Math.max(...timesMs)} ms `
      + `(load ${load} on ${coreCount} cores)`);
  }
}

const benchReads = (flags: ReadsFlags): Promise<void> => withLab(2, async (lab) => {
  tell('composing two hosts with one protected VM');
  const site = new Site(lab, await composeLab({ lab, program: systemQemuProgram }));
  const temporal = lab.started('temporal');
  try {
    await protectGuest(site);
    await measure(site, flags, 'running');
    temporal.signalGroup('SIGSTOP');
    await measure(site, flags, 'frozen');
  } finally {
    temporal.signalGroup('SIGCONT');
    await site.ledger.close();
  }
});

export function addReadsCommand(program: Command): void {
  program.command('reads')
    .description('Times `status`, `host list` and `vm list` with Temporal running and frozen.')
    .option('--runs <n>', 'runs of each command in each state', count, 5)
    .option('--json', 'one JSON line for each command and state', false)
    .action(benchReads);
}
