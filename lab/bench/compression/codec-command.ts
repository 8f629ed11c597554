/** `npm run bench -- codec`: what encoding makes of the memory of real guests, and how fast. */
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import { formatBytes, parseBytes } from '../../../contracts/units.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { tableRow } from '../../../lib/table.ts';
import { runCommand } from '../../command.ts';
import { placeGuestImage, readQemuProgram } from '../../guest-image.ts';
import { requireCheckout } from '../../installed-files.ts';
import { dumpGuests } from './guest-dumps.ts';
import type { GuestDumps } from './guest-dumps.ts';
import { withFiles } from '../guest-files.ts';
import { seconds, size, withSurroundings } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';

const explained = `
Two guests of one image are booted, and what one of them holds after --seconds is encoded:
  lz4, zstd-N         as lanes do it, pages of one MiB together
  zstd-N-long, brotli the same after the earlier pages that are most like them
  zstd-N whole        the program zstd over the whole memory in one stream; --long: 1 GiB window
  patch-from          the same with the guest's own memory from --seconds before at the other end
  known               pages that the other guest has, too, cost 8 bytes, the others zstd-1
ratio is bytes of pages with data for a byte that is left; MB/s are of such pages for a second of
CPU time, whatever else runs on the machine.`;

/** One way to encode the same memory. */
export interface CodecRecord {
  readonly way: string;
  readonly pageBytes: number;
  readonly encodedBytes: number;
  readonly ratio: number;
  /** 10^6 bytes for a second of CPU time; null where that was not measured. */
  readonly encodedMegabytesPerCpuSecond: number | null;
  readonly decodedMegabytesPerCpuSecond: number | null;
}

/** Pure. */
export function codecRecord(
  way: string, seen: {
    readonly pageBytes: number; readonly encodedBytes: number;
    readonly encodeCpuMs: number | null; readonly decodeCpuMs: number | null;
  },
): CodecRecord {
  const { pageBytes, encodedBytes } = seen;
  const rate = (cpuMs: number | null): number | null =>
    (cpuMs === null || cpuMs === 0 ? null : Math.round(pageBytes / cpuMs / 1_000));
  return {
    way, pageBytes, encodedBytes, ratio: Number((pageBytes / encodedBytes).toFixed(2)),
    encodedMegabytesPerCpuSecond: rate(seen.encodeCpuMs),
    decodedMegabytesPerCpuSecond: rate(seen.decodeCpuMs),
  };
}

const codecLine = z.object({
  codec: z.string(), pageBytes: z.int(), encodedBytes: z.int(), encodeCpuMs: z.number(),
  decodeCpuMs: z.number(),
});
const alikeLine = z.object({
  pages: z.int(), found: z.int(), twice: z.int(), newsEncodedBytes: z.int(),
});

/** Runs an example of native/delta; answers its lines. */
async function linesOf(example: string, words: readonly string[]): Promise<unknown[]> {
  requireCheckout(example);
  const said = await runCommand([
    'cargo', 'run', '--quiet', '--release', '--target', 'host-tuple',
    '--manifest-path', join(installationRoot, 'native/delta/Cargo.toml'), '--example', example,
    '--', ...words,
  ], { timeoutMs: 900_000 });
  return said.trim().split('\n').map((line) => JSON.parse(line) as unknown);
}

/** The program zstd over a whole file; what it needs to be told of another one comes in `words`. */
async function wholeFile(
  way: string, words: readonly string[], { path, pageBytes }: { path: string; pageBytes: number },
): Promise<CodecRecord> {
  const encoded = `${path}.zst`;
  const cpuMsOf = async (command: readonly string[]): Promise<number> => {
    const said = await runCommand(
      ['bash', '-c', 'TIMEFORMAT="%U %S"; { time "$@" 2>/dev/null; } 2>&1', 'bash', ...command],
      { timeoutMs: 900_000 });
    return said.trim().split(' ').reduce((sum, part) => sum + Number(part) * 1_000, 0);
  };
  const zstd = ['zstd', '--quiet', '--force', '--single-thread'];
  const reference = words.filter((word) => word.startsWith('--patch-from'));
  const encodeCpuMs = await cpuMsOf([...zstd, ...words, path, '-o', encoded]);
  const decodeCpuMs = await cpuMsOf(
    [...zstd, '--decompress', '--long=31', ...reference, encoded, '-o', '/dev/null']);
  const encodedBytes = statSync(encoded).size;
  rmSync(encoded);
  return codecRecord(way, { pageBytes, encodedBytes, encodeCpuMs, decodeCpuMs });
}

