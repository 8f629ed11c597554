/** EC2 instances: preparation, launch and power. */
import type { Instance, _InstanceType } from '@aws-sdk/client-ec2';
import type {
  CloudVm, Power, PrepareRequest, PreparedVm,
} from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { gib } from '../../contracts/units.ts';
import { nameOf } from '../naming.ts';
import { ifFound, present, shutdownMsMax } from '../session.ts';
import { list, named, tagged, where } from './account.ts';
import type { Aws } from './account.ts';
import { closedGroup, configuredSubnet } from './network.ts';

/** The root device, then /dev/sdf to /dev/sdz. */
export const disksMax = 22;
const deviceName = (index: number): string =>
  (index === 0 ? '/dev/xvda' : `/dev/sd${String.fromCharCode(101 + index)}`);

const powers: Record<string, Power> = {
  'pending': 'starting', 'running': 'running', 'stopping': 'stopping', 'shutting-down': 'stopping',
  'stopped': 'stopped',
};

/** Undefined once it is terminated. */
export const findInstance = async (aws: Aws, id: string): Promise<Instance | undefined> =>
  (await list.instances(aws, where('instance-id', id)))
    .find(({ State }) => State?.Name !== 'terminated');

export async function requireInstance(aws: Aws, id: string): Promise<Instance> {
  const instance = await findInstance(aws, id);
  if (instance !== undefined) return instance;
  throw new CloudError('not-found', `instance ${id} is not in ${aws.config.region}`);
}

/** Volume ids, the root volume first. */
export const volumesOf = ({ BlockDeviceMappings = [], RootDeviceName }: Instance): string[] =>
  BlockDeviceMappings
    .map(({ DeviceName = '', Ebs }) =>
      ({ order: DeviceName === RootDeviceName ? '' : DeviceName, id: Ebs?.VolumeId ?? '' }))
    .sort((a, b) => a.order.localeCompare(b.order)).map(({ id }) => id);

export async function describe(aws: Aws, id: string): Promise<CloudVm | null> {
  const instance = await findInstance(aws, id);
  if (instance === undefined) return null;
  const volumes = await list.volumes(aws, where('attachment.instance-id', id));
  return {
    id, power: powers[instance.State?.Name ?? ''] ?? 'starting',
    instanceType: instance.InstanceType ?? '',
    firmware: instance.CurrentInstanceBootMode === 'uefi' ? 'uefi' : 'bios',
    diskBytes: volumesOf(instance).map((volume) =>
      (volumes.find(({ VolumeId }) => VolumeId === volume)?.Size ?? 0) * gib),
    privateAddress: instance.PrivateIpAddress ?? null,
  };
}

async function registerImage(aws: Aws, { key, firmware, disks }: PrepareRequest): Promise<string> {
  const Name = nameOf(aws.config.owner, key, 'image');
  const find = async () => (await list.images(aws, where('name', Name)))[0];
  await aws.session.findOrCreate('RegisterImage', find, (abortSignal) => aws.ec2.registerImage({
    Name, Architecture: 'x86_64', VirtualizationType: 'hvm', EnaSupport: true, ImdsSupport: 'v2.0',
    BootMode: firmware === 'uefi' ? 'uefi' : 'legacy-bios', RootDeviceName: deviceName(0),
    BlockDeviceMappings: disks.map(({ id }, index) => ({
      DeviceName: deviceName(index),
      Ebs: { SnapshotId: id, VolumeType: 'gp3', DeleteOnTermination: true },
    })),
    TagSpecifications: tagged(aws, key, 'image'),
  }, { abortSignal }));
  return await aws.session.until(`image ${Name}`, async () => {
    const { State = 'pending', ImageId, StateReason } = await find() ?? {};
    if (State === 'pending' || State === 'available') return State === 'available' && ImageId;
    throw new CloudError('rejected', `image ${Name} is ${State}: ${StateReason?.Message ?? ''}`);
  });
}

export async function prepare(aws: Aws, request: PrepareRequest): Promise<PreparedVm> {
  const { session, ec2, config } = aws;
  const { key, network } = request;
  const image = await registerImage(aws, request);
  const firewall = network?.firewall
    ?? await closedGroup(aws, key, present((await configuredSubnet(aws)).VpcId, 'the VPC id'));
  const created = await session.change('CreateNetworkInterface', (abortSignal) =>
    ec2.createNetworkInterface({
      SubnetId: network?.subnet ?? config.subnet, Groups: [firewall],
      ClientToken: nameOf(config.owner, key, 'nic'),
      TagSpecifications: tagged(aws, key, 'network-interface'),
    }, { abortSignal }));
  const nic = present(created.NetworkInterface?.NetworkInterfaceId, 'the interface id');
  // From here on, a NIC that is not listed has been deleted.
  await session.until(`network interface ${nic}`, async () =>
    (await list.nics(aws, where('network-interface-id', nic)))[0], shutdownMsMax);
  return { ...request, parts: { image, nic } };
}

