/** A ledger backup: the whole state in one file, and a manifest that describes it. */
import { z } from 'zod';

export const ledgerBackupManifest = z.strictObject({
  version: z.literal(1),
  /** Index of the newest log entry in the backup. */
  index: z.int().min(0),
  file: z.string().regex(/^checkpoint-\d{16}\.state$/),
  /** Checksum of the file, hex. */
  sha256: z.string(),
  takenAtMs: z.number(),
  /** True if the backup may lack decisions that were acknowledged before it was taken. */
  mayLack: z.boolean().default(false),
});
export type LedgerBackupManifest = z.infer<typeof ledgerBackupManifest>;

export interface LedgerBackup {
  readonly manifest: LedgerBackupManifest;
  readonly bytes: Uint8Array;
}
