/**
 * Queries a running VMM for its actual configuration, and finds what keeps the direct engine from
 * migrating it exactly (`exactnessObstacles`). The target is built from these replies. Only facts
 * that a VMM cannot know (segments, addresses, boot method) come from the spec.
 */
import { statfs } from 'node:fs/promises';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import {
  addedCpuFlags, hardwareNeeds, hardwareOf, runnerFeatures,
} from '../../contracts/guest/hardware.ts';
import type { HostName, Incarnation } from '../../contracts/identity.ts';
import {
  sharedDisks, type DiskSpec, type RunningDisk, type RunningVm, type VmSpec,
} from '../../contracts/runner.ts';
import { diskFileNode, diskNode } from './command-line.ts';
import { formatNodeOf } from './disk/allocation.ts';
import {
  agentDevices, devicesOf, diskDevice, firstDiskSlot, seedDevice,
} from './hardware/devices.ts';
import { QmpRefusal, type QmpClient } from './qmp/client.ts';
import {
  blockNodesReply,
  cpuExpansionReply,
  cpusReply,
  memoryBackendsReply,
  pciReply,
  qomListReply,
  statusReply,
  textReply,
  virtioStatusReply,
} from './qmp/replies.ts';
import { runStateOf } from './vm-monitor.ts';

type BlockNode = z.infer<typeof blockNodesReply>[number];

/** The VMM's raw replies. */
export interface VmmFacts {
  readonly status: string;
  readonly machineType: string;
  readonly cpuTypes: readonly string[];
  readonly cpuFlags: readonly string[];
  readonly cpuFlagsOff: readonly string[];
  readonly cpuVendor: string;
  readonly nicOffloads: readonly string[];
  readonly backends: readonly MemoryBackend[];
  readonly machineBackend: string;
  readonly nodes: readonly BlockNode[];
  /** Ids and QOM types of the devices plugged by us or by anybody else. */
  readonly devices: readonly { readonly id: string; readonly type: string }[];
  readonly slots: Readonly<Record<string, number>>;
}
/** A memory backend as it was really made. */
export interface MemoryBackend {
  readonly id: string;
  readonly type: string;
  readonly sizeBytes: number;
  readonly share: boolean;
  /** Null for a backend without a file of its own. */
  readonly path: string | null;
  readonly hugePages: boolean;
}

/** File system type of hugetlbfs in statfs(2). */
const hugetlbfsMagic = 0x958458f6;
const anyProperty = z.unknown();

type FixedFacts = Pick<
  VmmFacts, 'machineType' | 'machineBackend' | 'cpuFlags' | 'cpuFlagsOff' | 'cpuVendor'>;
/** These never change in a VMM, and reading them takes most of an inspection's time. */
const fixedFacts = new WeakMap<QmpClient, FixedFacts>();

export const wasInspected = (qmp: QmpClient): boolean => fixedFacts.has(qmp);

const readText = (qmp: QmpClient, path: string, property: string): Promise<string> =>
  qmp.execute('qom-get', { arguments: { path, property }, reply: textReply });

async function readFixedFacts(
  qmp: QmpClient, cpuModel: string, cpuPath: string, addedFlags: readonly string[],
): Promise<FixedFacts> {
  const [machine, backend, cpuVendor, flags] = await Promise.all([
    readText(qmp, '/machine', 'type'), readText(qmp, '/machine', 'memory-backend'),
    readText(qmp, cpuPath, 'vendor'), readCpuFlags(qmp, cpuModel, cpuPath, addedFlags),
  ]);
  return {
    ...flags, cpuVendor,
    machineType: machine.replace(/-machine$/, ''), machineBackend: backend.split('/').at(-1) ?? '',
  };
}

