/** Images, instances, volumes and snapshots, after the EC2 API Reference. */
import { copyFile, digestBlocks } from '../disk-files.ts';
import { refuse } from '../world.ts';
import { blockBytes, gib, newId } from './account.ts';
import type { Account, Resource, Tag } from './account.ts';
import { isReachable } from './network.ts';
import { describer, tokenMismatch } from './query.ts';
import type { Action, Query } from './query.ts';

/** The families' sizes, as vCPUs and GiB of memory. */
const families = {
  t3: {
    nano: [2, 0.5], micro: [2, 1], small: [2, 2], medium: [2, 4], large: [2, 8], xlarge: [4, 16],
  },
  m5: { 'large': [2, 8], 'xlarge': [4, 16], '2xlarge': [8, 32], '4xlarge': [16, 64] },
  c5: { large: [2, 4], xlarge: [4, 8] }, r5: { large: [2, 16], xlarge: [4, 32] },
};
const types = Object.entries(families).flatMap(([family, sizes]) => Object.entries(sizes)
  .map(([size, [vcpus = 0, memoryGib = 0]]) => ({ name: `${family}.${size}`, vcpus, memoryGib })));

type Instance = Resource<'instance'>;

const invalid = (message: string): never => refuse(400, 'InvalidParameterValue', message);
const stateOf = ({ end, machine }: Instance): string =>
  end ?? (machine.power === 'starting' ? 'pending' : machine.power);

function checkRoom(account: Account, vcpus: number): void {
  const { hasCapacity, vcpuQuota } = account.world.faults;
  const used = account.liveInstances().filter(({ machine }) => machine.power !== 'stopped')
    .reduce((sum, instance) => sum + instance.vcpus, 0);
  if (used + vcpus > vcpuQuota) refuse(400, 'VcpuLimitExceeded', `Your vCPU limit is ${vcpuQuota}`);
  if (!hasCapacity) refuse(500, 'InsufficientInstanceCapacity', 'There is not enough capacity');
}

export interface Launch {
  readonly type: string;
  readonly nicId: string;
  readonly isUefi: boolean;
  /** The root device first. */
  readonly disks: {
    device: string; file: string; sizeGib: number; lineage: string; deletesWithVm: boolean;
  }[];
  tags(kind: 'instance' | 'volume'): Tag[];
}

export function launch(account: Account, { type, nicId, isUefi, disks, tags }: Launch):
Instance {
  const { world } = account;
  const { vcpus } = types.find(({ name }) => name === type) ?? invalid(`Invalid type '${type}'`);
  checkRoom(account, vcpus);
  const volumes = disks.map(({ sizeGib, lineage, ...disk }) => ({
    ...disk, from: disk.file,
    ...account.add('volume', { sizeGib, lineage, file: world.newPath() }, tags('volume')),
  }));
  const id = newId('instance');
  const machine = world.addMachine(id, {
    isUefi, disks: volumes.map(({ file }) => file), isReachable: () => isReachable(account, nicId),
  });
  void machine.start(world.later(() =>
    Promise.all(volumes.map(({ from, file, sizeGib }) => copyFile(from, file, sizeGib * gib)))));
  const root = disks[0]?.device ?? '';
  return account.add('instance',
    { type, vcpus, nicId, machine, volumes, root, end: null }, tags('instance'), id);
}

function run(account: Account, query: Query): Instance {
  const image = account.get('image', query.get('ImageId'));
  if (!image.isHvm || !image.hasEna) {
    refuse(400, 'InvalidParameterCombination', 'This type needs an x86_64 HVM image with ENA');
  }
  if (query.require('MinCount') !== '1' || query.require('MaxCount') !== '1') invalid('One NIC');
  const nicId =
    account.get('network-interface', query.require('NetworkInterface.1.NetworkInterfaceId')).id;
  if (account.liveInstances().some((instance) => instance.nicId === nicId)) {
    refuse(400, 'InvalidNetworkInterface.InUse', `Interface: [${nicId}] in use.`);
  }
  return launch(account, {
    type: query.require('InstanceType'), nicId,
    isUefi: image.isUefi, tags: query.tags,
    disks: image.mappings
      .toSorted((a, b) => +(b.device === image.root) - +(a.device === image.root))
      .map((mapping) => ({ ...account.get('snapshot', mapping.snapshotId), ...mapping })),
  });
}

const registerImage: Action = (account, query) => {
  const [name, root] = [query.require('Name'), query.require('RootDeviceName')];
  if (account.all('image').some((image) => image.name === name)) {
    refuse(400, 'InvalidAMIName.Duplicate', `AMI name ${name} is already in use`);
  }
  const mappings = query.list('BlockDeviceMapping').map((mapping) => {
    const { id, state } = account.get('snapshot', mapping.get('Ebs.SnapshotId'));
    if (state !== 'completed') refuse(400, 'IncorrectState', `Snapshot ${id} is ${state}`);
    const device = mapping.require('DeviceName');
    const deletes = mapping.get('Ebs.DeleteOnTermination') ?? String(device === root);
    return { device, snapshotId: id, deletesWithVm: deletes === 'true' };
  });
  if (!mappings.some(({ device }) => device === root)) invalid('The root device has no snapshot');
  return {
    imageId: account.add('image', {
      name, root, mappings, isUefi: query.get('BootMode') === 'uefi',
      hasEna: query.get('EnaSupport') === 'true',
      isHvm: query.get('VirtualizationType') === 'hvm' && query.get('Architecture') === 'x86_64',
    }, query.tags('image')).id,
  };
};

