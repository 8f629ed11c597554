/** `npm run bench -- wave`: several guests of one image leave a host for another. */
import type { Command } from 'commander';
import { formatBytes, parseBytes } from '../../../contracts/units.ts';
import { imageDirectory } from '../../compose.ts';
import { withDebian } from '../debian-system.ts';
import type { DebianKind } from '../debian-system.ts';
import { engineNames } from '../engine.ts';
import type { EngineName } from '../engine.ts';
import { withFiles } from '../guest-files.ts';
import { keepSeries } from '../kept-series.ts';
import { shapeLink, withLink } from '../link/shape.ts';
import type { LinkFlags } from '../link/shape.ts';
import {
  count, finiteOrNull, listOf, oneOf, rate, seconds, size, withSurroundings,
} from '../options.ts';
import { inLab, openOutput, raiseCluster } from '../surroundings.ts';
import { runHeader, tellRun } from '../table.ts';
import { runWaves, summariseWaves } from './series.ts';
import type { WaveMoveRecord, WaveOptions, WaveRecord, WaveSummary } from './series.ts';

const explained = `
All guests have the same --files in their memory, real files of this machine, as guests of one image
have in their page cache, or with --debian that system instead; --data is random and each guest's
own. The hosts keep no baselines.
A line for each move has the figures of \`bench migrate\`; a line with msg "wave" has
  wireBytes   on the migration link for the whole wave, both ways, headers included
  wholeMs     the moves' times: their sum, or with --together the longest
  verified    guests that arrived as they left
With --no-page-group the product sends every page, as it does by default.`;

interface WaveFlags extends LinkFlags {
  readonly guests: number;
  readonly together: boolean;
  readonly memory: number;
  readonly files: number;
  readonly filesFrom: string;
  readonly data: number;
  readonly debian?: DebianKind;
  readonly dirtyRate: number;
  readonly workingSet: number;
  readonly vcpus: number;
  readonly runs: number;
  readonly engines: EngineName[];
  readonly pageGroup: boolean;
  readonly limit: number;
  readonly qemu: string;
  readonly guest: string;
  readonly keep: boolean;
  readonly json: boolean;
  readonly out?: string;
}

const seriesOf = (flags: WaveFlags): WaveOptions => ({
  engines: flags.engines, runs: flags.runs, guestCount: flags.guests, together: flags.together,
  memoryBytes: flags.memory, vcpuCount: flags.vcpus, dataBytes: flags.data, debian: flags.debian,
  load: {
    dirtyBytesPerSecond: finiteOrNull(flags.dirtyRate), workingSetBytes: flags.workingSet,
    order: 'random', pages: 'full',
  },
  limitMs: flags.limit * 1000, pageGroup: flags.pageGroup ? 'wave' : null,
});

/** For people. Pure. */
function tellWave(record: WaveMoveRecord | WaveRecord): string {
  if (!('msg' in record)) return tellRun(record);
  const { engine, run, wireBytes, wholeMs, verified, guests } = record;
  return `${engine} wave ${run}: ${formatBytes(wireBytes)} in ${wholeMs ?? '-'} ms, `
    + `${verified} of ${guests} guests verified`;
}

const tellWaves = ({ engines }: WaveSummary): string => engines.map((engine) => {
  const { wireBytes, wholeMs, ofPeer, good, waves } = engine;
  const beside = engine.engine === 'direct' || ofPeer.wireBytes === null ? ''
    : `; direct takes ${ofPeer.wireBytes} of the bytes, ${ofPeer.wholeMs} of the time`;
  return `${engine.engine}: ${good}/${waves} good, `
    + `${wireBytes === null ? '-' : formatBytes(wireBytes)} in ${wholeMs ?? '-'} ms${beside}`;
}).join('\n');

async function benchWave(flags: WaveFlags): Promise<void> {
  const output = openOutput(flags);
  await inLab(flags, async (plain) => {
    plain.tell('making the image');
    const isPlain = flags.files === 0 || flags.debian !== undefined;
    const image = isPlain ? plain.image : await withFiles(plain.image, {
      folder: imageDirectory(plain.lab), source: flags.filesFrom, bytes: flags.files,
    });
    const surroundings = { ...plain, image };
    const cluster = flags.engines.includes('direct') ? await raiseCluster(
      surroundings, { postCopy: 'never', downtimeBudgetMs: 100 }) : null;
    try {
      const link = await shapeLink(surroundings.lab, flags);
      if (!flags.json) surroundings.tell(runHeader);
      const moves: WaveMoveRecord[] = [];
      const waves = await runWaves(seriesOf(flags), {
        ...surroundings, link,
        makeDirect: cluster === null ? null : (guest) => cluster.engine(guest),
      }, (record) => {
        output.line(record, tellWave(record));
        if ('guest' in record) moves.push(record);
      });
      if (flags.keep) {
        keepSeries(process.argv.slice(2), moves, ({ guest }) => (guest === 1 ? 'first' : 'others'));
      }
      const summary = summariseWaves(waves);
      output.line({ ...summary, settings: flags }, tellWaves(summary));
      const isBad = waves.some(({ engine, verified, guests }) =>
        engine === 'direct' && verified < guests);
      if (isBad) process.exitCode = 1;
    } finally {
      await cluster?.close();
    }
  });
}

/** Adds the command. */
export function addWaveCommand(program: Command): void {
  withSurroundings(withLink(withDebian(program.command('wave'))
    .description('Moves several guests of one image from a host to another.')
    .option('--guests <n>', 'how many, at most 8', oneOf([1, 2, 3, 4, 5, 6, 7, 8]), 4)
    .option('--together', 'all at once instead of one after the other', false)
    .option('--memory <size>', 'memory of each', size, parseBytes('512MiB'))
    .option('--files <size>', 'files that all of them have in memory', size, parseBytes('100MB'))
    .option('--files-from <folder>', 'where those are from', '/usr/lib')
    .option('--data <size>', 'random data that each has alone', size, parseBytes('8MB'))
    .option('--dirty-rate <rate>', 'bytes that each rewrites a second', rate, parseBytes('1MB'))
    .option('--working-set <size>', 'memory that it rewrites', size, parseBytes('4MiB'))
    .option('--vcpus <n>', 'vCPUs of each', count, 1)
    .option('--runs <n>', 'waves of each engine', count, 1)
    .option('--engines <list>', `of ${engineNames.join(',')}`, listOf(oneOf(engineNames)),
      ['direct', 'qemu', 'qemu-multifd-zstd'])
    .option('--no-page-group', 'the product may not make a guest of the pages of others')
    .option('--keep', 'add the series to docs/measurements/moves.md', false)
    .option('--limit <seconds>', 'longest a move may take', seconds, 300)))
    .addHelpText('after', explained)
    .action(async (flags: WaveFlags) => await benchWave(flags));
}
