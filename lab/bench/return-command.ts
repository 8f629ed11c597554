/**
 * `npm run bench -- return`: a guest moves to the other host, works there for a while, and comes
 * back to where something of it was kept (docs/guides/wan.md).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { formatBytes, parseBytes } from '../../contracts/units.ts';
import { medianOfKnown } from '../../lib/quantile.ts';
import { bootGuest, withDebian } from './debian-system.ts';
import type { DebianKind } from './debian-system.ts';
import { comparing, makeImages, withComparison } from './disk/series.ts';
import { addressOf, engineNames } from './engine.ts';
import type { BenchEngine, EngineName, GuestOrder } from './engine.ts';
import { keepSeries } from './kept-series.ts';
import { shapeLink, withLink } from './link/shape.ts';
import type { LinkFlags } from './link/shape.ts';
import { loadRequest, measureRun, meetGuest } from './measure.ts';
import type { GuestLoad, RunRecord } from './measure.ts';
import { guestOrder, makeEngine, turns } from './migrate-series.ts';
import type { SeriesPlace } from './migrate-series.ts';
import {
  count, finiteOrNull, listOf, milliseconds, oneOf, rate, seconds, size, withSurroundings,
} from './options.ts';
import { inLab, openOutput, raiseCluster } from './surroundings.ts';
import type { Output, Surroundings } from './surroundings.ts';
import { runHeader, tellRun } from './table.ts';

const mebibyte = 1_048_576;
const limitMs = 600_000;
const peerNames = engineNames.filter((name) => name !== 'direct');

interface ReturnFlags extends LinkFlags {
  readonly memory: number;
  readonly data: number;
  readonly disk: number;
  readonly format: 'raw' | 'qcow2';
  readonly debian?: DebianKind;
  readonly dirtyRate: number;
  readonly workingSet: number;
  readonly pages: GuestLoad['pages'];
  readonly vcpus: number;
  readonly pause: number;
  readonly runs: number;
  readonly peers: EngineName[];
  readonly downtimeBudget: number;
  readonly baselines: boolean;
  readonly compareDisks: boolean;
  readonly guest: string;
  readonly qemu: string;
  readonly keep: boolean;
  readonly json: boolean;
  readonly out?: string;
}

/** One move of a trip. */
export interface TripRecord extends RunRecord {
  readonly way: 'there' | 'back';
}

/** What the trips of one engine came to; null where no move counts. */
export interface ReturnSummary {
  readonly firstWireBytes: number | null;
  readonly returnWireBytes: number | null;
  readonly firstTotalMs: number | null;
  readonly returnTotalMs: number | null;
  /** In every move of every run. */
  readonly guestVerified: boolean;
}

/** Medians over the completed moves of each way. Pure. */
export function summariseReturn(moves: readonly TripRecord[]): ReturnSummary {
  const median = (wanted: TripRecord['way'], figure: 'wireBytes' | 'totalMs'): number | null =>
    medianOfKnown(moves.filter(({ way, outcome }) => way === wanted && outcome === 'completed')
      .map((move) => move[figure]));
  return {
    firstWireBytes: median('there', 'wireBytes'), returnWireBytes: median('back', 'wireBytes'),
    firstTotalMs: median('there', 'totalMs'), returnTotalMs: median('back', 'totalMs'),
    guestVerified: moves.at(-1)?.way === 'back' && moves.every((move) => move.guestVerified),
  };
}

function tellTrips(engine: EngineName, trips: ReturnSummary): string {
  const way = (bytes: number | null, ms: number | null): string =>
    (bytes === null ? '-' : `${formatBytes(bytes)} in ${ms} ms`);
  return `${engine}: there ${way(trips.firstWireBytes, trips.firstTotalMs)}, `
    + `back ${way(trips.returnWireBytes, trips.returnTotalMs)}, `
    + `guest ${trips.guestVerified ? 'verified' : 'NOT verified'}`;
}

