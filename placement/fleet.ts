/**
 * The ledger's entries as input for placement, and the effect of a placement on a host. Host facts
 * date from the start of each runner, so the target's preflight has the last word on capacity.
 */
import { reportedConnectivity } from '../contracts/placement/connectivity.ts';
import { isEdge } from '../contracts/edge/host.ts';
import { hostStatuses } from '../contracts/gossip-view.ts';
import type { GossipView } from '../contracts/gossip-view.ts';
import { hardwareFeature, hardwareNeeds, type HardwareSpec } from '../contracts/guest/hardware.ts';
import { statusAgeMsMax } from '../contracts/host-capacity.ts';
import type { HostName, VmName } from '../contracts/identity.ts';
import { limits, timing, vmmOverheadOf } from '../contracts/limits.ts';
import type { HostView, VmEntry } from '../contracts/ownership.ts';
import type { PlacementHost, PlacementVm, Resident } from '../contracts/placement.ts';
import { hostLabels, labelOf } from '../contracts/placement/rules.ts';
import type { Labels } from '../contracts/placement/rules.ts';
import { usesPolicies } from '../contracts/rollout/flags.ts';
import { localDisks } from '../contracts/runner.ts';
import type { VmSpec } from '../contracts/runner.ts';
import type { HostLoad } from '../contracts/vm-index/query.ts';

/** Share of a host's memory that is reserved for its kernel, runner and page cache. */
const hostMemoryReserve = 0.1;

/** The host of a VM that no host of this site has. */
export const nowhere = '' as HostName;

export const memoryNeed = (
  { memoryBytes, offline }: Pick<PlacementVm, 'memoryBytes' | 'offline'>,
): number => (offline === true ? 0 : memoryBytes + vmmOverheadOf(memoryBytes));
export const vcpuNeed = ({ vcpuCount = 0, offline }: PlacementVm): number =>
  (offline === true ? 0 : vcpuCount);
const diskBytesOf = (spec: VmSpec): number =>
  localDisks(spec).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

export const numericLabels: readonly string[] = ['price', 'vcpus'];

/** The value of a numeric label; null if it is missing or not a number from 0 up. */
export function numberLabel(labels: Labels | undefined, key: string): number | null {
  const value = Number(labelOf(labels, key));
  return Number.isFinite(value) && value >= 0 ? value : null;
}

type Described = Pick<VmSpec, 'memoryBytes' | 'labels' | 'placement' | 'project'>
  & { readonly name: string };

const residentOf = ({ name, memoryBytes, labels, placement, project }: Described): Resident => ({
  vm: name as VmName, memoryBytes, ...(project && { project }), ...(labels && { labels }),
  ...(placement?.rules && { rules: placement.rules }),
});

/** The part of a VM's description that a request for a new VM already has. */
export const describedVm = (spec: Described & HardwareSpec & Pick<VmSpec, 'vcpuCount'>) => ({
  ...residentOf(spec), vcpuCount: spec.vcpuCount,
  ...(hardwareNeeds(spec).length > 0 && { needs: hardwareNeeds(spec) }),
  ...(spec.placement?.policy && { policy: spec.placement.policy }),
  ...(spec.placement?.burst && { burst: spec.placement.burst }),
});

export const placementVm = (
  { owner, spec, protection }: Pick<VmEntry, 'owner' | 'spec' | 'protection'>,
): PlacementVm => ({
  ...describedVm(spec), host: owner ?? nowhere, diskBytes: diskBytesOf(spec), isThin: true,
  machineType: spec.machineType, segments: [...new Set(spec.nics.map(({ segment }) => segment))],
  ...(protection && { repository: protection.repository }),
});

/**
 * With the host that it last migrated from, for as long as that keeps a baseline. The host may have
 * evicted it, which costs only time.
 */
export function hintedVm(entry: VmEntry, nowMs: number): PlacementVm {
  const { previous, target, owner, changedAtMs } = entry;
  const isKept = previous !== null && target === owner
    && nowMs - changedAtMs < limits.baselineHoursMax * 3_600_000;
  return { ...placementVm(entry), ...(isKept && { baselineHosts: [previous] }) };
}

/** A stopped VM migrates offline. */
export const asOffline = <Vm extends PlacementVm>(vm: Vm): Vm =>
  ({ ...vm, memoryBytes: 0, offline: true });

/** The host of this site that the VM is on its way to. */
function incomingTo({ phase, target, far, owner, cloudMove }: VmEntry): string | null {
  if (cloudMove !== undefined) return cloudMove.to === owner ? null : cloudMove.to;
  return phase === 'preparing' && (far === undefined || owner === null) ? target : null;
}

/** An entry on a host, where it is or is on its way to. */
interface Stay {
  readonly entry: VmEntry;
  readonly host: string;
  readonly target: string | null;
}

function staysOf(entry: VmEntry): Stay[] {
  const target = incomingTo(entry);
  return entry.phase === 'absent' ? []
    : [entry.owner, target].flatMap((host) => (host === null ? [] : { entry, host, target }));
}

const residentsOf = (stays: readonly Stay[]): Resident[] =>
  stays.flatMap(({ entry: { spec }, host, target }): Resident | Resident[] => {
    if (spec.labels === undefined && spec.placement?.rules === undefined) return [];
    const resident = residentOf(spec);
    return target === null || host === target ? resident : { ...resident, isLeaving: true };
  });

export const wantsSpare = ({ rules }: Resident): boolean => rules?.includes('spare') === true;
const keepsSpare = (one: Resident): boolean => wantsSpare(one) && one.isLeaving !== true;

