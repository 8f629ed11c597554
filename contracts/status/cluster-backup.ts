/** Backups of the control plane: their names, and what the hosts are told about the newest one. */
import { z } from 'zod';

/** Feature of a runner that keeps copies, and its protocol's name on the peer port. */
export const backupCopiesFeature = 'cluster-backups';
export const backupCopiesProtocol = 'novacron-backups';

/** Backups are hourly, so a day without one is not an accident. The alert rules use it too. */
export const backupOverdueMs = 24 * 3_600_000;

export interface BackupName {
  /**
   * Backups of one unbroken history. A new cluster, a restore and a ledger that went back each
   * begin a series, and retention never looks beyond its own.
   */
  readonly series: string;
  readonly takenAtMs: number;
  readonly isBeforeUpgrade: boolean;
}

const namePattern =
  /^novacron-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)(\.\d{3})Z-([0-9a-f]{8})(-upgrade)?\.backup$/;

/** Names sort by time. */
export const backupFileName = ({ series, takenAtMs, isBeforeUpgrade }: BackupName): string =>
  `novacron-${new Date(takenAtMs).toISOString().replace(/[-:]/g, '')}-${series}${
    isBeforeUpgrade ? '-upgrade' : ''}.backup`;

/** Null for any other file. */
export function parseBackupName(name: string): BackupName | null {
  const [, year, month, day, hour, minute, second, ms, series, upgrade] =
    namePattern.exec(name) ?? [];
  const takenAtMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}${ms}Z`);
  return series === undefined || Number.isNaN(takenAtMs) ? null
    : { series, takenAtMs, isBeforeUpgrade: upgrade !== undefined };
}

export const backupName = z.string().refine((name) => parseBackupName(name) !== null);

/** A terminal will show it, so it has no control characters. */
const text = z.string().transform((value) => value.slice(0, 500).replace(/\p{Cc}+/gu, ' '));

const backupCopy = z.object({
  kind: z.enum(['host', 'directory', 'repository']),
  name: text,
  /** `ADDRESS:PATH` on a host, else a path or a URL. */
  location: text,
  /** False for a directory on one of the machine's own disks. */
  isOffMachine: z.boolean(),
});
export type BackupCopy = z.infer<typeof backupCopy>;

const storedBackup = z.object({
  name: backupName, takenAtMs: z.number(), bytes: z.number(), copies: z.array(backupCopy).max(64),
});
export type StoredBackup = z.infer<typeof storedBackup>;

/** `latest.json`. Every host has it, so any of them can say where the newest copy is. */
export const backupNote = z.object({
  version: z.literal(1),
  /** The host that takes the backups. */
  host: text,
  /** Fingerprint of the authority. */
  cluster: text,
  keyId: text,
  ledgerIndex: z.number(),
  newest: storedBackup,
  /** The newest backup of this series that has left the machine. */
  newestOffMachine: storedBackup.nullable(),
  /** What the newest backup lacks, and where it could not be copied. */
  warnings: z.array(text).max(64),
});
export type BackupNote = z.infer<typeof backupNote>;

export const heldBackups = z.object({
  directory: text,
  backups: z.array(z.object({ name: backupName, bytes: z.number() })),
  note: backupNote.nullable(),
});
export type HeldBackups = z.infer<typeof heldBackups>;

/** What a host knows that a restored authority may not. Both carry the authority's signature. */
export const hostCredentials = z.object({ certPem: z.string(), revoked: z.string() });
