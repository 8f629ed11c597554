/**
 * The record of which branch a protected VM's files belong to. It lies in the VM's directory, so it
 * outlasts a recovery that changes the ledger's entry, and goes with the files.
 */
import { join } from 'node:path';
import { z } from 'zod';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { protection } from '../../../contracts/recovery/protection.ts';
import { readChecked, removeFile, writeDurably } from '../../hypervisor/durable-file.ts';
import type { VmPaths } from '../../hypervisor/vm-directory.ts';

const copyRecord = z.strictObject({
  version: z.literal(1),
  /** The VM's epoch when the files were last known to be its own. */
  epoch: z.int(),
  protection,
  /** `old`: the VM continues elsewhere. `saved`: the repository also has all its writes. */
  state: z.enum(['current', 'old', 'saved']),
  /** The point that kept disks were made equal to, as `BRANCH/SEQUENCE`. */
  point: z.string().nullable(),
});
export type CopyRecord = z.infer<typeof copyRecord>;

const pathOf = ({ directory }: VmPaths): string => join(directory, 'copy.json');

export const readCopy = (paths: VmPaths): Promise<CopyRecord | null> =>
  readChecked(pathOf(paths), copyRecord);

export const writeCopy = (paths: VmPaths, record: CopyRecord | null): Promise<void> =>
  (record === null ? removeFile(pathOf(paths))
    : writeDurably(pathOf(paths), `${JSON.stringify(record)}\n`));

/** Whether this site's ledger has recorded a recovery since the files last belonged to the VM. */
export const isReplaced = (record: CopyRecord, entry: VmEntry | null): boolean =>
  (entry?.recovery?.epoch ?? 0) > record.epoch;
