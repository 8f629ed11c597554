/** `npm run bench -- choice`: the engine's choice of codecs beside each of them held fixed. */
import { join } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import { formatBytes, parseBytes } from '../../../contracts/units.ts';
import { quantile } from '../../../lib/quantile.ts';
import { runCommand } from '../../command.ts';
import type { Lab } from '../../lab.ts';
import { limitRate } from '../../network/network.ts';
import { buildExample } from '../../rust-example.ts';
import { debianArchive } from '../debian-system.ts';
import { count, finiteOrNull, listOf, oneOf, rate, seconds, size } from '../options.ts';
import { openOutput, tell, withLab } from '../surroundings.ts';

const explained = `
Both ends of the engine run in one process without a VMM, with TLS over a loopback that the kernel
limits. Memory holds a Debian system's files, or random bytes. A codec that takes a quarter longer
than the choice in the first run is left out, but for none on a link without a limit.
  regret   the choice's median time over that of the best fixed codec, less 1`;

const codecs = ['none', 'lz4', 'zstd-1', 'zstd-3', 'zstd-3-long', 'zstd-9-long', 'brotli'];
const kinds = ['files', 'random'] as const;
const timed = z.object({ codec: z.string(), ms: z.number().nullable() });

interface ChoiceFlags {
  readonly rates: number[];
  readonly kinds: (typeof kinds)[number][];
  readonly data: number;
  readonly seconds: number;
  readonly runs: number;
  readonly json: boolean;
  readonly out?: string;
}

/** Times of every run by codec, ms; infinite where it was given up. */
async function timesOf(
  command: readonly string[], { runs, isFree }: { runs: number; isFree: boolean },
): Promise<Map<string, number[]>> {
  const times = new Map(['auto', ...codecs].map((codec) => [codec, [] as number[]]));
  for (let run = 1; run <= runs; run += 1) {
    const said = await runCommand([...command, ...times.keys()], { timeoutMs: 900_000 });
    for (const line of said.trim().split('\n')) {
      const { codec, ms } = timed.parse(JSON.parse(line));
      if (ms === null && run === 1 && !(isFree && codec === 'none')) times.delete(codec);
      times.get(codec)?.push(ms ?? Infinity);
    }
  }
  return times;
}

async function benchRate(
  flags: ChoiceFlags, lab: Lab, program: string, limit: number,
): Promise<void> {
  const [output, host, isFree] = [openOutput(flags), lab.host(1), limit === Infinity];
  const file = join(lab.directories.memory, 'data');
  if (!isFree) await limitRate({ ...host, migrationInterface: 'lo' }, limit);
  for (const kind of flags.kinds) {
    const bytes = Math.min(flags.data, limit * flags.seconds * (kind === 'files' ? 4 : 1));
    const source = kind === 'files' ? await debianArchive('builder') : '/dev/urandom';
    await runCommand(['sh', '-c', 'head -c "$0" "$1" >"$2"', String(bytes), source, file]);
    const times = await timesOf(
      ['ip', 'netns', 'exec', host.namespace, program, file], { runs: flags.runs, isFree });
    const median = (codec: string): number => quantile(times.get(codec) ?? [Infinity], 0.5);
    const best = codecs.reduce((one, other) => (median(other) < median(one) ? other : one));
    const regret = Number((median('auto') / median(best) - 1).toFixed(3));
    output.line(
      { rate: finiteOrNull(limit), kind, bytes, best, regret, ms: Object.fromEntries(times) },
      `${isFree ? 'no limit' : `${formatBytes(limit)}/s`}, ${kind}: ${median('auto')} ms, `
      + `${best} ${median(best)} ms, regret ${(regret * 100).toFixed(1)} %`);
  }
}

/** Adds the command. */
export function addChoiceCommand(program: Command): void {
  program.command('choice')
    .description('Times the choice of codecs beside each fixed one, over links and kinds of data.')
    .option('--rates <list>', 'of the link', listOf(rate), [12.5e6, 50e6, 125e6, Infinity])
    .option('--kinds <list>', `of ${kinds.join(',')}`, listOf(oneOf(kinds)), [...kinds])
    .option('--seconds <n>', 'that a copy is to take, about', seconds, 5)
    .option('--data <size>', 'of a copy at most', size, parseBytes('1GB'))
    .option('--runs <n>', 'of each codec, taking turns', count, 3)
    .option('--json', 'one JSON line for each link and kind', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: ChoiceFlags) => {
      tell('building');
      const example = await buildExample('choice_figures', ['--workspace']);
      for (const limit of flags.rates) {
        await withLab(2, (lab) => benchRate(flags, lab, example, limit));
      }
    });
}
