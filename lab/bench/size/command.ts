/**
 * `npm run bench -- size`: migrates guests that have the same data and load but differ in size, to
 * show what a large sparse memory or a thin disk costs.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { formatBytes, mib, parseBytes } from '../../../contracts/units.ts';
import { medianOfKnown } from '../../../lib/quantile.ts';
import { runCommand } from '../../command.ts';
import { imageDirectory } from '../../compose.ts';
import type { Lab } from '../../lab.ts';
import { writeRandomFile } from '../disk/series.ts';
import { addressOf } from '../engine.ts';
import type { BenchEngine, GuestOrder } from '../engine.ts';
import { shapeLink, withLink } from '../link/shape.ts';
import type { LinkFlags } from '../link/shape.ts';
import { measureRun } from '../measure.ts';
import type { GuestLoad, RunOrder, RunRecord } from '../measure.ts';
import { guestOrder } from '../migrate-series.ts';
import { count, listOf, oneOf, rate, seconds, size, withSurroundings } from '../options.ts';
import { inLab, openOutput, raiseCluster } from '../surroundings.ts';
import type { Output } from '../surroundings.ts';
import { runHeader, tellRun } from '../table.ts';

const limitMs = 600_000;

interface SizeFlags extends LinkFlags {
  readonly memory: number[];
  readonly disk: number[];
  readonly data: number;
  readonly diskData: number;
  readonly format: 'raw' | 'qcow2';
  readonly dirtyRate: number;
  readonly runs: number;
  readonly watch: number;
  readonly guest: string;
  readonly qemu: string;
  readonly json: boolean;
  readonly out?: string;
}

/** Lets each host admit the guest, which touches only a small part of its memory. */
async function enlargeMemoryDirectories(lab: Lab, memoryBytes: number): Promise<void> {
  for (const { name } of lab.plan.hosts) {
    const directory = join(lab.directories.memory, name);
    mkdirSync(directory, { recursive: true });
    await runCommand(['mount', '-t', 'tmpfs', '-o', `size=${2 * memoryBytes}`, 'tmpfs', directory]);
  }
}

/** Boots the guest, migrates it to and fro, and removes it. */
async function migrateGuest(
  engine: BenchEngine, { runs, watch }: SizeFlags, order: Omit<RunOrder, 'engine' | 'run'>,
  output: Output,
): Promise<RunRecord[]> {
  const records: RunRecord[] = [];
  await engine.boot();
  while (records.length < runs && records.every(({ guestVerified }) => guestVerified)) {
    const run = records.length + 1;
    const record = await measureRun(
      { ...order, engine, run, ...(run === runs ? { afterMs: watch * 1_000 } : {}) });
    output.line(record, tellRun(record));
    records.push(record);
  }
  await engine.discard();
  return records;
}

function sumUp(guest: GuestOrder, records: readonly RunRecord[], output: Output): void {
  const good = records.filter(({ outcome }) => outcome === 'completed');
  const figures = {
    wholeMs: medianOfKnown(good.map(({ wholeMs }) => wholeMs)),
    downtimeMs: medianOfKnown(good.map(({ downtimeMs }) => downtimeMs)),
    outsideGapMsMax: Math.max(0, ...good.map(({ outsideGapMsMax }) => outsideGapMsMax ?? 0)),
    runnerRssBytesMax:
      Math.max(0, ...good.map(({ details }) => Number(details['runnerRssBytesMax'] ?? 0))),
  };
  const { memoryBytes, diskBytes } = guest;
  const told = good.length === 0 ? '' : `, median ${figures.wholeMs} ms in all and `
    + `${figures.downtimeMs} ms down, longest gap ${figures.outsideGapMsMax} ms, `
    + `largest runner ${formatBytes(figures.runnerRssBytesMax)}`;
  const shortfall = good.length === 0 ? 'no run of one size counts' : null;
  output.line(
    { msg: 'summary', memoryBytes, diskBytes, completed: good.length, ...figures, shortfall },
    `${formatBytes(memoryBytes)} of memory, ${formatBytes(diskBytes)} of disk: `
    + `${good.length} of ${records.length} runs count${told}`);
  if (records.some(({ guestVerified }) => !guestVerified)) process.exitCode = 1;
}

async function benchSize(flags: SizeFlags): Promise<void> {
  if (flags.disk.some((bytes) => bytes > 0 && bytes < flags.diskData)) {
    throw new CodedError('input/invalid', 'each --disk must be 0 or at least --disk-data');
  }
  const output = openOutput(flags);
  const load: GuestLoad = {
    dirtyBytesPerSecond: flags.dirtyRate, workingSetBytes: 16 * mib, order: 'random', pages: 'full',
  };
  await inLab(flags, async (surroundings) => {
    const { lab, image, tell } = surroundings;
    const disk = { format: flags.format, sourceImage: join(imageDirectory(lab), 'data.bin') };
    if (Math.max(...flags.disk) > 0) await writeRandomFile(disk.sourceImage, flags.diskData);
    await enlargeMemoryDirectories(lab, Math.max(...flags.memory));
    const cluster = await raiseCluster(surroundings, { postCopy: 'never', downtimeBudgetMs: 300 },
      { hostSettings: { memoryOvercommit: 100 } });
    try {
      const link = await shapeLink(lab, flags);
      if (!flags.json) tell(runHeader);
      for (const bytes of flags.memory) {
        const memoryBytes = Math.round(bytes / mib) * mib;
        const diskless = guestOrder({
          memoryBytes, vcpuCount: 1, dataBytes: flags.data, compressible: false, load }, image, 0);
        const order = { lab, link, load, limitMs, address: addressOf(diskless) };
        for (const diskBytes of flags.disk) {
          const guest = diskBytes === 0 ? diskless : { ...diskless, diskBytes, disk };
          const engine = await cluster.engine(guest);
          sumUp(guest, await migrateGuest(engine, flags, order, output), output);
        }
      }
    } finally {
      await cluster.close();
    }
  });
}

/** Adds the command. */
export function addSizeCommand(program: Command): void {
  withSurroundings(withLink(program.command('size')
    .description('Migrates guests with the same data and load but more memory or a larger disk.')
    .option('--memory <list>', 'sizes of memory, e.g. 6.4GiB,64GiB', listOf(size), [512 * mib])
    .option('--disk <list>', 'sizes of its disk, e.g. 1GiB,2TiB; 0: none', listOf(size), [0])
    .option('--data <size>', 'resident data, written once', size, parseBytes('100MB'))
    .option('--disk-data <size>', 'random data at the start of the disk', size, parseBytes('1GiB'))
    .option('--format <format>', 'of the disk: raw or qcow2', oneOf(['raw', 'qcow2']), 'qcow2')
    .option('--dirty-rate <rate>', 'bytes that the guest rewrites a second', rate,
      parseBytes('5MB'))
    .option('--runs <n>', 'migrations of each guest', count, 3)
    .option('--watch <seconds>', 'how long its last migration is followed from outside', seconds,
      60)))
    .action(async (flags: SizeFlags) => await benchSize(flags));
}
