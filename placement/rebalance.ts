/**
 * Plans a rebalancing: a local search that moves a VM while its gain under the VM's policy exceeds
 * the cost of the migration. It runs to a fixed point, so a second run finds nothing to move.
 */
import type { HostName, VmName } from '../contracts/identity.ts';
import type { PlacementHost, PlacementVm } from '../contracts/placement.ts';
import type { RebalanceMove } from '../contracts/placement/rebalance.ts';
import { acceptsVms, hostWith, hostWithout } from './fleet.ts';
import { assess, byRank, penalties } from './place.ts';
import type { Candidate } from './place.ts';
import { freeShare, migrationCost } from './policies.ts';

/** Policies can pull against each other; this ends such a cycle. */
const hopsPerVmMax = 8;

export interface RebalanceRequest {
  /** The VMs that may move. */
  readonly vms: readonly PlacementVm[];
  readonly hosts: readonly PlacementHost[];
  readonly moveCountMax: number;
}

/** The difference in used memory share between the fullest and the emptiest host. */
export function imbalanceOf(hosts: readonly PlacementHost[]): number {
  const shares = hosts.map((host) => freeShare(host));
  return shares.length === 0 ? 0 : Math.max(...shares) - Math.min(...shares);
}

export const takesPart = (host: PlacementHost): boolean =>
  acceptsVms(host) && host.suspected !== true;

export const afterMove = (
  hosts: readonly PlacementHost[], vm: PlacementVm, target: HostName,
): PlacementHost[] => hosts.map((host) => (host.host === vm.host ? hostWithout(host, vm)
  : host.host === target ? hostWith(host, vm) : host));

/** The best move of one VM, or null if none is worth its cost. */
function betterHost(
  vm: PlacementVm, hosts: readonly PlacementHost[],
): { readonly target: HostName; readonly reason: string } | null {
  const { brokenAt, refusalBy, candidate } = assess(vm, hosts);
  const source = hosts.find(({ host }) => host === vm.host)!;
  let best: Candidate | null = null;
  for (const host of hosts) {
    if (!takesPart(host) || refusalBy(host) !== null) continue;
    const next = candidate(host);
    if (next.penalty < penalties.cpu && (best === null || byRank(next, best) < 0)) best = next;
  }
  if (best === null) return null;
  const target = best.host.host;
  const present = candidate(hostWithout(source, vm));
  const broken = brokenAt(source);
  if (broken !== null) return { target, reason: broken };
  const softGain = present.penalty % penalties.cpu - best.penalty;
  if (softGain !== 0) return softGain < 0 ? null : { target, reason: present.drawbacks.at(-1)! };
  // The score of the target already includes what a baseline saves.
  const [gain, cost] = [best.score - present.score, migrationCost(vm, null)];
  return gain <= cost ? null : { target,
    reason: `${vm.policy ?? 'balanced'}: gain ${gain.toFixed(2)}, cost ${cost.toFixed(2)}` };
}

/** Where each VM ends up. The search starts from the solver's choices, if there are any. */
function search({ vms, hosts: start, moveCountMax }: RebalanceRequest): RebalanceMove[] {
  let hosts = start;
  const moves = new Map<VmName, RebalanceMove>();
  const hops = new Map<VmName, number>();
  // As the next run will see it.
  const placed = (vm: PlacementVm): PlacementVm => (!moves.has(vm.vm) ? vm
    : { ...vm, host: moves.get(vm.vm)!.target, baselineHosts: [vm.host] });
  const move = (vm: PlacementVm, target: HostName, reason: string): void => {
    hosts = afterMove(hosts, placed(vm), target);
    hops.set(vm.vm, (hops.get(vm.vm) ?? 0) + 1);
    if (target === vm.host) moves.delete(vm.vm);
    else moves.set(vm.vm, { vm: vm.vm, source: vm.host, target, reason });
  };
  for (const vm of vms) {
    if (vm.planned !== undefined && vm.planned !== vm.host) move(vm, vm.planned, 'cost: solver');
  }
  for (let isSettled = false; !isSettled;) {
    isSettled = true;
    for (const vm of vms) {
      const isOverLimit = moves.size >= moveCountMax && !moves.has(vm.vm);
      if (isOverLimit || (hops.get(vm.vm) ?? 0) >= hopsPerVmMax) continue;
      const better = betterHost(placed(vm), hosts);
      if (better === null) continue;
      move(vm, better.target, better.reason);
      isSettled = false;
    }
  }
  return [...moves.values()];
}

/**
 * Each VM moves at most once, in an order in which each fits. Moves that wait for each other are
 * left out.
 */
export function planRebalance(request: RebalanceRequest): RebalanceMove[] {
  const free = new Map(request.hosts.filter(takesPart).map((host) => [host.host, freeShare(host)]));
  // The limit goes to VMs with rules first, then to the fullest hosts.
  const vms = request.vms.filter(({ host }) => free.has(host)).toSorted((a, b) =>
    Number(b.rules !== undefined) - Number(a.rules !== undefined)
    || free.get(a.host)! - free.get(b.host)! || b.memoryBytes - a.memoryBytes
    || (a.vm < b.vm ? -1 : 1));
  const byName = new Map(vms.map((vm) => [vm.vm, vm]));
  const pending = new Set(search({ ...request, vms }));
  const moves: RebalanceMove[] = [];
  let { hosts } = request;
  for (let count = -1; count < moves.length;) {
    count = moves.length;
    for (const move of pending) {
      const vm = byName.get(move.vm)!;
      const target = hosts.find(({ host }) => host === move.target)!;
      if (moves.length >= request.moveCountMax || assess(vm, hosts).refusalBy(target)) continue;
      hosts = afterMove(hosts, vm, move.target);
      moves.push(move);
      pending.delete(move);
    }
  }
  return moves;
}