const loadOf = ({ dirtyRate, workingSet, pages }: ReturnFlags): GuestLoad => ({
  dirtyBytesPerSecond: finiteOrNull(dirtyRate), workingSetBytes: workingSet, order: 'random', pages,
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
  readonly onRecord: (record: TripRecord) => void;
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

async function thereAndBack(flags: ReturnFlags, place: SeriesPlace, trip: Trip): Promise<void> {
  const { engine, run, address, load, onRecord } = trip;
  const { lab, link, tell } = place;
  const move = async (way: TripRecord['way']): Promise<boolean> => {
    const seen = await measureRun({ lab, link, engine, run, address, load, limitMs });
    const record = flags.compareDisks ? withComparison(seen) : seen;
    onRecord({ ...record, way });
    return record.guestVerified;
  };
  tell(`${engine.name}: booting a guest`);
  await bootGuest(engine, { lab, address, debian: flags.debian });
  if (await move('there')) {
    tell(`it works there for ${flags.pause} s`);
    await workFor(flags.pause, place, trip);
    await move('back');
  }
  await engine.discard();
}

function sumUp(flags: ReturnFlags, output: Output, moves: readonly TripRecord[]): void {
  const of = (name: EngineName): ReturnSummary =>
    summariseReturn(moves.filter(({ engine }) => engine === name));
  const [own, peers] = [of('direct'), flags.peers.map((engine) => ({ engine, ...of(engine) }))];
  output.line({ msg: 'summary', ...own, peers, settings: flags },
    [...peers.map((peer) => tellTrips(peer.engine, peer)), tellTrips('direct', own)].join('\n'));
  if (!own.guestVerified) process.exitCode = 1;
}

async function benchReturn(flags: ReturnFlags): Promise<void> {
  if (flags.disk > 0 && flags.peers.length > 0) {
    throw new CodedError('input/invalid', 'peers move memory alone: leave out --disk or --peers');
  }
  const output = openOutput(flags);
  await inLab(flags, async (surroundings) => {
    const policy = { postCopy: 'when-needed', downtimeBudgetMs: flags.downtimeBudget } as const;
    const cluster = await raiseCluster(surroundings, policy, { baselines: flags.baselines });
    try {
      const atStarted = flags.compareDisks ? comparing(surroundings, flags.format) : null;
      const place: SeriesPlace = {
        ...surroundings, link: await shapeLink(surroundings.lab, flags),
        makeDirect: (guest) => cluster.engine(guest, atStarted),
      };
      if (!flags.json) surroundings.tell(runHeader);
      const guest = await orderOf(flags, surroundings);
      const address = addressOf(guest);
      const moves: TripRecord[] = [];
      const onRecord = (record: TripRecord): void => {
        moves.push(record);
        output.line(record, tellRun(record));
      };
      for (const { engine: name, run } of turns(['direct' as const, ...flags.peers], flags.runs)) {
        const engine = await makeEngine(place, name, { guest, index: 0 });
        await thereAndBack(flags, place, { engine, run, address, load: loadOf(flags), onRecord });
      }
      if (flags.keep) keepSeries(process.argv.slice(2), moves, ({ way }) => way);
      sumUp(flags, output, moves);
    } finally {
      await cluster.close();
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
    .option('--pages <share>', 'of each, full or partial', oneOf(['full', 'partial']), 'full')
    .option('--vcpus <n>', 'vCPUs of the guest', count, 1)
    .option('--pause <seconds>', 'work between the two moves', seconds, 20)
    .option('--runs <n>', 'trips, each with a new guest', count, 1)
    .option('--peers <list>', `make the same trips, in turns: ${peerNames.join(',')}`,
      listOf(oneOf(peerNames)), [])
    .option('--downtime-budget <ms>', 'direct: blackout to aim at', milliseconds, 100)
    .option('--compare-disks', 'hold moves at Started and compare every block: times mean nothing',
      false)
    .option('--keep', 'add the series to docs/measurements/moves.md', false)
    .option('--no-baselines', 'hosts keep nothing: what a return cost without them')))
    .action(async (flags: ReturnFlags) => await benchReturn(flags));
}
