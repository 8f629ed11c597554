/**
 * The cluster as the ledger's leader sees it. The leader has it in memory, whereas another process
 * would have to fetch every VM's entry for each scrape.
 */
import type { Registry } from 'prom-client';
import { silenceOf } from '../../client/diagnosis/explain.ts';
import { vmState } from '../../client/diagnosis/vm-state.ts';
import { isEdge } from '../../contracts/edge/host.ts';
import type { Incident } from '../../contracts/health/incident.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { viewsOfPools } from '../../contracts/pools/view.ts';
import type { LedgerCore } from '../ledger/core.ts';
import { registerCollected, type CollectedMetric, type Sample } from './collected.ts';
import { poolMetrics } from './pool-metrics.ts';

type Core = Pick<LedgerCore, 'listHosts' | 'listVms' | 'keepers' | 'reports' | 'state'>;

/** These have a series even while no VM is in them. */
const commonStates = ['running', 'stopped', 'migrating', 'starting', 'host-silent'];

function readCluster(core: Core, nowMs: number) {
  const hosts = core.listHosts();
  const silences = new Map(hosts.map((view) =>
    [view.facts.name, silenceOf({ hosts: [view], host: view.facts.name, nowMs })]));
  const vms = core.listVms().filter(({ phase }) => phase !== 'absent').map((entry) =>
    ({ entry, state: vmState(entry, silences.get(replicatingHost(entry) ?? '') ?? null) }));
  const owned = Map.groupBy(vms.map(({ entry }) => entry), ({ owner }): string | null => owner);
  const { keepers } = core;
  const health = core.reports.read('health').filter(({ state }) => state !== 'stopped');
  const incidents =
    core.state.records.read({ of: 'incident' }).records.map(({ value }) => value as Incident);
  return {
    hosts, vms, owned, health, incidents, term: keepers?.place().term, group: keepers?.view(),
  };
}
type Cluster = ReturnType<typeof readCluster>;

const perHost = (value: (host: HostView, owned: readonly VmEntry[]) => number) => ({
  labelNames: ['host'],
  samples: ({ hosts, owned }: Cluster) => hosts.map((host): Sample =>
    [{ host: host.facts.name }, value(host, owned.get(host.facts.name) ?? [])]),
});

const assigned = (field: 'memoryBytes' | 'vcpuCount') => perHost((_, owned) => owned
  .filter(({ desired }) => desired === 'running').reduce((sum, { spec }) => sum + spec[field], 0));

const perMember = (field: 'behind' | 'silentForMs', divisor: number) => ({
  labelNames: ['member'],
  samples: ({ group }: Cluster) => (group?.members ?? []).filter(({ role }) => role !== 'outside')
    .map((member): Sample => [{ member: member.name }, member[field] / divisor]),
});

const healthMetrics: readonly CollectedMetric<Cluster>[] = [
  { name: 'novacron_edge_vms_offline', help: 'VMs of silent edge hosts, among `host-silent`',
    samples: ({ hosts, vms }) => {
      const edges = new Set<string | null>(
        hosts.filter(({ facts }) => isEdge(facts)).map(({ facts }) => facts.name));
      return [[{}, vms.filter(({ entry, state }) =>
        state === 'host-silent' && edges.has(entry.owner)).length]];
    } },
  { name: 'novacron_vm_health', labelNames: ['vm', 'host', 'state'],
    help: '1 for the state of each VM that has health checks and should run',
    samples: ({ health }) =>
      health.map(({ vm, host, state }) => [{ vm, host: host ?? '', state }, 1]) },
  { name: 'novacron_incident_open', labelNames: ['subject', 'cause', 'state', 'acknowledged'],
    help: '1 for each open incident',
    samples: ({ incidents }) => incidents.map(({ subject, cause, state, acknowledgedBy }) =>
      [{ subject, cause, state, acknowledged: String(acknowledgedBy !== null) }, 1]) },
];

