/**
 * The durable permit from which a host boots a VM with local autonomy
 * (docs/models/VmAutonomy.tla). It lives in the VM's directory, and changes only under its mutex.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { MigrationNote } from '../host/migration/ports.ts';
import { flushDirectory, readChecked, writeDurably } from '../hypervisor/durable-file.ts';
import type { VmPaths } from '../hypervisor/vm-directory.ts';

const permitShape = z.object({
  version: z.literal(1),
  /** The migration in the host's note when the ledger showed that none was open. */
  endedMigration: z.string().nullable(),
  /** The VMM that was booted from this permit, until the ledger has recorded it. */
  unrecorded: z.string().nullable(),
});
export type BootPermit = z.infer<typeof permitShape>;

const permitPath = ({ directory }: VmPaths): string => join(directory, 'permit.json');

/** Null without a permit, and once a switchover has begun: the VM may have left since. */
export async function readPermit(
  paths: VmPaths, note: MigrationNote | null,
): Promise<BootPermit | null> {
  const permit = await readChecked(permitPath(paths), permitShape);
  const mayHaveLeft = note?.side === 'source' && note.stage !== 'open'
    && note.migration !== permit?.endedMigration;
  return mayHaveLeft ? null : permit;
}

export const writePermit = (paths: VmPaths, permit: BootPermit): Promise<void> =>
  writeDurably(permitPath(paths), `${JSON.stringify(permit)}\n`);

/** Durable. From then on the VM starts only through the ledger. */
export async function withdrawPermit(paths: VmPaths): Promise<void> {
  if (!existsSync(permitPath(paths))) return;
  await rm(permitPath(paths), { force: true });
  await flushDirectory(paths.directory);
}