/** Reads the facts; all questions of one step are sent at once. Too slow for the blackout. */
export async function readFacts(
  qmp: QmpClient, addedFlags: readonly string[] = [],
): Promise<VmmFacts> {
  const list = (path: string): Promise<z.infer<typeof qomListReply>> =>
    qmp.execute('qom-list', { arguments: { path }, reply: qomListReply });
  const [status, cpus, memory, nodes, named, anonymous, pci] = await Promise.all([
    qmp.execute('query-status', { reply: statusReply }),
    qmp.execute('query-cpus-fast', { reply: cpusReply }),
    qmp.execute('query-memdev', { reply: memoryBackendsReply }),
    qmp.execute('query-named-block-nodes', { arguments: { flat: true }, reply: blockNodesReply }),
    list('/machine/peripheral'),
    list('/machine/peripheral-anon'),
    qmp.execute('query-pci', { reply: pciReply }),
  ]);
  const [cpuTypes, offloads, backends] = await Promise.all([
    Promise.all(cpus.map(async (cpu) =>
      (await readText(qmp, cpu['qom-path'], 'type')).replace(/-x86_64-cpu$/, ''))),
    Promise.all(named.filter(({ type }) => type === 'child<virtio-net-pci>')
      .map(({ name }) => readNicOffloads(qmp, name))),
    Promise.all(memory.map((backend) => readBackend(qmp, backend))),
  ]);
  const fixed = fixedFacts.get(qmp)
    ?? await readFixedFacts(qmp, cpuTypes[0] ?? '', cpus[0]?.['qom-path'] ?? '', addedFlags);
  fixedFacts.set(qmp, fixed);
  return {
    ...fixed,
    status: status.status,
    cpuTypes,
    nicOffloads: [...new Set(offloads.flat())],
    backends,
    nodes,
    devices: [...named, ...anonymous].flatMap(({ name, type }) => {
      const child = /^child<(.+)>$/.exec(type)?.[1];
      return child === undefined ? [] : [{ id: name, type: child }];
    }),
    slots: Object.fromEntries(pci.flatMap((bus) => bus.devices).map((d) => [d.qdev_id, d.slot])),
  };
}

async function readBackend(
  qmp: QmpClient,
  memory: z.infer<typeof memoryBackendsReply>[number],
): Promise<MemoryBackend> {
  const id = memory.id ?? '';
  const path = `/objects/${id}`;
  const type = await readText(qmp, path, 'type');
  const file = type === 'memory-backend-file' ? await readText(qmp, path, 'mem-path') : null;
  const system = file === null ? null : await statfs(file).catch(() => null);
  return {
    id,
    type,
    sizeBytes: memory.size,
    share: memory.share,
    path: file,
    hugePages: system?.type === hugetlbfsMagic,
  };
}

/** Properties of a CPU object that are switches of ours, not features a guest can see. */
const notFlags = new RegExp(
  '^(hot|x-|fill-mtrr|full-cpuid|legacy-|host-cache|unavailable|(realized|check|enforce|kvm' +
    '|migratable|memory|start-powered-off|l3-cache|tcg-cpuid|vmware-cpuid-freq|cpuid-0xb|lmce|pmu' +
    '|enable-pmu|crash-information)$)',
);

/**
 * Flags that the CPU really has. Only those of its model and those that the spec adds are asked
 * for, because QEMU takes a millisecond of the guest's time for each answer.
 */
async function readCpuFlags(
  qmp: QmpClient, model: string, path: string, addedFlags: readonly string[],
): Promise<Pick<VmmFacts, 'cpuFlags' | 'cpuFlagsOff'>> {
  const flags = inOneSpelling([...(await readModel(qmp, model)).flags, ...addedFlags]);
  const values = await Promise.all(flags.map((property) =>
    qmp.execute('qom-get', { arguments: { path, property }, reply: anyProperty })));
  return {
    cpuFlags: flags.filter((_, index) => values[index] === true),
    cpuFlagsOff: flags.filter((_, index) => values[index] === false),
  };
}

/** The flags and vendor of a CPU model. For `max`, those that the host supports. */
export async function readModel(
  qmp: QmpClient, name: string,
): Promise<{ readonly flags: readonly string[]; readonly vendor: string | null }> {
  const { model: { props = {} } } = await qmp.execute('query-cpu-model-expansion', {
    arguments: { type: 'full', model: { name } },
    reply: cpuExpansionReply,
  });
  return {
    flags: inOneSpelling(Object.keys(props)
      .filter((flag) => props[flag] === true && !notFlags.test(flag))),
    vendor: typeof props['vendor'] === 'string' ? props['vendor'] : null,
  };
}

/** QEMU keeps old spellings with '_' as aliases. */
const inOneSpelling = (flags: readonly string[]): string[] =>
  [...new Set(flags.map((flag) => flag.replaceAll('_', '-')))].sort();

/**
 * The offloads of a network card that need support from the host's tap: those that the guest's
 * driver has accepted, or before that, all that are offered.
 */
export async function readNicOffloads(qmp: QmpClient, device: string): Promise<string[]> {
  const status = await qmp.execute('x-query-virtio-status', {
    arguments: { path: `/machine/peripheral/${device}/virtio-backend` }, reply: virtioStatusReply,
  }).catch((error: unknown) => {
    // The command is marked unstable, and a later QEMU may drop it.
    if (error instanceof QmpRefusal) return null;
    throw error;
  });
  const accepted = status?.['guest-features']['dev-features'] ?? [];
  return (accepted.length > 0 ? accepted : status?.['host-features']['dev-features'] ?? [])
    .flatMap((text) => /^VIRTIO_NET_F_(\w*(?:USO|TUNNEL)\w*)/.exec(text)?.[1] ?? []);
}

