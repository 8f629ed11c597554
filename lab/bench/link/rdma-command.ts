/** `npm run bench -- rdma`: one-sided writes between two memory files, beside plain libfabric. */
import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { mib, parseBytes } from '../../../contracts/units.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { quantile } from '../../../lib/quantile.ts';
import { runCommand } from '../../command.ts';
import { buildExample } from '../../rust-example.ts';
import { count, listOf, oneOf, size } from '../options.ts';
import { openOutput, type Output } from '../surroundings.ts';

const explained = `
Two programs take turns; each writes a memory file into the empty one of another process:
  raw    libfabric alone: both files mapped and registered as a whole, 32 MiB on their way
  ours   the code of a move: windows of 1 MiB are lent, mapped, registered and taken back; what
         arrived is compared afterwards. The digests that a move takes of each page are not in it.
GB are 10^9 bytes; CPU seconds are those of both processes. Needs libfabric-dev.`;

/** Ours, and what libfabric calls the same. */
const providers = { shm: 'shm', tcp: 'tcp;ofi_rxm' } as const;
type Provider = keyof typeof providers;
type Programs = Readonly<Record<'raw' | 'ours', string>>;

interface RdmaFlags {
  readonly providers: readonly Provider[];
  readonly data: number;
  readonly runs: number;
  readonly json: boolean;
  readonly out?: string;
}

async function buildPrograms(): Promise<Programs> {
  const ours = await buildExample('throughput', ['--package', 'novacron-fabric']);
  const raw = join(dirname(ours), 'raw_writes');
  const text = join(installationRoot, 'native/fabric/examples/raw_writes.c');
  await runCommand(['cc', '-O2', text, '-lfabric', '-o', raw]).catch((error: unknown) => {
    throw new CodedError(
      'input/invalid', `${text} does not compile: run \`apt install libfabric-dev\``, error);
  });
  return { raw, ours };
}

/** Median GB/s of both over one provider. */
async function compare(
  provider: Provider, programs: Programs, flags: RdmaFlags, output: Output,
): Promise<Readonly<Record<keyof Programs, number>>> {
  const rates = { raw: [] as number[], ours: [] as number[] };
  const turns = ['raw', 'ours'] as const;
  for (let run = 1; run <= flags.runs; run += 1) {
    for (const program of run % 2 === 1 ? turns : turns.toReversed()) {
      const said = await runCommand([
        programs[program], program === 'raw' ? providers[provider] : provider,
        String(Math.ceil(flags.data / mib)),
      ]);
      const [gbPerSecond = NaN, cpuSeconds = NaN] = said.split(' ').map(Number);
      rates[program].push(gbPerSecond);
      output.line({ msg: 'run', provider, program, run, gbPerSecond, cpuSeconds },
        `${provider} ${program.padEnd(4)} ${gbPerSecond.toFixed(2)} GB/s, ${cpuSeconds} s of CPU`);
    }
  }
  return { raw: quantile(rates.raw, 0.5), ours: quantile(rates.ours, 0.5) };
}

async function benchRdma(flags: RdmaFlags): Promise<void> {
  const output = openOutput(flags);
  const programs = await buildPrograms();
  const medians = [];
  for (const provider of flags.providers) {
    const gbPerSecond = await compare(provider, programs, flags, output);
    medians.push({ provider, gbPerSecond, ratio: gbPerSecond.ours / gbPerSecond.raw });
  }
  const lines = medians.map(({ provider, gbPerSecond: { raw, ours }, ratio }) =>
    `${provider}: ${ours.toFixed(2)} of ${raw.toFixed(2)} GB/s, ${(ratio * 100).toFixed(0)} %`);
  output.line({ msg: 'summary', medians, settings: flags }, lines.join('\n'));
}

/** Adds the command. */
export function addRdmaCommand(program: Command): void {
  const all = Object.keys(providers) as Provider[];
  program.command('rdma')
    .description('Measures one-sided writes into a memory file beside a plain libfabric program.')
    .option('--providers <list>', all.join(', '), listOf(oneOf(all)), all)
    .option('--data <size>', 'what is written in a run', size, parseBytes('1GiB'))
    .option('--runs <n>', 'runs of each program', count, 7)
    .option('--json', 'one JSON line a run, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: RdmaFlags) => await benchRdma(flags));
}