/** The load that these entries put on a host. */
export function loadOf(
  { facts, changedAtMs }: Pick<HostView, 'facts' | 'changedAtMs'>, entries: readonly VmEntry[],
): HostLoad {
  return sumOf(entries.flatMap(staysOf).filter(({ host }) => host === facts.name), changedAtMs);
}

function sumOf(stays: readonly Stay[], factsAtMs: number): HostLoad {
  const load = { runningBytes: 0, stoppedBytes: 0, addedDiskBytes: 0, vcpuCount: 0 };
  for (const { entry: { spec, desired, changedAtMs }, host, target } of stays) {
    if (desired === 'running') {
      load.runningBytes += memoryNeed(spec);
      load.vcpuCount += spec.vcpuCount;
    } else {
      load.stoppedBytes += memoryNeed(spec);
    }
    if (host === target || changedAtMs > factsAtMs) load.addedDiskBytes += diskBytesOf(spec);
  }
  const needs = residentsOf(stays).filter(keepsSpare).map(memoryNeed);
  return { ...load, spare: { count: needs.length, slotBytes: Math.max(0, ...needs) } };
}

/** The hosts as if these VMs did not exist. */
export const unloaded = (hosts: readonly HostView[], entries: readonly VmEntry[]): HostView[] =>
  hosts.map((host) => {
    const { load } = host;
    if (load === undefined) return host;
    const gone = loadOf(host, entries);
    return { ...host, load: {
      runningBytes: load.runningBytes - gone.runningBytes,
      stoppedBytes: load.stoppedBytes - gone.stoppedBytes,
      addedDiskBytes: load.addedDiskBytes - gone.addedDiskBytes,
      vcpuCount: load.vcpuCount - gone.vcpuCount,
      spare: { ...load.spare, count: load.spare.count - gone.spare.count },
    } };
  });

/**
 * Hosts with their free capacity. A migrating VM counts on both hosts. A disk counts if it came
 * after the host reported its free space. Gossip can only lower the free memory. Unless the hosts
 * carry their `load`, the entries must be all that there are.
 */
export function placementHosts(
  hosts: readonly HostView[], entries: readonly VmEntry[], views: readonly GossipView[] = [],
): PlacementHost[] {
  const stays = new Map(hosts.map(({ facts }): [string, Stay[]] => [facts.name, []]));
  for (const stay of entries.flatMap(staysOf)) stays.get(stay.host)?.push(stay);
  const statuses = hostStatuses(views);
  return hosts.map(({ facts, cordoned, silentForMs, settings, changedAtMs, load }) => {
    const { runningBytes, stoppedBytes, addedDiskBytes, vcpuCount, spare } =
      load ?? sumOf(stays.get(facts.name)!, changedAtMs);
    const residents = residentsOf(stays.get(facts.name)!);
    const otherCount = spare.count - residents.filter(keepsSpare).length;
    const { suspected = false, room = null } = statuses.get(facts.name) ?? {};
    const heard = room !== null && room.ageMs <= statusAgeMsMax ? room : null;
    const memoryBytes = Math.floor(facts.memoryBytes * (1 - hostMemoryReserve));
    const labels = hostLabels(settings);
    const limit = numberLabel(labels, 'vcpus');
    return {
      host: facts.name as HostName, cordoned, silent: silentForMs > timing.hostSilentMsMax,
      segments: facts.segments, machineTypes: facts.machineTypes, cpuFlags: facts.cpuFlags,
      tracks: facts.features.includes('direct-engine'), memoryBytes,
      memoryFreeBytes:
        Math.max(0, Math.min(memoryBytes - runningBytes, heard?.memoryFreeBytes ?? Infinity)),
      diskFreeBytes: Math.max(0, facts.diskFreeBytes - addedDiskBytes),
      diskReportedBytes: facts.diskFreeBytes, labels, residents, stoppedBytes,
      ...(otherCount > 0 && { otherSpare: { ...spare, count: otherCount } }),
      ...reportedConnectivity(facts.features),
      ...(facts.features.includes(hardwareFeature) && { features: facts.features }),
      ...(suspected && { suspected }), ...(isEdge(facts) && { edge: true }),
      ...(settings && !usesPolicies(settings) && { ignoresPolicies: true }),
      ...(limit !== null && { vcpus: { limit, free: limit - vcpuCount } }),
      ...(heard && { load: heard.load / Math.max(1, heard.coreCount) }),
    };
  });
}

function changed(
  host: PlacementHost, vm: PlacementVm, sign: 1 | -1, residents: readonly Resident[],
): PlacementHost {
  const { memoryFreeBytes, diskFreeBytes, vcpus } = host;
  return {
    ...host, residents, memoryFreeBytes: memoryFreeBytes - sign * memoryNeed(vm),
    diskFreeBytes: diskFreeBytes - sign * vm.diskBytes,
    ...(vcpus && { vcpus: { ...vcpus, free: vcpus.free - sign * vcpuNeed(vm) } }),
  };
}

/** The host after it has taken the VM. */
export const hostWith = (host: PlacementHost, vm: PlacementVm): PlacementHost =>
  changed(host, vm, 1, [...host.residents ?? [], ...(vm.labels ?? vm.rules ? [vm] : [])]);

/** The host after the VM has left it. */
export const hostWithout = (host: PlacementHost, vm: PlacementVm): PlacementHost =>
  changed(host, vm, -1, host.residents?.filter((one) => one.vm !== vm.vm) ?? []);

export const acceptsVms = ({ cordoned, silent, edge }: PlacementHost): boolean =>
  !cordoned && !silent && edge !== true;
