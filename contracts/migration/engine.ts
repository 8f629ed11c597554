/**
 * Migration engines. With `direct` the runner reads the VM's memory; with `stream` the runners
 * relay QEMU's own migration stream. See docs/guides/migrate.md.
 */
import { formatBytes } from '../units.ts';

export const engines = ['direct', 'stream'] as const;
export type Engine = (typeof engines)[number];

/** Statistics of the relayed QEMU stream. */
export interface StreamStats {
  /** As QEMU wrote it. */
  readonly streamBytes: number;
  readonly encodedBytes: number;
  /** Why part of the stream could not be parsed and was relayed unchanged; null if all could. */
  readonly opaque: string | null;
}

export interface StreamReport extends StreamStats {
  /** Why it is not the direct engine. */
  readonly reason: string;
}

/** "stream (it was asked for): 120 MiB of QEMU's in 40 MiB". Pure. */
export const formatStream = ({ reason, streamBytes, encodedBytes, opaque }: StreamReport): string =>
  `stream (${reason}): ${formatBytes(streamBytes)} of QEMU's in ${formatBytes(encodedBytes)}`
  + (opaque === null ? '' : `; a part went as it was: ${opaque}`);
