/**
 * Placement of VMs on hosts: pure functions of the ledger's entries, used by evacuation, failover,
 * `vm create` and `novacron rebalance --plan`. The result is a proposal: host facts date from the
 * start of each runner, and the target's preflight decides.
 */
import { isEdge } from './edge/host.ts';
import type { FailureCode } from './failures.ts';
import { hostStatusOf } from './gossip-view.ts';
import type { GossipView } from './gossip-view.ts';
import { statusAgeMsMax } from './host-capacity.ts';
import { localDisks } from './runner.ts';
import type { HostName, VmName } from './identity.ts';
import { limits, timing } from './limits.ts';
import type { HostView, VmEntry } from './ownership.ts';
import { formatBytes } from './units.ts';
import type { Bytes } from './units.ts';

/** Share of a host's memory that is reserved for its kernel, runner and page cache. */
const hostMemoryReserve = 0.1;
/** A host counts as fuller than another if it uses more than this share more of its memory. */
const worthwhilePart = 0.05;

/** A host as a candidate for VMs. */
export interface PlacementHost {
  readonly host: HostName;
  readonly cordoned: boolean;
  /** Its runner has not been heard from for longer than a restart takes. */
  readonly silent: boolean;
  /** It accepts no connections, and gets only the VMs that are created on it by name. */
  readonly edge?: boolean;
  /** The ledger reaches it but other hosts do not, so a migration may find no route. */
  readonly suspected?: boolean;
  readonly segments: readonly string[];
  readonly machineTypes: readonly string[];
  readonly cpuFlags: readonly string[];
  /** Kernel and devices can track dirty memory from outside. */
  readonly tracks: boolean;
  /** Total memory for VMs, and the free part of it. */
  readonly memoryBytes: number;
  readonly memoryFreeBytes: number;
  /** Free disk space if all VMs that came since the host's report filled their disks. */
  readonly diskFreeBytes: number;
  /** Free disk space in that report. */
  readonly diskReportedBytes?: number;
}

/** A VM as something to be placed. */
export interface PlacementVm {
  readonly vm: VmName;
  readonly host: HostName;
  readonly memoryBytes: number;
  /** Size of its local disks when they are full. */
  readonly diskBytes: number;
  /**
   * The disks may hold far less, which only the target's preflight knows. So `diskBytes` ranks
   * hosts but excludes none. Absent in the histories of earlier versions.
   */
  readonly isThin?: boolean;
  /** It is stopped and migrates offline, which needs neither memory nor dirty tracking. */
  readonly offline?: true;
  readonly machineType: string;
  readonly segments: readonly string[];
}

/** The reason why a host cannot take a VM. */
export interface PlacementRefusal {
  readonly host: HostName;
  readonly code: FailureCode;
  readonly detail: string;
}
export interface PlannedMigration {
  readonly vm: VmName;
  readonly source: HostName;
  readonly target: HostName;
}
export interface Placement {
  readonly moves: readonly PlannedMigration[];
  /** VMs that no host takes now, each host with its first reason. */
  readonly unplaced: readonly {
    readonly vm: VmName; readonly refusals: readonly PlacementRefusal[];
  }[];
}

const memoryNeed = (
  { memoryBytes, offline }: Pick<PlacementVm, 'memoryBytes' | 'offline'>,
): number => (offline === true ? 0 : memoryBytes + limits.vmmOverheadBytes);
const diskBytesOf = ({ spec }: VmEntry): number =>
  localDisks(spec).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

/** Stands in for the host of a VM at another site; no host has this name. */
const elsewhere = '' as HostName;

/** The VM of a ledger's entry. */
export const placementVm = (entry: VmEntry): PlacementVm => ({
  vm: entry.vm, host: entry.owner ?? elsewhere, memoryBytes: entry.spec.memoryBytes,
  diskBytes: diskBytesOf(entry), isThin: true, machineType: entry.spec.machineType,
  segments: [...new Set(entry.spec.nics.map(({ segment }) => segment))],
});

/**
 * Hosts with what is left of them: every VM that is to run there, or is on its way there, has its
 * memory; disks count where they came after the host told its free space. Where hosts have heard of
 * less free memory, something else has taken it.
 */