async function measure(
  dumps: GuestDumps, onRecord: (record: CodecRecord) => void,
): Promise<void> {
  const all = String(Math.ceil(statSync(dumps.present).size / 1_048_576));
  const byLanes = (await linesOf('codec_figures', [dumps.present, all]))
    .map((line) => codecLine.parse(line));
  for (const seen of byLanes) onRecord(codecRecord(seen.codec, seen));
  const present = { path: dumps.present, pageBytes: byLanes[0]?.pageBytes ?? 0 };
  onRecord(await wholeFile('zstd-1 whole', ['-1'], present));
  onRecord(await wholeFile('zstd-3 whole', ['-3'], present));
  onRecord(await wholeFile('zstd-3 whole, --long', ['-3', '--long=30'], present));
  onRecord(await wholeFile(
    'zstd-1 patch-from', ['-1', '--long=30', `--patch-from=${dumps.old}`], present));
  const [, seen] = (await linesOf('alike_figures', [dumps.alike, dumps.present]))
    .map((line) => alikeLine.parse(line));
  if (seen === undefined) return;
  onRecord(codecRecord('known', {
    pageBytes: present.pageBytes, encodedBytes: seen.newsEncodedBytes + seen.pages * 8,
    encodeCpuMs: null, decodeCpuMs: null,
  }));
}

interface CodecFlags {
  readonly memory: number;
  readonly files: number;
  readonly filesFrom: string;
  readonly seconds: number;
  readonly qemu: string;
  readonly guest: string;
  readonly json: boolean;
  readonly out?: string;
}

const tellRecord = (record: CodecRecord): string => tableRow([
  record.way, formatBytes(record.encodedBytes), `${record.ratio.toFixed(2)} to 1`,
  `${record.encodedMegabytesPerCpuSecond ?? '-'} MB/s`,
  `${record.decodedMegabytesPerCpuSecond ?? '-'} MB/s back`,
], { widths: [22, 9, 10, 11, 16], right: [1, 2, 3, 4] });

async function benchCodec(flags: CodecFlags): Promise<void> {
  const output = openOutput(flags);
  // Memory files belong into memory, and vanish with it.
  const folder = mkdtempSync('/dev/shm/novacron-codec-');
  try {
    const images = join(folder, 'image');
    mkdirSync(images);
    const plain = placeGuestImage(images, flags.guest);
    const image = flags.files === 0 ? plain : await withFiles(
      plain, { folder: images, source: flags.filesFrom, bytes: flags.files });
    tell(`booting two guests, which work for ${flags.seconds} s`);
    const dumps = await dumpGuests({
      program: readQemuProgram(flags.qemu), image, folder, memoryBytes: flags.memory,
      seconds: flags.seconds,
    });
    const records: CodecRecord[] = [];
    await measure(dumps, (record) => {
      records.push(record);
      output.line(record, tellRecord(record));
    });
    if (flags.json) output.line({ msg: 'summary', ways: records, settings: flags }, '');
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Adds the command. */
export function addCodecCommand(program: Command): void {
  withSurroundings(program.command('codec')
    .description('Encodes the memory of real guests in every way, beside the program zstd.')
    .option('--memory <size>', 'memory of a guest', size, parseBytes('512MiB'))
    .option('--files <size>', 'files of this machine in its memory', size, parseBytes('100MB'))
    .option('--files-from <folder>', 'where those are from', '/usr/lib')
    .option('--seconds <n>', 'that the guests work', seconds, 20))
    .addHelpText('after', explained)
    .action(async (flags: CodecFlags) => await benchCodec(flags));
}
