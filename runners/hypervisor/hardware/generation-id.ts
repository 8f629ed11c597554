/**
 * The VM generation ID, by which a guest learns that it was taken back in time. It lies beside the
 * disks and migrates with them. No recovery point holds it, so no restore brings an old one back.
 */
import { createHash, randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { dashedUuid } from '../../../contracts/guest/hardware.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { VmOrigin } from '../disk/vm-origin.ts';
import { writeDurably } from '../durable-file.ts';
import type { VmPaths } from '../vm-directory.ts';

/** The same on every host, because a failover on shared volumes creates the VM's files again. */
export const firstGenerationId = ({ name, sourceState }: VmSpec, origin?: VmOrigin): string =>
  sourceState?.generationId ?? dashedUuid(
    createHash('sha256').update(`${name} ${origin?.createdAtMs}`).digest('hex').slice(0, 32));

/** Without an `id`, a new generation begins. No effect on a VM without the device. */
export async function writeGenerationId(
  spec: VmSpec, paths: VmPaths, id: string = randomUUID(),
): Promise<void> {
  if (spec.generationId) await writeDurably(paths.generationId, id);
}

export const readGenerationId = async (spec: VmSpec, paths: VmPaths): Promise<string | undefined> =>
  (spec.generationId ? readFile(paths.generationId, 'utf8') : undefined);
