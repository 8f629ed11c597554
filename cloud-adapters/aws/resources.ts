/** Finds and deletes the owner's AWS resources by their tags. */
import type { Filter, Tag } from '@aws-sdk/client-ec2';
import { resourceKinds } from '../../contracts/cloud/adapter.ts';
import type { CloudResource, ResourceKind } from '../../contracts/cloud/adapter.ts';
import { ifOwned, ownerTag, requireOwned, runTag } from '../naming.ts';
import type { Tags } from '../naming.ts';
import { ifFound } from '../session.ts';
import { list, tagsIn, where } from './account.ts';
import type { Aws } from './account.ts';
import { terminate } from './instances.ts';

interface Kind {
  readonly idFilter: string;
  find(aws: Aws, ...filters: Filter[]): Promise<{ id: string; tags: Tags }[]>;
  remove(aws: Aws, id: string): Promise<unknown>;
}

const finder = <Id extends string, Item extends { Tags?: Tag[] | undefined } & {
  [name in Id]?: string | undefined }>(
  items: (aws: Aws, ...filters: Filter[]) => Promise<Item[]>, id: Id, ...always: Filter[]
): Kind['find'] => async (aws, ...filters) => (await items(aws, ...filters, ...always))
  .map((item) => ({ id: item[id] ?? '', tags: tagsIn(item) }));

const deleter = (operation: string, call: (ec2: Aws['ec2'], id: string) => Promise<unknown>):
Kind['remove'] => ({ session, ec2 }, id) => session.change(operation, () => call(ec2, id));

const kinds: Record<ResourceKind, Kind> = {
  vm: {
    idFilter: 'instance-id', remove: terminate,
    find: finder(list.instances, 'InstanceId',
      where('instance-state-name', 'pending', 'running', 'stopping', 'stopped', 'shutting-down')),
  },
  nic: {
    idFilter: 'network-interface-id', find: finder(list.nics, 'NetworkInterfaceId'),
    remove: deleter('DeleteNetworkInterface', (ec2, NetworkInterfaceId) =>
      ec2.deleteNetworkInterface({ NetworkInterfaceId })),
  },
  disk: {
    idFilter: 'volume-id',
    find: finder(list.volumes, 'VolumeId',
      where('status', 'creating', 'available', 'in-use', 'error')),
    remove: deleter('DeleteVolume', (ec2, VolumeId) => ec2.deleteVolume({ VolumeId })),
  },
  image: {
    idFilter: 'image-id', find: finder(list.images, 'ImageId'),
    remove: deleter('DeregisterImage', (ec2, ImageId) => ec2.deregisterImage({ ImageId })),
  },
  point: {
    idFilter: 'snapshot-id', find: finder(list.snapshots, 'SnapshotId'),
    remove: deleter('DeleteSnapshot', (ec2, SnapshotId) => ec2.deleteSnapshot({ SnapshotId })),
  },
  firewall: {
    idFilter: 'group-id', find: finder(list.groups, 'GroupId'),
    remove: deleter('DeleteSecurityGroup', (ec2, GroupId) => ec2.deleteSecurityGroup({ GroupId })),
  },
  subnet: {
    idFilter: 'subnet-id', find: finder(list.subnets, 'SubnetId'),
    remove: deleter('DeleteSubnet', (ec2, SubnetId) => ec2.deleteSubnet({ SubnetId })),
  },
  network: {
    idFilter: 'vpc-id', find: finder(list.vpcs, 'VpcId'),
    remove: deleter('DeleteVpc', (ec2, VpcId) => ec2.deleteVpc({ VpcId })),
  },
};

export async function owned(aws: Aws, run?: string): Promise<CloudResource[]> {
  const { owner } = aws.config;
  const filters = [where(`tag:${ownerTag}`, owner), ...run ? [where(`tag:${runTag}`, run)] : []];
  return (await Promise.all(resourceKinds.map(async (kind) =>
    (await kinds[kind].find(aws, ...filters))
      .flatMap((found) => ifOwned({ owner, run }, { kind, ...found }))))).flat();
}

export async function remove(aws: Aws, resource: CloudResource): Promise<void> {
  const kind = kinds[resource.kind];
  const [found] = await kind.find(aws, where(kind.idFilter, resource.id));
  if (found === undefined) return;
  requireOwned(aws.config.owner, resource, found.tags);
  await ifFound(kind.remove(aws, resource.id));
}
