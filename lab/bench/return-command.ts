/**
 * `npm run bench -- return`: a guest moves to the other host, works there for a while, and comes
 * back to where something of it was kept (docs/guides/return-trips.md).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { formatBytes, parseBytes } from '../../contracts/units.ts';
import { medianOfKnown } from '../client/gaps.ts';
import { bootGuest, withDebian } from './debian-system.ts';
import type { DebianKind } from './debian-system.ts';
import { comparing, makeImages, withComparison } from './disk-series.ts';
import type { BenchEngine, GuestOrder } from './engine.ts';
import { keepSeries } from './kept-series.ts';
import { shapeLink, withLink } from './link-shape.ts';
import type { LinkFlags } from './link-shape.ts';
import { loadRequest, measureRun, meetGuest } from './measure.ts';
import type { GuestLoad, RunRecord } from './measure.ts';
import { guestOrder } from './migrate-series.ts';
import { count, finiteOrNull, oneOf, rate, size, withSurroundings } from './options.ts';
import { inLab, openOutput, raisePlant } from './surroundings.ts';
import type { Surroundings } from './surroundings.ts';
import { runHeader, tellRun } from './table.ts';

const mebibyte = 1_048_576;
const limitMs = 600_000;

interface ReturnFlags extends LinkFlags {
  readonly memory: number;
  readonly data: number;
  readonly disk: number;
  readonly format: 'raw' | 'qcow2';
  readonly debian?: DebianKind;
  readonly dirtyRate: number;
  readonly workingSet: number;
  readonly vcpus: number;
  readonly pause: number;
  readonly runs: number;
  readonly baselines: boolean;
  readonly compareDisks: boolean;
  readonly guest: string;
  readonly qemu: string;
  readonly keep: boolean;
  readonly json: boolean;
  readonly out?: string;
}

/** What a trip there and back came to; null where a move did not end. */
export interface ReturnSummary {
  readonly msg: 'summary';
  readonly firstWireBytes: number | null;
  readonly returnWireBytes: number | null;
  readonly firstTotalMs: number | null;
  readonly returnTotalMs: number | null;
  /** In every move of every run. */
  readonly guestVerified: boolean;
}

/** Medians over the trips; `moves` alternate between there and back. Pure. */
export function summariseReturn(moves: readonly RunRecord[]): ReturnSummary {
  const [there, back] = [0, 1].map((way) => moves.filter((_, index) => index % 2 === way));
  return {
    msg: 'summary',
    firstWireBytes: medianOfKnown((there ?? []).map(({ wireBytes }) => wireBytes)),
    returnWireBytes: medianOfKnown((back ?? []).map(({ wireBytes }) => wireBytes)),
    firstTotalMs: medianOfKnown((there ?? []).map(({ totalMs }) => totalMs)),
    returnTotalMs: medianOfKnown((back ?? []).map(({ totalMs }) => totalMs)),
    guestVerified: moves.length > 0 && moves.length % 2 === 0
      && moves.every(({ guestVerified }) => guestVerified),
  };
}

const loadOf = ({ dirtyRate, workingSet }: ReturnFlags): GuestLoad => ({
  dirtyBytesPerSecond: finiteOrNull(dirtyRate), workingSetBytes: workingSet,
  order: 'random', pages: 'full',
});

async function orderOf(
  flags: ReturnFlags, { lab, program, image }: Surroundings,
): Promise<GuestOrder> {
  const sizeBytes = Math.max(64 * mebibyte, flags.disk * 2);
  const images = flags.disk === 0 ? null : await makeImages(
    { lab, program }, { usedBytes: flags.disk, sizeBytes, formats: [flags.format] });
  const sourceImage = images?.byFormat.get(flags.format) ?? null;
  const guest = guestOrder({
    memoryBytes: flags.memory, vcpuCount: flags.vcpus, dataBytes: flags.data, compressible: false,
    debian: flags.debian, load: loadOf(flags),
  }, image, 0);
  return images === null ? guest
    : { ...guest, diskBytes: sizeBytes, disk: { format: flags.format, sourceImage } };
}

/** One guest that goes there and comes back. */
interface Trip {
  readonly engine: BenchEngine;
  readonly run: number;
  /** Where the guest answers. */
  readonly address: string;
  readonly load: GuestLoad;
  readonly onRecord: (record: RunRecord) => void;
}

