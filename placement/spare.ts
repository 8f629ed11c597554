/**
 * The rule `spare`: whichever host is lost, its VMs with that rule fit on the others. Free memory
 * is counted in slots the size of the largest such VM, so that fragmentation does not matter.
 * Stopped VMs keep their memory here, so that starting one needs no check.
 */
import type { PlacementHost, PlacementVm } from '../contracts/placement.ts';
import { acceptsVms, memoryNeed, wantsSpare } from './fleet.ts';

/** Returns the check of a target for this VM; null if no VM has the rule. */
export function spareBreach(
  vm: PlacementVm, hosts: readonly PlacementHost[],
): ((target: PlacementHost) => string | null) | null {
  const counts = new Map<string, number>();
  let slotBytes = wantsSpare(vm) ? memoryNeed(vm) : 0;
  for (const { host, residents = [], otherSpare } of hosts) {
    if (otherSpare !== undefined) counts.set(host, otherSpare.count);
    slotBytes = Math.max(slotBytes, otherSpare?.slotBytes ?? 0);
    for (const one of residents) {
      if (!wantsSpare(one) || one.vm === vm.vm || one.isLeaving === true) continue;
      counts.set(host, (counts.get(host) ?? 0) + 1);
      slotBytes = Math.max(slotBytes, memoryNeed(one));
    }
  }
  if (slotBytes === 0) return null;
  const slotsOf = (host: PlacementHost, addedBytes = 0): number => {
    const freedBytes = host.host === vm.host ? memoryNeed(vm) : 0;
    const freeBytes = host.memoryFreeBytes - (host.stoppedBytes ?? 0) + freedBytes - addedBytes;
    return acceptsVms(host) ? Math.max(0, Math.floor(freeBytes / slotBytes)) : 0;
  };
  const total = hosts.reduce((sum, host) => sum + slotsOf(host), 0);
  // Losing a host costs its own free slots, and one slot for each VM that must restart.
  const losses = hosts.filter(({ host }) => counts.has(host))
    .map((host) => ({ host: host.host, slots: slotsOf(host) + counts.get(host.host)! }))
    .toSorted((a, b) => b.slots - a.slots);
  return (target) => {
    const taken = slotsOf(target) - slotsOf(target, memoryNeed(vm));
    const worst = losses.find(({ host }) => host !== target.host);
    const ownLoss = slotsOf(target) + (counts.get(target.host) ?? 0) + 1;
    const lost = wantsSpare(vm) && ownLoss > total ? target.host
      : taken > 0 && worst !== undefined && worst.slots > total - taken ? worst.host : null;
    return lost === null ? null : `"spare": the other hosts could not take over from ${lost}`;
  };
}
