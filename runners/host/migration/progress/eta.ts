/**
 * Estimates the remaining time of a migration. The engine forecasts memory (rounds, write rate,
 * post-copy); this module adds the disks before it and the steps after it. Pure: time is an
 * argument.
 */
import type { SessionProgress } from '../../../../contracts/migration.ts';
import type { SourceSnapshot } from '../../../data-plane/sessions.ts';
import type { MirrorProgress } from '../ports.ts';

/**
 * Time from the last round to the outcome (tighten mirrors, switch over, verify, settle, release),
 * ms: the median on two busy cores (docs/measurements/components.md).
 */
export const closingMs = 500;
/** The same once the VM runs at the target. */
export const settlingMs = 350;
/** What the disk rate looks back on, ms: an ETA that follows every sample jumps. */
const averageMs = 5_000;
/** Before that much has been seen a rate says little. */
const trustMs = 400;
/** A limit is what holds the copy up when this part of it is used. */
const limitReachedPart = 0.7;

/** Bytes that went in a time, older ones with less weight. */
interface Seen {
  readonly bytes: number;
  readonly ms: number;
}

/** The rates of the disk copy so far. */
export interface DiskPace {
  readonly atMs: number;
  /** The counters at that time: bytes on the wire, and bytes that the jobs call done. */
  readonly carried: number;
  readonly done: number;
  /** Bytes carried while the link was the bottleneck. */
  readonly link: Seen;
  /** Bytes passed while the jobs ran through holes and blocks that the target had. */
  readonly passed: Seen;
}

export interface EtaSample {
  readonly phase: SessionProgress['phase'];
  readonly paused: boolean;
  readonly memory: Pick<SourceSnapshot, 'etaMs' | 'bytesLeft' | 'diskBytes' | 'diskHeldBytes'>;
  readonly disks: MirrorProgress;
}

const nothing: Seen = { bytes: 0, ms: 0 };

function seeMore(seen: Seen, bytes: number, ms: number): Seen {
  const fade = Math.exp(-ms / averageMs);
  return { bytes: seen.bytes * fade + bytes, ms: seen.ms * fade + ms };
}

const rateOf = ({ bytes, ms }: Seen): number | null => ms >= trustMs ? bytes / ms : null;

/** Returns the pace after one more sample; `before` is null at the first. */
export function nextDiskPace(
  before: DiskPace | null,
  { nowMs, carried, done, paused, bytesPerSecondMax }: {
    readonly nowMs: number; readonly carried: number; readonly done: number;
    readonly paused: boolean;
    /** Limit of the move; 0 = none. */
    readonly bytesPerSecondMax: number;
  },
): DiskPace {
  const now = { atMs: nowMs, carried, done };
  if (before === null) return { ...now, link: nothing, passed: nothing };
  const ms = nowMs - before.atMs;
  if (ms <= 0) return before;
  // A pause says nothing about the link, and neither does a job that still looks what is in use.
  if (paused || done === 0) return { ...before, ...now };
  const [sent, passed] = [carried - before.carried, done - before.done];
  const atLimit = bytesPerSecondMax > 0 && sent / ms >= bytesPerSecondMax / 1e3 * limitReachedPart;
  return sent >= passed / 2 || atLimit
    ? { ...now, link: seeMore(before.link, sent, ms), passed: before.passed }
    : { ...now, link: before.link, passed: seeMore(before.passed, passed, ms) };
}

/**
 * Bytes that the mirrors must still send. Holes count in `bytesTotal` but cost nothing on the link,
 * and guest rewrites increase the total. `settled`: bytes sent or already at the target.
 */
export function diskBytesLeft(
  { bytesTotal, bytesDone, bytesAtStart, bytesAllocated }: MirrorProgress, settled: number,
): number {
  const job = Math.max(0, bytesTotal - bytesDone);
  if (bytesAllocated === null) return job;
  const rewritten = Math.max(0, bytesTotal - bytesAtStart);
  return Math.min(job, Math.max(0, bytesAllocated + rewritten - settled));
}

/** The pace over a link whose rate is known before anything is copied. */
export const paceOfLink = (bytesPerSecond: number): DiskPace => ({
  atMs: 0, carried: 0, done: 0, passed: nothing,
  link: { bytes: bytesPerSecond / 1e3 * trustMs, ms: trustMs },
});

/** ms for disks and the first pass of memory; null without a rate. */
export function bothMs({ memory, disks }: EtaSample, pace: DiskPace | null): number | null {
  if (pace === null) return null;
  const limit = disks.bytesPerSecondMax / 1e3;
  const job = Math.max(0, disks.bytesTotal - disks.bytesDone);
  const passRate = rateOf(pace.passed);
  const linkRate = rateOf(pace.link) ?? (limit > 0 && passRate !== null ? limit : null);
  if (linkRate === null || linkRate <= 0) return null;
  const toCarry = diskBytesLeft(disks, memory.diskBytes + memory.diskHeldBytes);
  const toPass = passRate === null || passRate <= 0 ? 0 : (job - toCarry) / passRate;
  return toPass + (toCarry + memory.bytesLeft) / linkRate;
}

/**
 * ms until the outcome; null while there is no honest estimate. Before memory is tracked nobody
 * knows how fast the guest writes it: until then later rounds are not in it.
 */
export function etaOf(look: EtaSample, pace: DiskPace | null): number | null {
  const { phase, paused, memory } = look;
  switch (phase) {
    case 'connecting':
      return null;
    case 'disk': {
      const left = paused ? null : bothMs(look, pace);
      return left === null ? null : left + closingMs;
    }
    case 'memory':
      return memory.etaMs === null ? null : memory.etaMs + closingMs;
    case 'switchover':
      return closingMs;
    case 'post-copy':
      return memory.etaMs === null ? null : memory.etaMs + settlingMs;
    case 'ended':
      return settlingMs;
  }
}