/** The guest goes on working between two moves. */
async function workFor(
  seconds: number, { lab }: Surroundings, { load, address }: Trip,
): Promise<void> {
  const client = await meetGuest(lab, address);
  try {
    await client.witness(loadRequest(load));
    await client.witness({ op: 'start' });
    await sleep(seconds * 1_000);
    await client.witness({ op: 'stop' });
  } finally {
    await client.close();
  }
}

async function thereAndBack(
  flags: ReturnFlags, surroundings: Surroundings, trip: Trip,
): Promise<RunRecord[]> {
  const { engine, run, address, load, onRecord } = trip;
  const { lab, tell } = surroundings;
  const move = async (): Promise<RunRecord> => {
    const seen = await measureRun({ lab, engine, run, address, load, limitMs });
    const record = flags.compareDisks ? withComparison(seen) : seen;
    onRecord(record);
    return record;
  };
  tell('booting a guest');
  await bootGuest(engine, { lab, address, debian: flags.debian });
  const first = await move();
  if (!first.guestVerified) return [first];
  tell(`it works there for ${flags.pause} s`);
  await workFor(flags.pause, surroundings, trip);
  const second = await move();
  await engine.discard();
  return [first, second];
}

async function benchReturn(flags: ReturnFlags): Promise<void> {
  const output = openOutput(flags);
  await inLab(flags, async (surroundings) => {
    const plant = await raisePlant(surroundings,
      { postCopy: 'when-needed', downtimeBudgetMs: 100 }, { baselines: flags.baselines });
    try {
      await shapeLink(surroundings.lab, flags);
      if (!flags.json) surroundings.tell(runHeader);
      const order = await orderOf(flags, surroundings);
      const address = order.address.split('/')[0] ?? '';
      const moves: RunRecord[] = [];
      for (let run = 1; run <= flags.runs; run += 1) {
        const atStarted = flags.compareDisks ? comparing(surroundings, flags.format) : null;
        const engine = await plant.engine(order, atStarted);
        moves.push(...await thereAndBack(flags, surroundings, {
          engine, run, address, load: loadOf(flags),
          onRecord: (record) => output.line(record, tellRun(record)),
        }));
      }
      if (flags.keep) {
        keepSeries(process.argv.slice(2), moves, ({ run }, index) =>
          (moves[index - 1]?.run === run ? 'direct, back' : 'direct, there'));
      }
      const summary = summariseReturn(moves);
      const { firstWireBytes, returnWireBytes } = summary;
      output.line({ ...summary, settings: flags }, `there ${formatBytes(firstWireBytes ?? 0)} in `
        + `${summary.firstTotalMs} ms, back ${formatBytes(returnWireBytes ?? 0)} in `
        + `${summary.returnTotalMs} ms, guest `
        + (summary.guestVerified ? 'verified' : 'NOT verified'));
      if (!summary.guestVerified) process.exitCode = 1;
    } finally {
      await plant.close();
    }
  });
}

/** Adds the command. */
export function addReturnCommand(program: Command): void {
  withSurroundings(withLink(withDebian(program.command('return'))
    .description('Moves a guest there, lets it work, and moves it back to where it was kept.')
    .option('--memory <size>', 'memory of the guest', size, parseBytes('1GiB'))
    .option('--data <size>', 'resident data, written once', size, parseBytes('200MB'))
    .option('--disk <size>', 'of its disk in use; 0: it has none', size, 0)
    .option('--format <format>', 'of that disk: raw or qcow2', oneOf(['raw', 'qcow2']), 'raw')
    .option('--dirty-rate <rate>', 'bytes that the guest rewrites a second, or max', rate,
      parseBytes('10MB'))
    .option('--working-set <size>', 'memory that it rewrites', size, parseBytes('16MiB'))
    .option('--vcpus <n>', 'vCPUs of the guest', count, 1)
    .option('--pause <seconds>', 'work between the two moves', count, 20)
    .option('--runs <n>', 'trips, each with a new guest', count, 1)
    .option('--compare-disks', 'hold moves at Started and compare every block: times mean nothing',
      false)
    .option('--keep', 'add the series to docs/measurements/moves.md', false)
    .option('--no-baselines', 'hosts keep nothing: what a return cost without them')))
    .action(async (flags: ReturnFlags) => await benchReturn(flags));
}
