/** The addresses that a guest's agent reports. Nothing else of its reply is passed on. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { readFailure } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { GuestAddresses } from '../../../contracts/status/inventory.ts';
import { kib } from '../../../contracts/units.ts';
import { disconnectedPath } from '../../hypervisor/disk/restore-record.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';

/** It applies twice, and a direct read has five seconds. */
const timeoutMs = 2_000;
const addressCountMax = 64;
const listedCountMax = 8;
const bytesMax = 256 * kib;
const keptMs = 1_000;

/** Cuts a list before it is checked, because each bad item costs the runner time and memory. */
const firstOf = <Item extends z.ZodType>(count: number, item: Item) =>
  z.preprocess((list) => (Array.isArray(list) ? list.slice(0, count) : list), z.array(item));
const reply = firstOf(128, z.object({
  'hardware-address': z.string().optional(),
  'ip-addresses': firstOf(32, z.object({ 'ip-address': z.string(), prefix: z.int() })).optional(),
}));
const ipAddress = z.union([z.ipv4(), z.ipv6()]);
const loopbackOrLinkLocal = /^(127\.|169\.254\.|::1$|fe[89ab].:)/i;

/** Those of the VM's cards come first. */
export const addressesOf = (
  interfaces: z.infer<typeof reply>, nics: readonly { name: string; macAddress: string }[],
): GuestAddresses['addresses'] => interfaces
  .flatMap(({ 'hardware-address': mac, 'ip-addresses': addresses = [] }) => addresses
    .filter(({ 'ip-address': ip }) =>
      ipAddress.safeParse(ip).success && !loopbackOrLinkLocal.test(ip))
    .map(({ 'ip-address': ip, prefix }) => ({
      address: prefix >= 0 && prefix <= 128 ? `${ip}/${prefix}` : ip, source: 'agent' as const,
      card: nics.find(({ macAddress }) => macAddress === mac?.toLowerCase())?.name ?? null,
    })))
  .toSorted((a, b) => Number(a.card === null) - Number(b.card === null)).slice(0, addressCountMax);

type Told = Omit<GuestAddresses, 'isDisconnected'>;

async function ask(hypervisor: Hypervisor, vm: VmName): Promise<Told> {
  const { nics, guestAgent } = await hypervisor.spec(vm);
  try {
    const interfaces =
      await hypervisor.askAgent(vm, 'guest-network-get-interfaces', { reply, timeoutMs, bytesMax });
    return { addresses: addressesOf(interfaces, nics), problem: null };
  } catch (error) {
    const failure = readFailure(error);
    if (failure?.code !== 'vm/agent') throw error;
    const ofAgent = /no answer|connect E|was closed/.test(failure.detail)
      ? `no guest agent answers; install qemu-guest-agent in ${vm}`
      : `the guest agent of ${vm} refuses guest-network-get-interfaces, or its reply is unusable`;
    const problem = guestAgent ? ofAgent
      : `${vm} has no channel for a guest agent; add one with `
        + `\`novacron vm edit ${vm} guestAgent=true --restart\``;
    return { addresses: [], problem };
  }
}

const asking = new Map<VmName, Promise<Told>>();

/** Readers share one question, because a backup's freeze and thaw queue up on the same channel. */
function askOnce(hypervisor: Hypervisor, vm: VmName): Promise<Told> {
  const answer = asking.get(vm)
    ?? ask(hypervisor, vm).finally(() => setTimeout(() => asking.delete(vm), keptMs).unref());
  asking.set(vm, answer);
  return answer;
}

export async function askForAddresses(hypervisor: Hypervisor, vm: VmName): Promise<GuestAddresses> {
  const told = await askOnce(hypervisor, vm);
  return { ...told, isDisconnected: existsSync(disconnectedPath(hypervisor.paths(vm))) };
}

/** For lists. A guest that is slow or has just left gets none, and does not hold up the others. */
export function askForCardAddresses(
  hypervisor: Hypervisor, vms: readonly VmName[],
): Promise<string[][]> {
  const late = sleep(timeoutMs, null, { ref: false });
  return Promise.all(vms.map(async (vm) => {
    const told = await Promise.race([askOnce(hypervisor, vm), late]).catch(() => null);
    return (told?.addresses ?? []).filter(({ card }) => card !== null)
      .slice(0, listedCountMax).map(({ address }) => address);
  }));
}
