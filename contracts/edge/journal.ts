/** An edge host's events and usage counters: spooled on the host, merged in the ledger. */
import { z } from 'zod';

export const journalLimits = {
  /** Events that the host spools, and that the ledger keeps for it. Older ones are counted. */
  eventCountMax: 200,
  textLengthMax: 200,
  /** Usage counters of one host, about one for each VM. The oldest are dropped beyond it. */
  counterCountMax: 256,
  /** Spools of one host. It starts a new one only when it has lost its disk. */
  spoolCountMax: 64,
} as const;

const count = z.int().min(1).max(2 ** 41);

export const journalEvent = z.strictObject({
  /** Position in its spool, from 1. It orders events, which the host's clock may not. */
  sequence: count,
  /** By the host's clock. */
  atMs: z.int().min(0).max(8e15),
  kind: z.string().regex(/^[a-z][a-z-]{0,39}$/),
  vm: z.string().max(40).nullable(),
  text: z.string().max(journalLimits.textLengthMax),
});
export type JournalEvent = z.infer<typeof journalEvent>;

/** What a host sends. Repeating a report changes nothing. */
export const journalReport = z.strictObject({
  /** Random name of the spool. Counters and sequence numbers restart with each spool. */
  spool: z.string().regex(/^[0-9a-f]{16}$/),
  /** The host's clock when it sent the report. */
  sentAtMs: z.int(),
  events: z.array(journalEvent).max(journalLimits.eventCountMax),
  /** Totals since the spool began. */
  usage: z.array(z.tuple([z.string().regex(/^[A-Za-z][A-Za-z0-9/-]{0,63}$/), count]))
    .max(journalLimits.counterCountMax),
});
export type JournalReport = z.infer<typeof journalReport>;

/** How far each spool has counted. */
export type SpoolCounts = readonly (readonly [spool: string, count: number])[];

/** All reports of a host, merged. */
export interface HostJournal {
  /** The newest events, oldest first. */
  readonly events: readonly JournalEvent[];
  /** Vector clock of the merged events. */
  readonly seen: SpoolCounts;
  /** Events that overflowed the spool before the host could report them. */
  readonly droppedCount: number;
  /** A grow-only counter for each name. */
  readonly usage: readonly (readonly [name: string, counts: SpoolCounts])[];
  readonly reportedAtMs: number;
  /** How far the host's clock was ahead of the ledger's at its last report. */
  readonly clockOffsetMs: number;
}