async function awaitRunning(aws: Aws, id: string): Promise<void> {
  await aws.session.until(`instance ${id} to run`, async () => {
    const [{ State, StateReason } = {}] = await list.instances(aws, where('instance-id', id));
    if (State === undefined || State.Name === 'pending') return false;
    if (State.Name === 'running') return true;
    throw new CloudError(/Capacity/.test(StateReason?.Code ?? '') ? 'capacity' : 'rejected',
      `instance ${id} is ${State.Name}: ${StateReason?.Message ?? 'no reason'}`);
  }, shutdownMsMax);
}

export async function launch(aws: Aws, { key, instanceType, parts }: PreparedVm): Promise<CloudVm> {
  const { Instances } = await aws.session.change('RunInstances', (abortSignal) =>
    aws.ec2.runInstances({
      ImageId: parts['image'], InstanceType: instanceType as _InstanceType,
      MinCount: 1, MaxCount: 1, ClientToken: nameOf(aws.config.owner, key, 'instance'),
      NetworkInterfaces: [{ DeviceIndex: 0, NetworkInterfaceId: parts['nic'] }],
      TagSpecifications: tagged(aws, key, 'instance', 'volume'),
    }, { abortSignal }));
  const id = present(Instances?.[0]?.InstanceId, 'the instance id');
  await awaitRunning(aws, id);
  return present(await describe(aws, id), `instance ${id}`);
}

export async function terminate(aws: Aws, id: string): Promise<void> {
  await aws.session.change('TerminateInstances', (abortSignal) =>
    aws.ec2.terminateInstances({ InstanceIds: [id] }, { abortSignal }));
  await aws.session.until(`instance ${id} to terminate`, async () =>
    await findInstance(aws, id) === undefined);
}

/** No instance can start without the NIC, and EC2 refuses to delete one that is attached. */
export async function revoke(aws: Aws, { key, parts }: PreparedVm): Promise<void> {
  await aws.session.until(`the launch of ${key.name} to settle`, async () => {
    for (const { InstanceId = '', State } of
      await list.instances(aws, named(aws, key, 'instance'))) {
      if (State?.Name !== 'terminated') await terminate(aws, InstanceId);
    }
    return await ifFound(aws.session.change('DeleteNetworkInterface', (abortSignal) =>
      aws.ec2.deleteNetworkInterface({ NetworkInterfaceId: parts['nic'] }, { abortSignal })
        .then(() => true, (error: Error) => {
          if (/InUse/.test(error.name) || /in use/.test(error.message)) return false;
          throw error;
        }))) ?? true;
  }, shutdownMsMax);
}

export async function connect(aws: Aws, { parts, network }: PreparedVm): Promise<void> {
  if (network !== undefined) throw new CloudError('rejected', 'the VM is in an isolated network');
  const defaults = async (): Promise<string[]> => (await list.groups(aws,
    where('vpc-id', (await configuredSubnet(aws)).VpcId ?? ''), where('group-name', 'default'))
  ).map(({ GroupId = '' }) => GroupId);
  const { securityGroups } = aws.config;
  const Groups = securityGroups.length > 0 ? securityGroups : await defaults();
  await aws.session.change('ModifyNetworkInterfaceAttribute', (abortSignal) =>
    aws.ec2.modifyNetworkInterfaceAttribute(
      { NetworkInterfaceId: parts['nic'], Groups }, { abortSignal }));
}

export async function readConsole(aws: Aws, InstanceId: string): Promise<string> {
  const { Output = '' } = await aws.session.read('GetConsoleOutput', (abortSignal) =>
    aws.ec2.getConsoleOutput({ InstanceId, Latest: true }, { abortSignal }));
  return Buffer.from(Output, 'base64').toString();
}

export async function stop(aws: Aws, id: string, force: boolean): Promise<void> {
  const input = { InstanceIds: [id], ...force ? { Force: true, SkipOsShutdown: true } : {} };
  await aws.session.change('StopInstances', (abortSignal) =>
    aws.ec2.stopInstances(input, { abortSignal }));
  await aws.session.until(`instance ${id} to stop`, async () => {
    const [{ State } = {}] = await list.instances(aws, where('instance-id', id));
    return State?.Name === 'stopped' || State?.Name === 'terminated';
  }, shutdownMsMax);
}

export async function start(aws: Aws, id: string): Promise<void> {
  await aws.session.until(`instance ${id} to finish stopping`, async () =>
    (await requireInstance(aws, id)).State?.Name !== 'stopping', shutdownMsMax);
  await aws.session.change('StartInstances', (abortSignal) =>
    aws.ec2.startInstances({ InstanceIds: [id] }, { abortSignal }));
  await aws.session.poll(async () =>
    (await findInstance(aws, id))?.State?.Name !== 'stopped', aws.session.lagMs);
  await awaitRunning(aws, id);
}