const createSnapshots: Action = (account, query) => {
  const { world } = account;
  const { machine, volumes } =
    account.get('instance', query.get('InstanceSpecification.InstanceId'));
  const copies = volumes
    .map(({ id }) => ({ volume: account.get('volume', id), file: world.newPath() }));
  const filled = machine.snapshot(copies.map(({ volume, file }) => [volume.file, file]));
  return {
    snapshotSet: copies.map(({ volume: { id: volumeId, sizeGib, lineage }, file }) => {
      const snapshot = account.add('snapshot', {
        file, sizeGib, lineage, volumeId, filled, state: 'pending', written: null,
        undefinedBlocks: 0, digests: new Map(),
      }, query.tags('snapshot'));
      void world.later(async () => {
        await filled;
        snapshot.digests = await digestBlocks(file, blockBytes);
        snapshot.state = 'completed';
      });
      return { snapshotId: snapshot.id, volumeId, state: 'pending' };
    }),
  };
};

function target(account: Account, query: Query, ...states: string[]): Instance {
  const instance = account.get('instance', query.get('InstanceId.1'));
  return states.includes(stateOf(instance)) ? instance
    : refuse(400, 'IncorrectInstanceState', `${instance.id} is ${stateOf(instance)}`);
}

const holderOf = (account: Account, volumeId: string): string => account.liveInstances()
  .find(({ volumes }) => volumes.some(({ id }) => id === volumeId))?.id ?? '';

export const computeActions: Record<string, Action> = {
  DescribeInstanceTypes(account, query) {
    const { items, next } = account.world.page(types, query.get('NextToken'));
    return {
      nextToken: next,
      instanceTypeSet: items.map(({ name, vcpus, memoryGib }) => ({
        instanceType: name, hypervisor: 'nitro', supportedBootModes: ['legacy-bios', 'uefi'],
        vCpuInfo: { defaultVCpus: vcpus }, memoryInfo: { sizeInMiB: memoryGib * 1024 },
      })),
    };
  },

  RegisterImage: registerImage,
  DescribeImages: describer('image', 'imagesSet', ({ id, name }) =>
    [{ imageId: id, name, imageState: 'available' }, { 'image-id': id, name }]),
  DeregisterImage(account, query) {
    account.delete(account.get('image', query.get('ImageId')));
    return { return: true };
  },

  RunInstances: (account, query) => account.once(query.get('ClientToken'), query, tokenMismatch,
    () => ({ instancesSet: [{ instanceId: run(account, query).id }] })),
  DescribeInstances: describer('instance', 'reservationSet', (vm, account) => [{
    instanceId: vm.id, instanceType: vm.type, instanceState: { name: stateOf(vm) },
    rootDeviceName: vm.root, cpuOptions: { coreCount: vm.vcpus / 2, threadsPerCore: 2 },
    currentInstanceBootMode: vm.machine.spec.isUefi ? 'uefi' : 'legacy-bios',
    privateIpAddress: account.all('network-interface').find(({ id }) => id === vm.nicId)?.address,
    // The API promises no order.
    blockDeviceMapping: vm.volumes.toReversed()
      .map(({ device, id }) => ({ deviceName: device, ebs: { volumeId: id } })),
  }, { 'instance-id': vm.id, 'instance-state-name': stateOf(vm) }]),
  GetConsoleOutput(account, query) {
    const { machine } = account.get('instance', query.get('InstanceId'));
    const output = query.get('Latest') === 'true' ? machine.console().subarray(-65_536) : undefined;
    return { output: output?.toString('base64') };
  },
  StopInstances(account, query) {
    const { machine } = target(account, query, 'running', 'stopping', 'stopped');
    void machine.stop(query.get('Force') === 'true');
    return {};
  },
  StartInstances(account, query) {
    const { machine, vcpus } = target(account, query, 'stopped', 'pending', 'running');
    if (machine.power === 'stopped') checkRoom(account, vcpus);
    void machine.start(account.world.later(() => undefined));
    return {};
  },
  TerminateInstances(account, query) {
    const instance = account.get('instance', query.get('InstanceId.1'));
    if (instance.end !== null) return {};
    instance.end = 'shutting-down';
    void account.world.later(async () => {
      await instance.machine.stop(true);
      for (const volume of instance.volumes) if (volume.deletesWithVm) account.delete(volume);
      instance.end = 'terminated';
    });
    return {};
  },

  DescribeVolumes: describer('volume', 'volumeSet', ({ id, sizeGib }, account) => {
    const holder = holderOf(account, id);
    const status = holder === '' ? 'available' : 'in-use';
    return [{ volumeId: id, size: sizeGib, status },
      { 'volume-id': id, status, 'attachment.instance-id': holder }];
  }),
  DeleteVolume(account, query) {
    const volume = account.get('volume', query.get('VolumeId'));
    if (holderOf(account, volume.id) !== '') refuse(400, 'VolumeInUse', `${volume.id} is attached`);
    account.delete(volume);
    return { return: true };
  },

  CreateSnapshots: createSnapshots,
  DescribeSnapshots: describer('snapshot', 'snapshotSet', (snapshot) => [{
    snapshotId: snapshot.id, status: snapshot.state, volumeSize: snapshot.sizeGib,
    volumeId: snapshot.volumeId ?? 'vol-ffffffff',
    startTime: new Date(snapshot.createdMs).toISOString(),
  }, { 'snapshot-id': snapshot.id }]),
  DeleteSnapshot(account, query) {
    const snapshot = account.get('snapshot', query.get('SnapshotId'));
    const image = account.all('image')
      .find(({ mappings }) => mappings.some(({ snapshotId }) => snapshotId === snapshot.id));
    if (image) refuse(400, 'InvalidSnapshot.InUse', `${snapshot.id} is in use by ${image.id}`);
    account.delete(snapshot);
    return { return: true };
  },
};