/** Facts about the VMM that it cannot report itself. */
export interface VmmPlace {
  readonly host: HostName;
  readonly incarnation: Incarnation;
  readonly vmmPid: number;
  readonly qemuVersion: string;
  readonly spec: VmSpec;
  readonly generationId?: string | undefined;
}

/** The running VM in the contract's form. Pure. */
export function describeRunning(facts: VmmFacts, place: VmmPlace): RunningVm {
  const { spec, generationId } = place;
  const features = hardwareNeeds(spec).filter((need) => runnerFeatures.includes(need));
  const variables = facts.nodes.find((node) => node['node-name'] === 'firmware-vars');
  const backend = facts.backends.find((candidate) => candidate.id === facts.machineBackend);
  return {
    version: 1,
    name: spec.name,
    host: place.host,
    runState: runStateOf(facts.status),
    incarnation: place.incarnation,
    vmmPid: place.vmmPid,
    qemuVersion: place.qemuVersion,
    machineType: facts.machineType,
    cpuModel: facts.cpuTypes[0] ?? '',
    vcpuCount: facts.cpuTypes.length,
    memoryBytes: backend?.sizeBytes ?? 0,
    disks: withVolumes(describeDisks(facts, spec), spec),
    // Not the address that the guest has set: the target's NIC gate would admit it.
    nics: spec.nics,
    boot: spec.boot,
    failover: spec.failover,
    ...(spec.autonomy === undefined ? {} : { autonomy: spec.autonomy }),
    ...(spec.pageGroup === undefined ? {} : { pageGroup: spec.pageGroup }),
    ...(spec.firewall && { firewall: spec.firewall }),
    ...(facts.devices.some(({ id }) => id === agentDevices.port) ? { guestAgent: true } : {}),
    ...(features.length > 0 && { hardware: hardwareOf(spec) }),
    ...(generationId === undefined ? {} : { generationId }),
    cpuFlags: [...features, ...facts.cpuFlags],
    cpuFlagsOff: facts.cpuFlagsOff,
    cpuVendor: facts.cpuVendor,
    nicOffloads: facts.nicOffloads,
    ...(variables === undefined ? {} : { firmwareVarsBytes: variables.image['virtual-size'] }),
    exactnessObstacles: [...directIo(facts), ...nesting(spec), ...obstacles(facts, spec)],
    streamObstacles: obstacles(facts, spec),
    balloon: hasBalloon(facts),
  };
}

/** Disks in the order of their PCI slots, which is the order that the target plugs them in. */
function describeDisks(facts: VmmFacts, spec: VmSpec): readonly RunningDisk[] {
  const nodes = new Map(facts.nodes.map((node) => [node['node-name'], node]));
  const found = facts.nodes.flatMap((top): readonly (RunningDisk & { slot: number })[] => {
    const name = /^disk-([a-z][a-z0-9]*)$/.exec(top['node-name'])?.[1];
    if (name === undefined) return [];
    const node = formatNodeOf(facts.nodes, name) ?? top;
    const file = nodes.get(diskFileNode(name));
    const { 'actual-size': actualBytes, 'virtual-size': sizeBytes, snapshots = [] } = node.image;
    if (node.drv !== 'raw' && node.drv !== 'qcow2') {
      throw new CodedError('preflight/layout', `disk ${name} is ${node.drv}`);
    }
    return [
      {
        name,
        nodeName: diskNode(name),
        format: node.drv,
        sizeBytes,
        ...(actualBytes === undefined ? {} : { allocatedBytes: Math.min(actualBytes, sizeBytes) }),
        ...(snapshots.length === 0 ? {} : { snapshots: snapshots.map((one) => one.name) }),
        path: file?.file ?? node.file,
        buffered: file !== undefined && !file.cache.direct,
        slot: facts.slots[diskDevice(name)]
          ?? firstDiskSlot + spec.disks.findIndex((disk) => disk.name === name),
      },
    ];
  });
  return found.sort((a, b) => a.slot - b.slot).map(({ slot: _slot, ...disk }) => disk);
}

/** Which of them are on volume servers; the VMM knows its own socket only. */
function withVolumes(disks: readonly RunningDisk[], spec: VmSpec): readonly RunningDisk[] {
  const volumes = new Map(sharedDisks(spec).map(({ name, volume }) => [name, volume]));
  return disks.map((disk) => {
    const shared = volumes.get(disk.name);
    return shared === undefined ? disk : { ...disk, shared };
  });
}

/** Devices whose DMA or second mapping of guest memory dirty tracking can't see. */
const unseenDevices =
  /^(vfio|vhost-user|vhost-vsock|vhost-scsi|ivshmem|x-pci-proxy|cxl|intel-iommu)/;
