/**
 * The kind of network path of a migration, measured or requested. The settings for each kind are in
 * native/core/src/path_mode.rs.
 */
import { formatBytes } from '../units.ts';

export const pathModes = ['datacenter', 'hybrid', 'internet'] as const;
export type PathMode = (typeof pathModes)[number];

/** Path options of a request. */
export interface PathPolicy {
  /** Absent: by what is measured of the path. */
  readonly pathMode?: PathMode;
  /** Percentage of the path's capacity that pre-copy may use, 1-99; absent means all. */
  readonly sharePercent?: number;
}

export interface PathReport {
  readonly mode: PathMode;
  /** The request asked for it, whatever is measured. */
  readonly isFixed: boolean;
  readonly roundTripMs: number;
  /** Mean difference of successive round trips; absent from older runners. */
  readonly jitterMs?: number;
  /** Of the packets; 0 to 1. */
  readonly lostPart: number;
  /** The path's capacity; null until the migration has saturated it. */
  readonly bytesPerSecond: number | null;
  /** The limit that `sharePercent` comes to; null without one, and while the path is probed. */
  readonly shareBytesPerSecond?: number | null;
  /** How often the mode has changed. */
  readonly changeCount: number;
}

/** "mode internet: 100 ms, 2.1 ms jitter, 0.1 % loss, 11.4 MiB/s". Pure. */
export function formatPath(path: PathReport): string {
  const { mode, isFixed, roundTripMs, jitterMs, lostPart, bytesPerSecond, changeCount } = path;
  const share = path.shareBytesPerSecond ?? null;
  return [
    `mode ${mode}${isFixed ? ' (as asked)' : ''}: ${Number(roundTripMs.toPrecision(2))} ms`,
    ...(jitterMs === undefined ? [] : [`${Number(jitterMs.toPrecision(2))} ms jitter`]),
    `${Number((lostPart * 100).toPrecision(1))} % loss`,
    ...(bytesPerSecond === null ? [] : [`${formatBytes(bytesPerSecond)}/s`]),
    ...(share === null ? [] : [`share ${formatBytes(share)}/s`]),
    ...(changeCount === 0 ? [] : [`changes: ${changeCount}`]),
  ].join(', ');
}
