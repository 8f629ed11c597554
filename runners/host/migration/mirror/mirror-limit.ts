/**
 * Decides where the bandwidth limit of disk mirrors is enforced. Normally the data plane limits
 * outgoing traffic, so that an uncapped job passes holes and blocks that the target has at full
 * read speed. But guest writes must not queue behind a job's data in flight: when they wait for the
 * target, the job gets its own cap while most of its data must be sent. Pure.
 */
import { mib } from '../../../../contracts/units.ts';

/** What a job may have in flight when nothing is said, and QEMU's own default. */
const inFlightBytesMax = 16 * mib;
/** Two requests of a job: with one the link would idle until its answer. */
const inFlightBytesMin = 2 * mib;
/**
 * A guest that resets its disk waits until all of it is over, and all of it leaves at once when the
 * disks pass freely: so much of the limit, s.
 */
const inFlightSeconds = 0.125;
/** Less than that is passed in steps that say nothing. */
const passedBytesMin = 2 * mib;

/** The state of a migration's mirror jobs relative to guest writes. */
export interface MirrorSituation {
  /** Limit of the move; 0 = none. */
  readonly bytesPerSecond: number;
  /** QEMU before 8.2: write-blocking from the start, whatever the guest does. */
  readonly blocksFromStart: boolean;
  /** Most of the jobs' data must be sent; see `isLeaving`. */
  readonly isLeaving: boolean;
  /** Disks that are not in sync yet: they share the limit. */
  readonly copyingCount: number;
  /** Disks whose guest writes were made to wait, because they outran the copy. */
  readonly heldBackCount: number;
  /** STOP is near: nothing of the disks may wait any more. */
  readonly isTight: boolean;
}

/** Whether the disks' writes pass the data plane without waiting for the limit. */
export const passFreely = (
  { blocksFromStart, copyingCount, isLeaving, isTight }: MirrorSituation,
): boolean => isTight || (blocksFromStart && (isLeaving || copyingCount === 0));

/** Cap of one job, bytes a second; 0 = none. What the guest writes is not counted by QEMU. */
export function jobCap(situation: MirrorSituation, isHeldBack: boolean): number {
  const { bytesPerSecond, blocksFromStart, copyingCount, heldBackCount } = situation;
  if (situation.isTight) return 0;
  if (blocksFromStart) {
    return situation.isLeaving ? Math.ceil(bytesPerSecond / Math.max(1, copyingCount)) : 0;
  }
  // The other half is for the writes of the guest, which then hardly find a queue.
  return isHeldBack ? Math.ceil(bytesPerSecond / 2 / Math.max(1, heldBackCount)) : 0;
}

/** Bytes of all disks so far: done according to the jobs, and actually sent. */
export interface MirrorFlow {
  readonly passed: number;
  readonly sent: number;
}

/** Whether most data between two samples had to be sent; null if there was too little. */
export function isLeaving(before: MirrorFlow, now: MirrorFlow): boolean | null {
  const passed = now.passed - before.passed;
  return passed < passedBytesMin ? null : now.sent - before.sent >= passed / 2;
}

/** A job's maximum bytes in flight under this limit; it cannot be changed later. */
export const inFlightBytes = (bytesPerSecond: number): number =>
  bytesPerSecond === 0 ? inFlightBytesMax
    : Math.min(inFlightBytesMax,
      Math.max(inFlightBytesMin, Math.round(bytesPerSecond * inFlightSeconds)));
