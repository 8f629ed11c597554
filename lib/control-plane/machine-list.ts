/** A machine's copy of the list of control machines. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { controlMachines, controlMachinesFile } from '../../contracts/ledger/control-machines.ts';
import type { ControlMachines } from '../../contracts/ledger/control-machines.ts';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import { readConfigFile } from '../input-file.ts';
import type { EndpointAddress } from '../rpc/authority-wire.ts';

const rememberedCountMax = 100;

/** The additions tell a configured address of this cluster from one of another. */
const listCopy = controlMachines.extend({
  /** Addresses that have left the list. */
  former: z.array(z.string()).default([]),
  /** Addresses at which the copy's holder was told to find the cluster. */
  aliases: z.array(z.string()).default([]),
});
type ListCopy = z.infer<typeof listCopy>;

/** Returns null if the directory has none. */
export function readMachineList(dir: string): ControlMachines | null {
  const path = join(dir, controlMachinesFile);
  return existsSync(path) ? readConfigFile({ path, schema: controlMachines }) : null;
}

/** Null for a damaged copy too: a client then uses its configured address until it is rewritten. */
export function usableCopy(dir: string): ListCopy | null {
  try {
    return listCopy.parse(JSON.parse(readFileSync(join(dir, controlMachinesFile), 'utf8')));
  } catch {
    return null;
  }
}

/** Whether the cluster has, or ever had, a second control machine. */
export const hasGrown = (dir: string): boolean => (usableCopy(dir)?.lastId ?? 1) > 1;

/** An addition raises `lastId` and a removal shortens the list, so the two order all lists. */
export const isOlder = (list: ControlMachines, than: ControlMachines): boolean =>
  (list.lastId === than.lastId
    ? list.machines.length > than.machines.length : list.lastId < than.lastId);

const addressesOf = (list: ControlMachines | null): string[] =>
  list?.machines.map(({ address }) => address) ?? [];

/** Returns whether the copy changed. */
export async function writeMachineList(
  dir: string, list: ControlMachines, aliases: readonly string[] = [],
): Promise<boolean> {
  const [old, listed] = [usableCopy(dir), addressesOf(list)];
  const unlisted = (addresses: readonly string[]): string[] =>
    [...new Set(addresses)].filter((one) => !listed.includes(one)).slice(-rememberedCountMax);
  const next: ListCopy = {
    ...controlMachines.parse(list), former: unlisted([...old?.former ?? [], ...addressesOf(old)]),
    aliases: unlisted([...old?.aliases ?? [], ...aliases]),
  };
  if (isDeepStrictEqual(old, next)) return false;
  const data = `${JSON.stringify(next, null, 2)}\n`;
  await writeFileAtomically({ path: join(dir, controlMachinesFile), data, mode: publicFileMode });
  return true;
}

/**
 * Where to look for a service: at its configured address, unless that machine was removed, and then
 * on the other control machines. Null without a list, and for an address outside this cluster.
 */
export function placesOf(
  dir: string, { address, port }: EndpointAddress,
): readonly EndpointAddress[] | null {
  const copy = usableCopy(dir);
  if (copy === null) return null;
  const listed = addressesOf(copy);
  if (![...listed, ...copy.former, ...copy.aliases].includes(address)) return null;
  return [...new Set([address, ...listed])].filter((one) => !copy.former.includes(one))
    .map((one) => ({ address: one, port }));
}
