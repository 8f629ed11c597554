/** Reads the counters of this host and of its guests, and turns two readings into a sample. */
import { readFile, stat, statfs } from 'node:fs/promises';
import { freemem, totalmem } from 'node:os';
import type { Measure, Sample } from '../../../contracts/monitoring/usage.ts';
import { tapBytesOf, type Guest } from '../../metrics/guest-metrics.ts';

/** By device, so that one that comes or goes makes no spike. */
type Counts = readonly (readonly [device: string, count: number])[];

export interface Reading {
  /** On the steady clock. */
  readonly atMs: number;
  readonly levels: Sample;
  /** The measure is their growth in a second. */
  readonly counters: { readonly [Name in Measure]?: Counts };
}

export function sampleOf(before: Reading | undefined, now: Reading): Sample {
  if (before === undefined) return now.levels;
  const seconds = (now.atMs - before.atMs) / 1_000;
  const rates = Object.entries(now.counters).flatMap(([name, counts]) => {
    const earlier = new Map(before.counters[name as Measure]);
    const growths = counts.map(([device, count]) => count - (earlier.get(device) ?? Infinity))
      .filter((growth) => growth >= 0);
    return growths.length === 0 ? [] : [[name, growths.reduce((a, b) => a + b) / seconds] as const];
  });
  return { ...now.levels, ...Object.fromEntries(rates) };
}

/** The counters of another process, or for another number of vCPUs, do not continue these. */
export const guestReading = (
  { pid, spec, cpuSeconds, residentBytes, disks, nics }: Guest,
): Reading => ({
  atMs: performance.now(),
  levels: { memoryUsedBytes: residentBytes, memoryBytes: spec.memoryBytes },
  counters: {
    cpuPercent: [[`${pid}/${spec.vcpuCount}`, 100 * cpuSeconds / spec.vcpuCount]],
    readBytesPerSecond: disks.map((one) => [`${pid}/${one.disk}`, one.rd_bytes]),
    writtenBytesPerSecond: disks.map((one) => [`${pid}/${one.disk}`, one.wr_bytes]),
    receivedBytesPerSecond: nics.map((one) => [`${pid}/${one.nic}`, one.receive]),
    sentBytesPerSecond: nics.map((one) => [`${pid}/${one.nic}`, one.transmit]),
  },
});

const sectorBytes = 512;

const rowsOf = async (path: string): Promise<string[][]> =>
  (await readFile(path, 'utf8')).trim().split('\n').map((line) => line.trim().split(/\s+/));

/** Partitions, RAID, bridges, bonds and taps have no hardware, and would count the bytes again. */
async function withHardware<Row extends readonly [string, ...unknown[]]>(
  folder: string, rows: Iterable<Row>,
): Promise<Row[]> {
  const found: Row[] = [];
  for (const row of rows) {
    if (await stat(`${folder}/${row[0]}/device`).catch(() => null)) found.push(row);
  }
  return found;
}

/** A tick is a hundredth of a second, so the ticks of one CPU in a second are a percentage. */
async function readBusyTicks(root: string): Promise<Counts> {
  const [total = [], ...cpus] =
    (await rowsOf(`${root}/proc/stat`)).filter(([name]) => name?.startsWith('cpu'));
  // User (which includes guests), nice, system, interrupts and soft interrupts.
  const busy = [1, 2, 3, 6, 7].reduce((sum, column) => sum + Number(total[column]), 0);
  return [[String(cpus.length), busy / cpus.length]];
}

async function readDisks(root: string) {
  const disks = await withHardware(`${root}/sys/block`, (await rowsOf(`${root}/proc/diskstats`))
    .map((row) => [row[2] ?? '', Number(row[5]), Number(row[9])] as const));
  // An NVMe disk with several paths is listed beside them: nvme0n1 beside nvme0c0n1.
  const multipath = disks.flatMap(([name]) =>
    (/^nvme\d+c/.test(name) ? name.replace(/c\d+/, '') : []));
  return disks.filter(([name]) => !multipath.includes(name));
}

/** `root` is the folder that has `proc` and `sys`. */
export async function hostReading(stateDir: string, root = ''): Promise<Reading> {
  const { blocks, bfree, bavail, bsize } = await statfs(stateDir);
  const atMs = performance.now();
  const [cpuPercent, disks, cards] = await Promise.all([
    readBusyTicks(root), readDisks(root), readFile(`${root}/proc/net/dev`, 'utf8')
      .then((text) => withHardware(`${root}/sys/class/net`, tapBytesOf(text))),
  ]);
  return {
    atMs,
    levels: {
      memoryUsedBytes: totalmem() - freemem(), memoryBytes: totalmem(),
      storageUsedBytes: (blocks - bfree) * bsize, storageBytes: (blocks - bfree + bavail) * bsize,
    },
    counters: {
      cpuPercent,
      readBytesPerSecond: disks.map(([name, read]) => [name, read * sectorBytes]),
      writtenBytesPerSecond: disks.map(([name, , written]) => [name, written * sectorBytes]),
      // `tapBytesOf` names the directions as the far end sees them.
      receivedBytesPerSecond: cards.map(([name, far]) => [name, far.transmit]),
      sentBytesPerSecond: cards.map(([name, far]) => [name, far.receive]),
    },
  };
}