export function placementHosts(
  hosts: readonly HostView[], entries: readonly VmEntry[], views: readonly GossipView[] = [],
): PlacementHost[] {
  return hosts.map(({ facts, cordoned, silentForMs, changedAtMs }) => {
    const comes = (entry: VmEntry): boolean =>
      entry.phase === 'preparing' && entry.target === facts.name;
    const there = entries.filter((entry) =>
      entry.phase !== 'absent' && (entry.owner === facts.name || comes(entry)));
    const usedBytes = there.filter(({ desired }) => desired === 'running')
      .reduce((sum, { spec }) => sum + memoryNeed(spec), 0);
    const addedBytes = there.filter((entry) => comes(entry) || entry.changedAtMs > changedAtMs)
      .reduce((sum, entry) => sum + diskBytesOf(entry), 0);
    const { suspected = false, room = null } = hostStatusOf(views, facts.name) ?? {};
    const heardFreeBytes = room !== null && room.ageMs <= statusAgeMsMax
      ? room.memoryFreeBytes : Infinity;
    const memoryBytes = Math.floor(facts.memoryBytes * (1 - hostMemoryReserve));
    return {
      host: facts.name as HostName, cordoned, silent: silentForMs > timing.hostSilentMsMax,
      ...(suspected ? { suspected } : {}), ...(isEdge(facts) ? { edge: true } : {}),
      segments: facts.segments, machineTypes: facts.machineTypes, cpuFlags: facts.cpuFlags,
      tracks: facts.features.includes('direct-engine'), memoryBytes,
      memoryFreeBytes: Math.max(0, Math.min(memoryBytes - usedBytes, heardFreeBytes)),
      diskFreeBytes: Math.max(0, facts.diskFreeBytes - addedBytes),
      diskReportedBytes: facts.diskFreeBytes,
    };
  });
}

const refusal = (
  { host }: PlacementHost, code: FailureCode, detail: string,
): PlacementRefusal => ({ host, code, detail });

/** Returns the first reason why a host cannot take a VM, or null. */
export function refusalOf(vm: PlacementVm, host: PlacementHost): PlacementRefusal | null {
  if (host.host === vm.host) return refusal(host, 'migration/same-host', `${vm.vm} is there`);
  if (host.cordoned) return refusal(host, 'host/cordoned', 'it takes no new VMs');
  if (host.edge === true) return refusal(host, 'host/cordoned', 'it is an edge host');
  if (host.silent) return refusal(host, 'host/unreachable', 'its runner is silent');
  if (!host.tracks && vm.offline !== true) {
    return refusal(host, 'preflight/kernel', 'it cannot track dirty memory');
  }
  if (!host.machineTypes.includes(vm.machineType)) {
    return refusal(host, 'preflight/machine', `it has no ${vm.machineType}`);
  }
  const segment = vm.segments.find((one) => !host.segments.includes(one));
  if (segment !== undefined) {
    return refusal(host, 'preflight/segment', `it does not carry ${segment}`);
  }
  const size = (bytes: number): string => formatBytes(bytes as Bytes);
  if (memoryNeed(vm) > host.memoryFreeBytes) {
    return refusal(host, 'preflight/memory',
      `${size(memoryNeed(vm))} needed, ${size(host.memoryFreeBytes)} left`);
  }
  const [heldBytes, freeBytes] = vm.isThin === true
    ? [0, host.diskReportedBytes ?? host.diskFreeBytes] : [vm.diskBytes, host.diskFreeBytes];
  const neededBytes = heldBytes + limits.diskReserveBytes;
  if (vm.diskBytes > 0 && neededBytes > freeBytes) {
    return refusal(host, 'preflight/disk', `${size(neededBytes)} needed, ${size(freeBytes)} left`);
  }
  return null;
}

/** The host after it has taken the VM. */
export const hostWith = (host: PlacementHost, vm: PlacementVm): PlacementHost => ({
  ...host, memoryFreeBytes: host.memoryFreeBytes - memoryNeed(vm),
  diskFreeBytes: host.diskFreeBytes - vm.diskBytes,
});
const hostWithout = (host: PlacementHost, vm: PlacementVm): PlacementHost => ({
  ...host, memoryFreeBytes: host.memoryFreeBytes + memoryNeed(vm),
});

/** The free share of a host's memory. */
const freePart = ({ memoryFreeBytes, memoryBytes }: PlacementHost): number =>
  memoryBytes > 0 ? memoryFreeBytes / memoryBytes : 0;

/**
 * Whether the host offers every CPU flag of the source, and so every flag that the guest uses.
 * Other hosts may fit as well; their preflight checks the guest's actual flags.
 */
const surelyFits = (host: PlacementHost, source: PlacementHost | undefined): boolean =>
  source === undefined || source.cpuFlags.every((flag) => host.cpuFlags.includes(flag));

const fitsWhenFull = ({ diskFreeBytes }: PlacementHost, { diskBytes }: PlacementVm): boolean =>
  diskBytes === 0 || diskBytes + limits.diskReserveBytes <= diskFreeBytes;

/**
 * Picks a host: unsuspected first, then with space for the full disks, then with a surely matching
 * CPU, then the emptiest afterwards, then by name.
 */
function bestOf(
  candidates: readonly PlacementHost[], vm: PlacementVm, source: PlacementHost | undefined,
): PlacementHost | undefined {
  return candidates.toSorted((a, b) =>
    Number(a.suspected === true) - Number(b.suspected === true)
    || Number(fitsWhenFull(b, vm)) - Number(fitsWhenFull(a, vm))
    || Number(surelyFits(b, source)) - Number(surelyFits(a, source))
    || freePart(hostWith(b, vm)) - freePart(hostWith(a, vm))
    || (a.host < b.host ? -1 : 1))[0];
}

