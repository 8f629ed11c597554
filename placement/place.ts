/**
 * The choice of a host: filters, then weights. Pure and deterministic, because workflows call it
 * and replay it; an input without the optional fields must keep its result.
 */
import type { HostName, VmName } from '../contracts/identity.ts';
import { limits } from '../contracts/limits.ts';
import type {
  Placement, PlacementHost, PlacementRefusal, PlacementVm, PlannedMigration,
} from '../contracts/placement.ts';
import { constraintsOf, hardBreach, relationsOf, ruleConstraints } from './constraints.ts';
import { lossFinder, refusal, refusalOf } from './filters.ts';
import { hostWith } from './fleet.ts';
import { migrationCost, scorerOf } from './policies.ts';

export interface Candidate {
  readonly host: PlacementHost;
  readonly score: number;
  /** Reasons that rank it below every host without them, the gravest first. */
  readonly drawbacks: readonly string[];
  /** The drawbacks as one number; lower is better. */
  readonly penalty: number;
}

/** The penalties of doubts about a host; each outweighs all that follow. A soft rule counts 1. */
export const penalties =
  { loss: 2 ** 23, suspected: 2 ** 22, disk: 2 ** 21, cpu: 2 ** 20 } as const;

/** A host has about 150 flags, and is compared once for every VM to be placed. */
const flagSets = new WeakMap<readonly string[], ReadonlySet<string>>();

/** Other hosts may fit as well: their preflight checks the flags that the guest really uses. */
function hasAllFlags({ cpuFlags }: PlacementHost, source: PlacementHost | undefined): boolean {
  if (source === undefined) return true;
  const flags = flagSets.get(cpuFlags) ?? new Set(cpuFlags);
  flagSets.set(cpuFlags, flags);
  return source.cpuFlags.every((flag) => flags.has(flag));
}

/** The rules and the policy of one VM, prepared once for all hosts. */
export function assess(vm: PlacementVm, hosts: readonly PlacementHost[]) {
  const relations = relationsOf(vm, hosts);
  const constraints = constraintsOf(vm, hosts, relations);
  const soft = constraints.filter(({ isSoft }) => isSoft);
  const scoreOf = scorerOf({ vm, hosts, relations });
  const source = hosts.find(({ host }) => host === vm.host);
  const lossAt = lossFinder(vm, hosts);
  return {
    lossAt,
    /** See `brokenRule`. */
    brokenAt: (host: PlacementHost) => hardBreach(ruleConstraints(vm, relations), host),
    refusalBy(host: PlacementHost): PlacementRefusal | null {
      // A rule is named before a shortage, because freeing capacity would not help.
      const broken = host.host === vm.host ? null : hardBreach(constraints, host);
      return broken === null ? refusalOf(vm, host) : refusal(host, 'preflight/rule', broken);
    },
    candidate(host: PlacementHost): Candidate {
      const drawbacks: string[] = [];
      let penalty = 0;
      const add = (weight: number, reason: string | null): void => {
        if (reason === null) return;
        drawbacks.push(reason);
        penalty += weight;
      };
      add(penalties.loss, lossAt(host));
      if (host.suspected === true) add(penalties.suspected, 'other hosts cannot reach it');
      if (vm.diskBytes > 0 && vm.diskBytes + limits.diskReserveBytes > host.diskFreeBytes) {
        add(penalties.disk, 'the disks would not fit once full');
      }
      if (!hasAllFlags(host, source)) add(penalties.cpu, `it lacks CPU flags of ${vm.host}`);
      for (const rule of soft) add(1, rule.breach(host));
      const saving = migrationCost(vm, null) - migrationCost(vm, host);
      return { host, score: scoreOf(host) + saving, drawbacks, penalty };
    },
  };
}

export const byRank = (a: Candidate, b: Candidate): number =>
  a.penalty - b.penalty || b.score - a.score || (a.host.host < b.host.host ? -1 : 1);

export interface Ranking {
  /** Best first. */
  readonly candidates: readonly Candidate[];
  readonly refusals: readonly PlacementRefusal[];
}

export interface Narrowing {
  /** Considers only these hosts. The rules still see the VMs on all hosts. */
  readonly targets?: readonly HostName[] | null;
  /** Refusals that the caller knows already. */
  readonly excluded?: readonly PlacementRefusal[];
}

/** Ranks every host other than the VM's own. */
export function rankHosts(
  vm: PlacementVm, hosts: readonly PlacementHost[],
  { targets = null, excluded = [] }: Narrowing = {},
): Ranking {
  const { refusalBy, candidate } = assess(vm, hosts);
  const known = new Map(excluded.toReversed().map((one) => [one.host, one]));
  const candidates: Candidate[] = [];
  const refusals: PlacementRefusal[] = [];
  for (const host of hosts) {
    if (host.host === vm.host || (targets !== null && !targets.includes(host.host))) continue;
    const refused = known.get(host.host) ?? refusalBy(host);
    if (refused === null) candidates.push(candidate(host));
    else refusals.push(refused);
  }
  return { candidates: candidates.sort(byRank), refusals };
}

/** Places the VMs in the order given, each on the host that ranks first at that point. */
export function placeVms(request: {
  readonly vms: readonly PlacementVm[];
  readonly hosts: readonly PlacementHost[];
  readonly targets: readonly HostName[] | null;
  readonly excluded?: (vm: VmName) => readonly PlacementRefusal[];
}): Placement {
  const { vms, targets, excluded = () => [] } = request;
  const hosts = [...request.hosts];
  const moves: PlannedMigration[] = [];
  const unplaced: Placement['unplaced'][number][] = [];
  for (const vm of vms) {
    const { candidates, refusals } = rankHosts(vm, hosts, { targets, excluded: excluded(vm.vm) });
    const best = candidates.find(({ host }) => host.host === vm.planned) ?? candidates[0];
    if (best === undefined) {
      unplaced.push({ vm: vm.vm, refusals });
      continue;
    }
    hosts[hosts.indexOf(best.host)] = hostWith(best.host, vm);
    moves.push({ vm: vm.vm, source: vm.host, target: best.host.host });
  }
  return { moves, unplaced };
}

/** Refusals that a message names; the rest are counted. */
const namedCountMax = 8;
/** From the easiest to mend to the hardest. */
const nearness = ['preflight/memory', 'preflight/cpu', 'preflight/disk', 'host/unreachable',
  'host/cordoned', 'preflight/rule'];

/** Sorts the nearest miss first: a shortage before a rule, and the smallest shortage first. */
export function nearestFirst(
  refusals: readonly PlacementRefusal[], hosts: readonly PlacementHost[] = [],
): PlacementRefusal[] {
  const free = new Map(hosts.map(({ host, memoryFreeBytes }) => [host, memoryFreeBytes]));
  const rank = ({ code }: PlacementRefusal): number =>
    (nearness.includes(code) ? nearness.indexOf(code) : nearness.length);
  return refusals.toSorted((a, b) =>
    rank(a) - rank(b) || (free.get(b.host) ?? 0) - (free.get(a.host) ?? 0));
}

/** Says why nothing fits, from refusals in the order of `nearestFirst`. */
export function describeMisses(
  refusals: readonly { readonly host: string; readonly detail: string }[],
): string {
  const named = refusals.slice(0, namedCountMax).map(({ host, detail }) => `${host}: ${detail}`);
  const more = refusals.length > namedCountMax ? [`${refusals.length - namedCountMax} more`] : [];
  return `${refusals.length > 1 ? 'nearest miss ' : ''}${[...named, ...more].join('; ')}`;
}
