/** `npm run bench -- group`: commits of a group's members on one disk, beside etcd's. */
import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { contenderNames, startContenders } from './contenders.ts';
import type { ContenderName } from './contenders.ts';
import { etcdVersion } from './etcd-cluster.ts';
import { measureLoad } from './load.ts';
import type { Commit } from './load.ts';
import { measureManyGroups } from './many-groups.ts';
import { loadHeader, summariseLoads, tellGroups, tellLoad } from './summary.ts';
import type { LoadRecord } from './summary.ts';
import { count, listOf, listOrNone, oneOf, seconds, size } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';
import type { Output } from '../surroundings.ts';

const explained = `
Each client commits as soon as its last commit was answered, for --seconds, after --warmup:
  raft   three members of the ledger (runners/ledger), mutual TLS, every write synced; a commit is
         an event with --sizes bytes in it, checked and decided like any other
  etcd   three members with TLS, settings as they come; a put of as many bytes to its leader
  disk   one append of as many bytes and its fdatasync, alone: the floor (one client only)
  echo   as many bytes to another process and back over the same TLS: the other floor
All of them are on one disk and in one machine, and take turns. Aims for raft with one client: a
median of at most 3 x the disk's and at most etcd's, P99 below 100 ms.
--groups: so many groups in the same three processes (the loop that the ledger runs in; the ledger
itself is one group), first with nothing to decide, then each with one entry after the other, from
its proposal at the leader until it is applied there.`;

/** What statfs says of a file system in memory. */
const tmpfsType = 0x01021994;

interface GroupFlags {
  readonly contenders: ContenderName[];
  readonly clients: number[];
  readonly sizes: number[];
  readonly groups: number[];
  readonly seconds: number;
  readonly warmup: number;
  readonly runs: number;
  readonly dir: string;
  readonly etcd: string;
  readonly json: boolean;
  readonly out?: string;
}

interface Bench {
  readonly flags: GroupFlags;
  readonly output: Output;
  readonly interrupted: AbortSignal;
}

/** Aborted by the first interrupt; whoever is at work then ends what it has started. */
function interruption(): AbortSignal {
  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => interrupt.abort(new CodedError('input/invalid', 'interrupted')));
  }
  return interrupt.signal;
}

async function benchLoads(
  names: readonly ContenderName[], { flags, output, interrupted }: Bench,
): Promise<readonly LoadRecord[]> {
  const records: LoadRecord[] = [];
  const { contenders, close } = await startContenders({
    names, dir: flags.dir, etcdProgram: flags.etcd });
  try {
    const clientsOf = new Map<ContenderName, Commit[]>();
    tell(loadHeader);
    for (let run = 1; run <= flags.runs; run += 1) {
      for (const clients of flags.clients) {
        for (const bytes of flags.sizes) {
          for (const { name: contender, client, pids } of contenders) {
            if (contender === 'disk' && clients > 1) continue;
            const commits = clientsOf.get(contender) ?? [];
            clientsOf.set(contender, commits);
            while (commits.length < clients) commits.push(await client(commits.length + 1));
            const record = { contender, clients, bytes, run, ...await measureLoad({
              commits: commits.slice(0, clients), bytes, pids, interrupted,
              seconds: flags.seconds, warmupSeconds: flags.warmup }) };
            records.push(record);
            output.line(record, tellLoad(record));
          }
        }
      }
    }
    return records;
  } finally {
    await close();
  }
}

async function benchGroups({ flags, output, interrupted }: Bench) {
  const samples = [];
  for (const groupCount of flags.groups) {
    const sample = await measureManyGroups({
      groupCount, sizes: flags.sizes, seconds: flags.seconds, dir: flags.dir, interrupted });
    samples.push({ groups: groupCount, ...sample });
    output.line({ groups: groupCount, ...sample }, sample === null
      ? `${groupCount} groups: not all of them found a leader in a minute`
      : tellGroups(groupCount, sample));
  }
  return samples;
}

async function benchGroup(flags: GroupFlags): Promise<void> {
  if (statfsSync(flags.dir).type === tmpfsType) {
    throw new CodedError('input/invalid',
      `${flags.dir} is in memory, where a sync costs nothing: name a folder on a disk with --dir`);
  }
  const output = openOutput(flags);
  const interrupted = interruption();
  const isAskedFor = flags.clients.length > 0 && flags.contenders.includes('etcd');
  const version = isAskedFor ? etcdVersion(flags.etcd) : null;
  const isMissing = isAskedFor && version === null;
  if (isMissing) {
    tell(`etcd is left out: ${flags.etcd} does not run; apt-get install etcd-server, or --etcd`);
  }
  const names = flags.contenders.filter((name) => name !== 'etcd' || !isMissing);
  const bench = { flags, output, interrupted };
  const records = flags.clients.length === 0 ? [] : await benchLoads(names, bench);
  const groups = await benchGroups(bench);
  const figures = summariseLoads(records);
  const peer = isMissing ? 'missing' : version;
  const shortfall = isMissing ? 'etcd does not run'
    : groups.every((sample) => 'idle' in sample) ? null : 'some groups found no leader';
  output.line({ msg: 'summary', etcd: peer, figures, groups, shortfall, settings: flags }, [
    `medians (etcd: ${peer ?? 'not asked for'})`, loadHeader, ...figures.map((figure) =>
      `${tellLoad(figure)}   of the disk's ${figure.p50OfDisk ?? '-'}`
        + `, of etcd's ${figure.p50OfEtcd ?? '-'}`),
  ].join('\n'));
}

/** Adds the command. */
export function addGroupCommand(program: Command): void {
  program.command('group')
    .description('Measures commits of three members beside etcd, and of many groups.')
    .option('--contenders <list>', `of ${contenderNames.join(',')}`,
      listOf(oneOf(contenderNames)), [...contenderNames])
    .option('--clients <list>', 'at the same time, e.g. 1,10,100; or none', listOrNone(count),
      [1, 10, 100])
    .option('--sizes <list>', 'of what is committed', listOf(size), [128, 4_096])
    .option('--groups <list>', 'in the same processes, e.g. 1,1000; or none', listOrNone(count),
      [1, 10, 100, 1_000])
    .option('--seconds <n>', 'that are counted', seconds, 10)
    .option('--warmup <n>', 'seconds before that', seconds, 2)
    .option('--runs <n>', 'runs of each load', count, 3)
    .option('--dir <folder>', 'on the disk that is to be measured', tmpdir())
    .option('--etcd <program>', 'the etcd to compare with', 'etcd')
    .option('--json', 'one JSON line a measurement, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: GroupFlags) => await benchGroup(flags));
}
