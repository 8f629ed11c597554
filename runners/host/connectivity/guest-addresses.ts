/** The addresses that a guest's agent reports. Nothing else of its reply is passed on. */
import { existsSync } from 'node:fs';
import { z } from 'zod';
import { readFailure } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { GuestAddresses } from '../../../contracts/status/inventory.ts';
import { disconnectedPath } from '../../hypervisor/disk/restore-record.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';

/** It applies twice, and a direct read has five seconds. */
const timeoutMs = 2_000;
const addressCountMax = 64;

const reply = z.array(z.object({
  'hardware-address': z.string().optional(),
  'ip-addresses': z.array(z.object({ 'ip-address': z.string(), prefix: z.int() })).optional(),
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
      await hypervisor.askAgent(vm, 'guest-network-get-interfaces', { reply, timeoutMs });
    return { addresses: addressesOf(interfaces, nics), problem: null };
  } catch (error) {
    if (readFailure(error)?.code !== 'vm/agent') throw error;
    const problem = guestAgent ? `no guest agent answers; install qemu-guest-agent in ${vm}`
      : `${vm} has no channel for a guest agent; add one with `
        + `\`novacron vm edit ${vm} guestAgent=true --restart\``;
    return { addresses: [], problem };
  }
}

const asking = new Map<VmName, Promise<Told>>();

/** Readers share one question, because a backup's freeze and thaw queue up on the same channel. */
export async function askForAddresses(hypervisor: Hypervisor, vm: VmName): Promise<GuestAddresses> {
  const answer = asking.get(vm) ?? ask(hypervisor, vm).finally(() => asking.delete(vm));
  asking.set(vm, answer);
  return { ...await answer, isDisconnected: existsSync(disconnectedPath(hypervisor.paths(vm))) };
}