/** `leading` returns null on a follower. */
export function registerClusterMetrics(registry: Registry, leading: () => Core | null): void {
  registerCollected(registry, () => leading() !== null, [{
    name: 'novacron_ledger_leader', help: '1 on the leader or a single ledger, 0 on a follower',
    samples: (isLeader) => [[{}, Number(isLeader)]],
  }]);
  registerCollected(registry, () => {
    const { records } = leading()?.state ?? {};
    return records === undefined ? null : viewsOfPools(
      records.read({ of: 'pool' }).records, records.read({ of: 'pool-state' }).records, Date.now());
  }, poolMetrics);
  const read = (): Cluster | null => {
    const core = leading();
    return core && readCluster(core, Date.now());
  };
  registerCollected(registry, read, [
    { name: 'novacron_ledger_term', help: 'Raft term; only the leader reports this and the rest',
      samples: ({ term }) => (term === undefined ? [] : [[{}, term]]) },
    { name: 'novacron_ledger_member_behind_entries', ...perMember('behind', 1),
      help: 'Log entries that a Raft member is not known to have' },
    { name: 'novacron_ledger_member_silent_seconds', ...perMember('silentForMs', 1_000),
      help: 'Time since the leader heard from a Raft member' },
    { name: 'novacron_host_silent_seconds', help: 'Time since a host\'s last heartbeat',
      ...perHost(({ silentForMs }) => silentForMs / 1_000) },
    { name: 'novacron_host_check_failing', labelNames: ['host', 'check'],
      help: '1 for each health check that a host reports as failing',
      samples: ({ hosts }) => hosts.flatMap(({ facts, problems = [] }) =>
        problems.map(({ check }): Sample => [{ host: facts.name, check }, 1])) },
    { name: 'novacron_host_edge', help: '1 for an edge host, which may be offline for long',
      ...perHost(({ facts }) => Number(isEdge(facts))) },
    { name: 'novacron_host_cordoned', help: '1 while a host accepts no new VMs',
      ...perHost(({ cordoned }) => Number(cordoned)) },
    { name: 'novacron_host_memory_bytes', help: 'Memory that a host has for guests',
      ...perHost(({ facts }) => facts.memoryBytes) },
    { name: 'novacron_host_memory_assigned_bytes',
      help: 'Memory of the VMs that should run on a host',
      ...assigned('memoryBytes') },
    { name: 'novacron_host_vcpus_assigned', help: 'vCPUs of the VMs that should run on a host',
      ...assigned('vcpuCount') },
    { name: 'novacron_cluster_vms', labelNames: ['state'],
      help: 'VMs by their state in `novacron vm list`',
      samples: ({ vms }) => [...commonStates.map((state): Sample => [{ state }, 0]),
        ...vms.map(({ state }): Sample => [{ state }, 1])] },
    { name: 'novacron_cloud_vms', labelNames: ['cloud', 'instance_type'],
      help: 'VMs of this cluster that are in a cloud',
      samples: ({ vms }) => vms.flatMap(({ entry: { cloud } }): Sample[] =>
        (cloud ? [[{ cloud: cloud.cloud, instance_type: cloud.instanceType }, 1]] : [])) },
    { name: 'novacron_cloud_moves_open', help: 'VMs on their way to or from a cloud',
      samples: ({ vms }) => [[{}, vms.filter(({ entry }) => entry.cloudMove).length]] },
    { name: 'novacron_edge_commands', labelNames: ['host', 'state'],
      help: 'Commands that wait for an edge host (`pending`), or have `failed` there',
      samples: ({ vms }) => vms.flatMap(({ entry: { pending, owner } }): Sample[] => (pending
        ? [[{ host: owner ?? '', state: pending.failure ? 'failed' : 'pending' }, 1]] : [])) },
    ...healthMetrics,
    { name: 'novacron_vm_starting', labelNames: ['vm', 'host'],
      help: '1 for each VM that should run on a responsive host but has not started',
      samples: ({ vms }) => vms.filter(({ state }) => state === 'starting')
        .map(({ entry }) => [{ vm: entry.vm, host: entry.owner ?? '' }, 1]) },
    { name: 'novacron_vm_on_libvirt', labelNames: ['vm', 'host', 'domain'],
      help: '1 for each protected VM that libvirt manages',
      samples: ({ vms }) => vms.flatMap(({ entry: { vm, libvirt } }): Sample[] =>
        (libvirt ? [[{ vm, host: libvirt.host, domain: libvirt.domain }, 1]] : [])) },
    { name: 'novacron_vm_unsettled', labelNames: ['vm'],
      help: '1 for each VM whose migration has committed but is not settled',
      samples: ({ vms }) => vms.filter(({ entry }) => entry.phase === 'unsettled')
        .map(({ entry }) => [{ vm: entry.vm }, 1]) },
  ]);
}