/**
 * Places the VMs in the order given, each on the host that is the emptiest then: equal VMs spread
 * evenly over equal hosts. `targets` narrows the choice; `excluded` are hosts that have refused.
 */
export function placeVms(request: {
  readonly vms: readonly PlacementVm[];
  readonly hosts: readonly PlacementHost[];
  readonly targets: readonly HostName[] | null;
  readonly excluded?: (vm: VmName) => readonly PlacementRefusal[];
}): Placement {
  const { vms, hosts, targets, excluded = () => [] } = request;
  const left = new Map(hosts.map((host) => [host.host, host]));
  const moves: PlannedMigration[] = [];
  const unplaced: Placement['unplaced'][number][] = [];
  for (const vm of vms) {
    const wanted = [...left.values()].filter(({ host }) =>
      host !== vm.host && (targets === null || targets.includes(host)));
    const known = excluded(vm.vm);
    const refusals = wanted.map((host) =>
      known.find((one) => one.host === host.host) ?? refusalOf(vm, host));
    const best = bestOf(wanted.filter((_, index) => refusals[index] === null), vm,
      left.get(vm.host));
    if (best === undefined) {
      unplaced.push({ vm: vm.vm, refusals: refusals.filter((one) => one !== null) });
      continue;
    }
    left.set(best.host, hostWith(best, vm));
    moves.push({ vm: vm.vm, source: vm.host, target: best.host });
  }
  return { moves, unplaced };
}

/** The difference in used memory share between the fullest and the emptiest host. */
export function imbalanceOf(hosts: readonly PlacementHost[]): number {
  const parts = hosts.map((host) => 1 - freePart(host));
  return parts.length === 0 ? 0 : Math.max(...parts) - Math.min(...parts);
}

/** The migrations that a rebalancing would run. */
export interface RebalancePlan {
  readonly moves: readonly PlannedMigration[];
  /** See `imbalanceOf`; over hosts that take VMs. */
  readonly imbalanceBefore: number;
  readonly imbalanceAfter: number;
}

/** Returns the migration from a full host that evens out the most, or null if none helps. */
function bestMigration(
  hosts: ReadonlyMap<HostName, PlacementHost>, vms: readonly PlacementVm[],
): PlannedMigration | null {
  const sorted = [...hosts.values()].toSorted((a, b) =>
    freePart(a) - freePart(b) || (a.host < b.host ? -1 : 1));
  for (const [index, fullest] of sorted.entries()) {
    for (const emptiest of sorted.slice(index + 1).toReversed()) {
      const gap = freePart(emptiest) - freePart(fullest);
      const after = (vm: PlacementVm): number =>
        Math.abs(freePart(hostWith(emptiest, vm)) - freePart(hostWithout(fullest, vm)));
      const best = vms
        .filter((vm) => vm.host === fullest.host && surelyFits(emptiest, fullest)
          && refusalOf(vm, emptiest) === null && gap - after(vm) > worthwhilePart
          // The target may not become what the source was.
          && freePart(hostWith(emptiest, vm)) >= freePart(fullest))
        .toSorted((a, b) => after(a) - after(b) || (a.vm < b.vm ? -1 : 1))[0];
      if (best !== undefined) {
        return { vm: best.vm, source: fullest.host, target: emptiest.host };
      }
    }
  }
  return null;
}

/**
 * Plans migrations that even out memory use over the hosts that accept VMs, moving each VM at most
 * once. Starts nothing. The plan is empty if no migration gains more than 5 %.
 */
export function planRebalance(request: {
  readonly vms: readonly PlacementVm[];
  readonly hosts: readonly PlacementHost[];
  readonly moveCountMax: number;
}): RebalancePlan {
  const open = request.hosts.filter(({ cordoned, silent, suspected = false, edge = false }) =>
    !cordoned && !silent && !suspected && !edge);
  const hosts = new Map(open.map((host) => [host.host, host]));
  let vms = request.vms.filter(({ host }) => hosts.has(host));
  const moves: PlannedMigration[] = [];
  while (moves.length < request.moveCountMax) {
    const move = bestMigration(hosts, vms);
    const vm = vms.find((one) => one.vm === move?.vm);
    const [source, target] = [hosts.get(move?.source as HostName),
      hosts.get(move?.target as HostName)];
    if (move === null || vm === undefined || source === undefined || target === undefined) break;
    hosts.set(source.host, hostWithout(source, vm));
    hosts.set(target.host, hostWith(target, vm));
    vms = vms.filter((one) => one !== vm);
    moves.push(move);
  }
  return {
    moves, imbalanceBefore: imbalanceOf(open), imbalanceAfter: imbalanceOf([...hosts.values()]),
  };
}