/** Memory besides the one backend: not tracked, not moved. */
const otherMemory = /^(pc-dimm|nvdimm|virtio-mem|virtio-pmem)/;
const ours = /^(virtio-blk-pci|virtio-net-pci)$/;

const hasBalloon = (facts: VmmFacts): boolean =>
  facts.devices.some(({ type }) => type.startsWith('virtio-balloon'));

/** QEMU knows what such a disk writes into memory; dirty tracking from outside does not. */
const directIo = ({ nodes }: VmmFacts): readonly string[] => nodes
  .filter(({ cache }) => cache.direct)
  .map((node) => `block node ${node['node-name']} uses O_DIRECT`);

/** KVM keeps pages of a nested guest mapped, and writes them without a page fault. */
const nesting = (spec: VmSpec): readonly string[] => addedCpuFlags(spec)
  .filter((flag) => flag === 'vmx' || flag === 'svm')
  .map((flag) => `nested virtualization (+${flag}) writes memory unseen`);

/** What a target would not be built with, whichever engine fills it. */
function obstacles(facts: VmmFacts, spec: VmSpec): readonly string[] {
  const found: string[] = [];
  const backend = facts.backends.find((candidate) => candidate.id === facts.machineBackend);
  if (backend === undefined) found.push('guest memory has no backend object');
  for (const { id, type, share, hugePages } of facts.backends) {
    if (type !== 'memory-backend-file') found.push(`memory ${id} is ${type}, not a named file`);
    if (!share) found.push(`memory ${id} is private to the VMM`);
    if (id !== facts.machineBackend) found.push(`memory ${id} is a second backend`);
    if (hugePages) found.push(`memory ${id} is of huge pages (hugetlbfs), never moved so far`);
  }
  for (const node of facts.nodes) {
    if (node.image['backing-filename'] !== undefined) {
      found.push(`block node ${node['node-name']} has a backing file`);
    }
  }
  const planned = new Map(devicesOf(spec).map(({ id, driver }) => [id, driver]));
  for (const { id, type } of facts.devices) {
    if (type === 'nvme') {
      found.push(`QEMU cannot migrate NVMe (device ${id}); stop the VM to migrate it offline`);
    } else if (unseenDevices.test(type)) found.push(`device ${id} (${type}) writes memory unseen`);
    else if (otherMemory.test(type)) found.push(`device ${id} (${type}) is memory of its own`);
    else if (planned.get(id) === type) continue;
    else if (!ours.test(type)) found.push(`device ${id} (${type}) is unknown to the target`);
  }
  return [...found, ...misplaced(facts, spec)];
}

/**
 * The target plugs by index; a device that sits elsewhere would make the device state fail there.
 */
function misplaced(facts: VmmFacts, spec: VmSpec): readonly string[] {
  const disks = describeDisks(facts, spec).map((disk): DiskSpec => (
    { ...spec.disks.find(({ name }) => name === disk.name), ...emptyDiskLike(disk) }));
  const optional = [seedDevice(spec).id, agentDevices.bus].filter((id) => !(id in facts.slots));
  return devicesOf({ ...spec, disks }).flatMap(({ id, addr }) =>
    (addr === undefined || optional.includes(id) || facts.slots[id] === Number(addr) ? []
      : [`device ${id} sits at slot ${facts.slots[id] ?? '?'}, not ${Number(addr)}`]));
}

const emptyDiskLike = ({ name, format, sizeBytes, shared }: RunningDisk): DiskSpec =>
  ({ name, format, sizeBytes, sourceImage: null, volume: shared ?? 'local' });

/** Returns the spec of an equal VMM on another host, with empty disks. Pure. */
export function specOfRunning(running: RunningVm): VmSpec {
  return {
    // Another host sends this, and keys such as `sourceState` name files of this one.
    ...hardwareOf({ ...running.hardware?.machine, disks: [], boot: running.boot }).machine,
    version: 1,
    name: running.name,
    vcpuCount: running.vcpuCount,
    memoryBytes: running.memoryBytes,
    machineType: running.machineType,
    cpuModel: running.cpuModel,
    disks: running.disks.map((disk, index) =>
      ({ ...running.hardware?.disks[index], ...emptyDiskLike(disk) })),
    nics: [...running.nics],
    boot: running.boot,
    failover: running.failover,
    ...(running.autonomy === undefined ? {} : { autonomy: running.autonomy }),
    ...(running.pageGroup === undefined ? {} : { pageGroup: running.pageGroup }),
    ...(running.firewall && { firewall: running.firewall }),
    ...(running.guestAgent === undefined ? {} : { guestAgent: running.guestAgent }),
  };
}
