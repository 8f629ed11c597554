/** Security groups that isolate a VM, and the VPC of a drill. */
import type { SecurityGroup, Subnet } from '@aws-sdk/client-ec2';
import type { CloudKey, IsolatedNetwork } from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { nameOf } from '../naming.ts';
import { ifFound, ignoring, present } from '../session.ts';
import { list, named, tagged, where } from './account.ts';
import type { Aws } from './account.ts';

export async function configuredSubnet(aws: Aws): Promise<Subnet> {
  const { subnet: id, region } = aws.config;
  const [subnet] = await list.subnets(aws, where('subnet-id', id));
  if (subnet !== undefined) return subnet;
  throw new CloudError('not-found', `subnet ${id} is not in ${region}`);
}

/** A security group that lets nothing in or out. */
export async function closedGroup(aws: Aws, key: CloudKey, VpcId: string): Promise<string> {
  const { session, ec2, config } = aws;
  const GroupName = nameOf(config.owner, key, 'security-group');
  const find = async (): Promise<SecurityGroup | undefined> =>
    (await list.groups(aws, where('group-name', GroupName), where('vpc-id', VpcId)))[0];
  const group = await session.findOrCreate('CreateSecurityGroup', find, (abortSignal) =>
    ec2.createSecurityGroup({
      GroupName, VpcId, Description: 'NovaCron isolation',
      TagSpecifications: tagged(aws, key, 'security-group'),
    }, { abortSignal }));
  const GroupId = present(group.GroupId, 'the group id');
  // A new group allows all outbound traffic.
  const IpPermissions = (group.IpPermissionsEgress ?? [])
    .filter(({ UserIdGroupPairs = [] }) => UserIdGroupPairs.length === 0);
  if (IpPermissions.length > 0) {
    await ifFound(session.change('RevokeSecurityGroupEgress', (abortSignal) =>
      ec2.revokeSecurityGroupEgress({ GroupId, IpPermissions }, { abortSignal })));
  }
  return GroupId;
}

export async function isolate(aws: Aws, key: CloudKey): Promise<IsolatedNetwork> {
  const { session, ec2 } = aws;
  const { AvailabilityZone } = await configuredSubnet(aws);
  const findVpc = async (): Promise<string | undefined> =>
    (await list.vpcs(aws, named(aws, key, 'vpc'))).map((vpc) => vpc.VpcId).sort()[0];
  const VpcId = await session.findOrCreate('CreateVpc', findVpc, (abortSignal) => ec2.createVpc(
    { CidrBlock: '10.0.0.0/16', TagSpecifications: tagged(aws, key, 'vpc') }, { abortSignal }));
  // Security groups do not filter the VPC's resolver, which would be a way out.
  await session.change('ModifyVpcAttribute', (abortSignal) =>
    ec2.modifyVpcAttribute({ VpcId, EnableDnsSupport: { Value: false } }, { abortSignal }));
  const findSubnet = async (): Promise<string | undefined> =>
    (await list.subnets(aws, where('vpc-id', VpcId)))[0]?.SubnetId;
  const subnet = await session.findOrCreate('CreateSubnet', findSubnet, (abortSignal) =>
    ec2.createSubnet({
      VpcId, AvailabilityZone, CidrBlock: '10.0.0.0/20',
      TagSpecifications: tagged(aws, key, 'subnet'),
    }, { abortSignal }));
  const GroupId = await closedGroup(aws, key, VpcId);
  const rule = { GroupId, IpPermissions: [{ IpProtocol: '-1', UserIdGroupPairs: [{ GroupId }] }] };
  await ignoring(session.change('AuthorizeSecurityGroupIngress', (abortSignal) =>
    ec2.authorizeSecurityGroupIngress(rule, { abortSignal })), 'InvalidPermission.Duplicate');
  await ignoring(session.change('AuthorizeSecurityGroupEgress', (abortSignal) =>
    ec2.authorizeSecurityGroupEgress(rule, { abortSignal })), 'InvalidPermission.Duplicate');
  return { network: VpcId, subnet, firewall: GroupId };
}
