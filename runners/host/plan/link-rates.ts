/** Recent throughput from this host to others, for dry runs that must not load the link. */
import type { HostName } from '../../../contracts/identity.ts';
import type { SessionOutcome } from '../../../contracts/migration.ts';

/** A path that was seen longer ago says nothing of today's. */
const ageMsMax = 24 * 3_600_000;
/** A move that has sent less was over before the link was busy. */
const movedBytesMin = 16 * 1024 * 1024;

/** One measurement of a path. */
export interface SeenRate {
  readonly bytesPerSecond: number;
  /** The link held the lanes up, not the hosts. */
  readonly holdsUp: boolean;
  /** 0 where it was not seen. */
  readonly roundTripMs: number;
  readonly atMs: number;
}

export class LinkRates {
  readonly #seen = new Map<HostName, SeenRate>();

  note(target: HostName, rate: SeenRate): void {
    this.#seen.set(target, rate);
  }

  /** Records a migration's throughput, unless it had a bandwidth limit. */
  noteMove(
    { target, outcome, isLimited, nowMs }: {
      readonly target: HostName; readonly outcome: SessionOutcome; readonly isLimited: boolean;
      readonly nowMs: number;
    },
  ): void {
    if (outcome.kind !== 'handed-over' || isLimited) return;
    const { bytesOnWire, totalParts, encoding, path } = outcome.figures;
    if (totalParts === null || bytesOnWire < movedBytesMin) return;
    const ms = totalParts.diskMs + totalParts.memoryMs + totalParts.downtimeMs;
    if (ms <= 0) return;
    const holdsUp = (encoding?.codec ?? 'none') !== 'none';
    this.note(target, {
      bytesPerSecond: bytesOnWire / ms * 1e3, holdsUp, roundTripMs: path?.roundTripMs ?? 0,
      atMs: nowMs,
    });
  }

  /** Returns the last measurement of the path to that host; null without a recent one. */
  of(target: HostName, nowMs: number): SeenRate | null {
    const seen = this.#seen.get(target);
    return seen === undefined || nowMs - seen.atMs > ageMsMax ? null : seen;
  }
}
