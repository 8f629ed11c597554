/**
 * Limits on CRDT messages and states. A lagging replica receives the whole state, so it must always
 * fit one message.
 */
import { z } from 'zod';

export const crdtLimits = {
  nameLengthMax: 128,
  elementLengthMax: 1_024,
  /** Entries of a set or map: more than all VMs of a large site. */
  setSizeMax: 65_536,
  /** Members that have counted something, each of their lives included. */
  counterCountMax: 4_096,
  /** What one member may count to: so many of all members still add up exactly (2^53). */
  countMax: 2 ** 41,
  /** Deltas kept for lagging replicas; one that lags further receives the whole state. */
  deltaCountMax: 1_024,
  /** Peers whose progress is remembered; a forgotten peer resends its whole state. */
  otherCountMax: 4_096,
  /**
   * How far a timestamp may be ahead of the local clock. Synchronized hosts differ by milliseconds;
   * a timestamp far ahead would win every merge until that time.
   */
  skewMsMax: 10_000,
} as const;

/**
 * Name of a writer. A member that restarts without its state needs a new name, or its old messages
 * still in flight would count as new ones.
 */
export const memberName = z.string().min(1).max(crdtLimits.nameLengthMax);
export const countFromOne = z.int().min(1).max(crdtLimits.countMax);
export const elementText = z.string().max(crdtLimits.elementLengthMax);

/** Throws RangeError before a state gets more entries than fit a message. */
export function checkRoom(count: number, max: number): void {
  if (count > max) throw new RangeError(`${count} entries, at most ${max}`);
}
