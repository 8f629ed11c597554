/**
 * Bounds of what members tell each other in CRDTs, and of what they keep: a state is sent whole to
 * who lags, so it always has to fit a message.
 */
import { z } from 'zod';

export const crdtLimits = {
  nameLengthMax: 128,
  elementLengthMax: 1_024,
  /** Elements of a set, and runs of dots that it has seen: more than all VMs of a large site. */
  setSizeMax: 65_536,
  /** Members that have counted something, each of their lives included. */
  counterCountMax: 4_096,
  /** What one member may count to: so many of all members still add up exactly (2^53). */
  countMax: 2 ** 41,
  /** Deltas that are kept for who lags; who lags by more gets the whole state. */
  deltaCountMax: 1_024,
  /** Others whose progress is remembered; who is forgotten sends its whole state once more. */
  otherCountMax: 4_096,
  /**
   * How far a timestamp may be ahead of the clock here. Hosts that keep time differ by
   * milliseconds; one that is further ahead would win against everybody until its time has come.
   */
  skewMsMax: 10_000,
} as const;

/**
 * Who has said something. A member that starts anew without what it knew needs another name: its
 * old words are still on their way, and would count as the new ones.
 */
export const memberName = z.string().min(1).max(crdtLimits.nameLengthMax);
export const countFromOne = z.int().min(1).max(crdtLimits.countMax);
export const elementText = z.string().max(crdtLimits.elementLengthMax);

/** Throws RangeError before a state gets more entries than fit a message. */
export function checkRoom(count: number, max: number): void {
  if (count > max) throw new RangeError(`${count} entries, at most ${max}`);
}
