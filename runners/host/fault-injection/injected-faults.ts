/**
 * Lab only: injects a memory fault into one migration, through a file with the VM's name in the
 * hold directory, to show that verification finds it. Production hosts have no such directory.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { VmName } from '../../../contracts/identity.ts';
import type { InjectedFault } from '../../data-plane/comparisons.ts';

const shape = z.strictObject({
  side: z.enum(['source', 'target']),
  fault: z.enum(['read', 'skipped', 'received', 'decoded', 'stored', 'block']),
  page: z.int().min(0).nullable(),
  mark: z.string().regex(/^[0-9a-f]{32}$/).nullable(),
  /** The target's check begins that much later, so that its guest writes what it will find. */
  checkAfterMs: z.int().min(0).max(10_000).default(0),
});
export type InjectedFaultFile = z.infer<typeof shape>;

/** The file that injects a fault. */
export const injectedFaultFile = (directory: string, vm: VmName): string =>
  join(directory, `${vm}.planted.json`);

async function readInjectedFault(
  directory: string | null, vm: VmName,
): Promise<InjectedFaultFile | null> {
  if (directory === null) return null;
  const text = await readFile(injectedFaultFile(directory, vm), 'utf8').catch(() => null);
  return text === null ? null : shape.parse(JSON.parse(text));
}

/** The fault of this side, null without a directory or a file. */
export async function injectedFault(
  directory: string | null, vm: VmName, planting: InjectedFaultFile['side'],
): Promise<InjectedFault | null> {
  const planted = await readInjectedFault(directory, vm);
  if (planted === null || planted.side !== planting) return null;
  const { fault, page, mark } = planted;
  return { fault, page, mark };
}

/** How much later the target's check begins, ms; 0 without a directory or a file. */
export const injectedDelayMs = async (directory: string | null, vm: VmName): Promise<number> =>
  (await readInjectedFault(directory, vm))?.checkAfterMs ?? 0;
