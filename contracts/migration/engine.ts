/**
 * Who reads a VM's memory in a move: the runner itself (`direct`), or QEMU, whose own migration
 * stream the runners carry (`stream`). See docs/guides/migrate.md.
 */
import { formatBytes } from '../units.ts';

export const engines = ['direct', 'stream'] as const;
export type Engine = (typeof engines)[number];

/** What has gone of QEMU's stream. */
export interface StreamStats {
  /** As QEMU wrote it. */
  readonly streamBytes: number;
  readonly encodedBytes: number;
  /** Why pages were not recognised in a part of it, which went as it was; null: they all were. */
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
