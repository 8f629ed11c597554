/**
 * The small files that a guest changes besides its disks: UEFI variables and TPM state. They belong
 * to the VM's user, lie beside its disks, and go into every copy of the VM.
 */
import { constants } from 'node:fs';
import { chown, open, rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { PointReader } from '../../../lib/repository/point-reader.ts';
import { withSource } from '../disk/source-image.ts';
import { flushDirectory, writeDurably } from '../durable-file.ts';
import type { VmPaths } from '../vm-directory.ts';

/** Real ones have under 1 MiB. */
export const stateFileBytesMax = 16 << 20;

/** Their paths, by their names in a recovery point. */
export const stateFiles = (paths: VmPaths) =>
  ({ 'firmware-vars': paths.firmwareVars, 'tpm-state': paths.tpmState });

interface Home {
  readonly paths: VmPaths;
  readonly uid: number;
}

/** The disks' directory belongs to the VM's user, so root prepares the file elsewhere. */
async function place(
  { paths, uid }: Home, target: string, write: (path: string) => Promise<unknown>,
): Promise<void> {
  const path = join(paths.directory, 'state-file.partial');
  await write(path);
  await chown(path, uid, uid);
  await rename(path, target);
  await flushDirectory(paths.disksDirectory);
}

/** Reads a state file that a new VM brings along. Failure: vm/image-refused. */
export const readSourceState = (
  sourcePath: string, imageDirectories: readonly string[],
): Promise<Buffer> => withSource(
  { sourcePath, bytesMax: stateFileBytesMax }, imageDirectories, (file) => file.readFile());

/** Gives a VM with a TPM its first state; an empty one makes a new TPM. */
export async function createTpmState(
  { tpm }: VmSpec, home: Home, state: Buffer = Buffer.alloc(0),
): Promise<void> {
  if (tpm) await place(home, home.paths.tpmState, (path) => writeDurably(path, state));
}

/** Replaces the state files by those that a recovery point has. */
export async function restoreStateFiles(reader: PointReader, home: Home): Promise<void> {
  for (const [name, target] of Object.entries(stateFiles(home.paths))) {
    if (!Object.hasOwn(reader.point.files, name)) continue;
    await place(home, target, (path) => reader.saveFile({ name, path }));
  }
}

/** swtpm never flushes, and after a migration this host has the only copy. No effect without. */
export async function flushTpmState(paths: VmPaths): Promise<void> {
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const file = await open(paths.tpmState, flags).catch(() => null);
  if (file === null) return;
  await file.sync().finally(() => file.close());
  await flushDirectory(paths.disksDirectory);
}
