/**
 * Eviction rules for baselines. Pure: baseline-store.ts does the measuring. A baseline only saves
 * traffic, so it yields to all space that is promised to a guest or needed now. It never takes more
 * than it leaves free, because guests, logs and other programs grow between two checks.
 */

/** One file of a baseline. */
export interface Kept {
  /** Allocated bytes; holes do not count. */
  readonly heldBytes: number;
  readonly keptAtMs: number;
}

/** The configured limits for one place, memory or disk. */
export interface KeepingBounds {
  /** 0 keeps nothing. */
  readonly bytesMax: number;
  readonly ageMsMax: number;
}

/** The current state of one place. */
export interface Room {
  /** Free beside the baselines. */
  readonly freeBytes: number;
  /** Part of the free space that running guests may still claim. */
  readonly promisedBytes: number;
  /** Part of the free space that a new VM is about to take. */
  readonly neededBytes: number;
}

/** Total bytes that baselines may hold now. */
export function allowedBytes(heldBytes: number, bounds: KeepingBounds, room: Room): number {
  const spare = room.freeBytes + heldBytes - room.promisedBytes - room.neededBytes;
  return Math.max(0, Math.min(bounds.bytesMax, Math.floor(spare / 2)));
}

/**
 * Returns the files to evict: expired ones, those too large on their own, then the oldest until the
 * rest fits.
 */
export function leaving<T extends Kept>(
  kept: readonly T[],
  { bounds, room, nowMs }: {
    readonly bounds: KeepingBounds; readonly room: Room; readonly nowMs: number;
  },
): readonly T[] {
  const held = kept.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  const allowed = allowedBytes(held, bounds, room);
  const newestFirst = kept.toSorted((one, other) => other.keptAtMs - one.keptAtMs);
  let stayingBytes = 0;
  return newestFirst.filter(({ heldBytes, keptAtMs }) => {
    // A clock that was set back makes files of the future: they count as new.
    const isOld = nowMs - keptAtMs > bounds.ageMsMax;
    if (bounds.bytesMax === 0 || isOld || heldBytes > allowed) return true;
    stayingBytes += heldBytes;
    return stayingBytes > allowed;
  });
}

/**
 * Returns the files of failed attempts to evict: expired ones, or all when their space is needed.
 * They may take more than half of it, because that VM was admitted a moment ago.
 */
export function leavingTries<T extends Kept>(
  kept: readonly T[],
  { ageMsMax, room, nowMs }: {
    readonly ageMsMax: number; readonly room: Room; readonly nowMs: number;
  },
): readonly T[] {
  const isShort = room.freeBytes < room.promisedBytes + room.neededBytes;
  return kept.filter(({ keptAtMs }) => isShort || nowMs - keptAtMs > ageMsMax);
}
