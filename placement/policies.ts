/** The policies: weighted sums of criteria that each run from 0 (worst) to 1 (best). */
import type { PlacementHost, PlacementVm } from '../contracts/placement.ts';
import { labelOf } from '../contracts/placement/rules.ts';
import type { PlacementPolicy } from '../contracts/placement/rules.ts';
import { gib } from '../contracts/units.ts';
import type { Relation } from './constraints.ts';
import { memoryNeed, numberLabel, vcpuNeed } from './fleet.ts';

export type Criterion = 'free' | 'full' | 'even' | 'idle' | 'near' | 'spread' | 'cheap';

export const weights: Record<PlacementPolicy, Partial<Record<Criterion, number>>> = {
  balanced: { free: 1 },
  pack: { full: 0.5, even: 0.5 },
  latency: { near: 0.7, idle: 0.2, free: 0.1 },
  // Packing only breaks ties: its weight is below the cost of any migration.
  cost: { cheap: 0.995, even: 0.005 },
  reliability: { spread: 0.7, free: 0.3 },
  // Wherever the model does not run.
  learned: { full: 0.5, even: 0.5 },
};

/** The free share of a host's memory. */
export const freeShare = ({ memoryFreeBytes, memoryBytes }: PlacementHost, usedBytes = 0): number =>
  (memoryBytes > 0 ? (memoryFreeBytes - usedBytes) / memoryBytes : 0);

/** The free share of a host's vCPUs; without a limit, that of its memory. */
export const freeVcpuShare = (host: PlacementHost, vm: PlacementVm): number =>
  (host.vcpus === undefined || host.vcpus.limit === 0 ? freeShare(host, memoryNeed(vm))
    : (host.vcpus.free - vcpuNeed(vm)) / host.vcpus.limit);

/** US dollars per GiB of memory and hour, from the label `price`; 0 without it. */
export const priceOf = ({ labels }: PlacementHost): number => numberLabel(labels, 'price') ?? 0;

/** The cost of a migration on the scale of scores. A baseline at the target saves most of it. */
export const migrationCost = (vm: PlacementVm, target: PlacementHost | null): number =>
  Math.min(0.5, 0.03 + 0.001 * (vm.memoryBytes + vm.diskBytes) / gib)
  * (target !== null && vm.baselineHosts?.includes(target.host) === true ? 0.25 : 1);

const topology = ['rack', 'zone', 'region'];

/** The mean share of host, rack, zone and region that a host has in common with these hosts. */
function closenessTo(anchors: readonly PlacementHost[]): (host: PlacementHost) => number {
  const domainsOf = ({ host, labels }: PlacementHost): string[] => [host, ...topology.flatMap(
    (key) => (labelOf(labels, key) === undefined ? [] : `${key}=${labelOf(labels, key)}`))];
  const counts = new Map<string, number>();
  for (const domain of anchors.flatMap(domainsOf)) {
    counts.set(domain, (counts.get(domain) ?? 0) + 1);
  }
  return (host) => domainsOf(host).reduce((sum, domain) => sum + (counts.get(domain) ?? 0), 0)
    / Math.max(1, anchors.length) / (topology.length + 1);
}

interface Situation {
  readonly vm: PlacementVm;
  readonly hosts: readonly PlacementHost[];
  readonly relations: readonly Relation[];
}

const peerHosts = ({ relations }: Situation, kind: 'apart' | 'together'): PlacementHost[] =>
  relations.filter(({ rule }) => rule.kind === kind)
    .flatMap(({ peers }) => peers.map(({ host }) => host));

const criteria: Record<Criterion, (situation: Situation) => (host: PlacementHost) => number> = {
  free: ({ vm }) => (host) => freeShare(host, memoryNeed(vm)),
  full: ({ vm }) => (host) => 1 - freeShare(host, memoryNeed(vm)),
  // A host that runs out of vCPUs first strands its memory, and the other way round.
  even: ({ vm }) => (host) =>
    1 - Math.abs(freeShare(host, memoryNeed(vm)) - freeVcpuShare(host, vm)),
  idle: () => ({ load = 0 }) => 1 - Math.min(1, load),
  near: (situation) => {
    const peers = peerHosts(situation, 'together');
    const { vm, hosts } = situation;
    return closenessTo(peers.length > 0 ? peers : hosts.filter(({ host }) => host === vm.host));
  },
  spread: (situation) => {
    const closeness = closenessTo(peerHosts(situation, 'apart'));
    return (host) => 1 - closeness(host);
  },
  cheap: ({ hosts }) => {
    const priceMax = hosts.reduce((max, host) => Math.max(max, priceOf(host)), 0);
    return (host) => (priceMax === 0 ? 1 : 1 - priceOf(host) / priceMax);
  },
};

export const policyOf = (vm: PlacementVm, hosts: readonly PlacementHost[]): PlacementPolicy =>
  (vm.policy === undefined || hosts.some((host) => host.ignoresPolicies) ? 'balanced' : vm.policy);

/** Returns the function that scores a host for the VM under the VM's policy. */
export function scorerOf(situation: Situation): (host: PlacementHost) => number {
  const terms = Object.entries(weights[policyOf(situation.vm, situation.hosts)])
    .map(([name, weight]) => ({ weight, of: criteria[name as Criterion](situation) }));
  return (host) => terms.reduce((sum, { weight, of }) => sum + weight * of(host), 0);
}
