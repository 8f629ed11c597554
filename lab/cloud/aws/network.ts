/** VPCs, subnets, security groups and network interfaces, after the EC2 API Reference. */
import { randomInt } from 'node:crypto';
import { refuse } from '../world.ts';
import { region } from './account.ts';
import type { Account, Resource, Rule, Tag } from './account.ts';
import { describer, tokenMismatch } from './query.ts';
import type { Action, Query } from './query.ts';

const anywhere = '0.0.0.0/0';

export function addVpc(account: Account, tags?: Tag[]): Resource<'vpc'> {
  if (account.all('vpc').length >= 5) refuse(400, 'VpcLimitExceeded', 'The limit is 5 VPCs');
  const vpc = account.add('vpc', {}, tags);
  account.add('security-group', {
    vpcId: vpc.id, name: 'default', ingress: [], egress: [{ cidr: anywhere }],
  }).isForeign = true;
  return vpc;
}

export const addNic = (account: Account, subnetId: string, groups: string[], tags?: Tag[]) =>
  account.add('network-interface',
    { subnetId, groups, address: `10.0.${randomInt(16)}.${randomInt(4, 250)}` }, tags);

/** Isolation means that no rule of any group names an address, in either direction. */
export const isReachable = (account: Account, nicId: string): boolean =>
  account.get('network-interface', nicId).groups.map((id) => account.get('security-group', id))
    .some(({ ingress, egress }) => [...ingress, ...egress].some(({ cidr }) => cidr !== undefined));

function groupsOf(account: Account, query: Query, subnetId: string): string[] {
  const { vpcId } = account.get('subnet', subnetId);
  const ids = query.values('SecurityGroupId');
  if (ids.some((id) => account.get('security-group', id).vpcId !== vpcId)) {
    refuse(400, 'InvalidParameter', 'The security group and subnet belong to different networks');
  }
  return ids.length > 0 ? ids : account.all('security-group')
    .filter((group) => group.vpcId === vpcId && group.name === 'default').map(({ id }) => id);
}

const rulesView = (rules: Rule[]): object[] => rules.map(({ cidr, group }) => ({
  ipProtocol: '-1', ipRanges: cidr ? [{ cidrIp: cidr }] : [],
  groups: group ? [{ groupId: group }] : [],
}));

const ruleChanger = (side: 'ingress' | 'egress', adds: boolean): Action => (account, query) => {
  const rules = account.get('security-group', query.require('GroupId'))[side];
  for (const permission of query.list('IpPermissions')) {
    const rule =
      { cidr: permission.get('IpRanges.1.CidrIp'), group: permission.get('Groups.1.GroupId') };
    const index = rules.findIndex(({ cidr, group }) => cidr === rule.cidr && group === rule.group);
    if (adds && index >= 0) refuse(400, 'InvalidPermission.Duplicate', 'The rule already exists');
    if (!adds && index < 0) refuse(400, 'InvalidPermission.NotFound', 'The rule does not exist');
    if (adds) rules.push(rule);
    else rules.splice(index, 1);
  }
  return { return: true };
};

function deleteUnused(account: Account, resource: { id: string }, isUsed: boolean): object {
  if (isUsed) refuse(400, 'DependencyViolation', `${resource.id} has dependencies`);
  account.delete(resource);
  return { return: true };
}

export const networkActions: Record<string, Action> = {
  CreateVpc: (account, query) => ({
    vpc: { cidrBlock: query.require('CidrBlock'), vpcId: addVpc(account, query.tags('vpc')).id },
  }),
  ModifyVpcAttribute: (account, query) => ({ return: !!account.get('vpc', query.get('VpcId')) }),
  DescribeVpcs: describer('vpc', 'vpcSet', ({ id }) => [{ vpcId: id }, { 'vpc-id': id }]),
  DeleteVpc(account, query) {
    const vpc = account.get('vpc', query.get('VpcId'));
    const parts = [...account.all('subnet'), ...account.all('security-group')]
      .filter(({ vpcId }) => vpcId === vpc.id);
    const answer = deleteUnused(account, vpc, parts.length > 1);
    for (const defaultGroup of parts) account.delete(defaultGroup);
    return answer;
  },

  CreateSubnet(account, query) {
    const [vpcId, cidr] = [account.get('vpc', query.get('VpcId')).id, query.require('CidrBlock')];
    if (account.all('subnet').some((subnet) => subnet.vpcId === vpcId && subnet.cidr === cidr)) {
      refuse(400, 'InvalidSubnet.Conflict', `The CIDR '${cidr}' conflicts with another subnet`);
    }
    const { id } = account.add('subnet', { vpcId, cidr }, query.tags('subnet'));
    return { subnet: { subnetId: id } };
  },
  DescribeSubnets: describer('subnet', 'subnetSet', ({ id, vpcId }) =>
    [{ subnetId: id, vpcId, availabilityZone: `${region}a` },
      { 'subnet-id': id, 'vpc-id': vpcId }]),
  DeleteSubnet(account, query) {
    const subnet = account.get('subnet', query.get('SubnetId'));
    return deleteUnused(account, subnet,
      account.all('network-interface').some(({ subnetId }) => subnetId === subnet.id));
  },

  CreateSecurityGroup(account, query) {
    const [vpcId, name] = [account.get('vpc', query.get('VpcId')).id, query.require('GroupName')];
    query.require('GroupDescription');
    if (account.all('security-group')
      .some((group) => group.vpcId === vpcId && group.name === name)) {
      refuse(400, 'InvalidGroup.Duplicate', `The security group '${name}' already exists`);
    }
    const fields = { vpcId, name, ingress: [], egress: [{ cidr: anywhere }] };
    return { groupId: account.add('security-group', fields, query.tags('security-group')).id };
  },
  DescribeSecurityGroups: describer('security-group', 'securityGroupInfo', (group) => [{
    groupId: group.id, groupName: group.name, vpcId: group.vpcId,
    ipPermissions: rulesView(group.ingress), ipPermissionsEgress: rulesView(group.egress),
  }, { 'group-id': group.id, 'group-name': group.name, 'vpc-id': group.vpcId }]),
  AuthorizeSecurityGroupIngress: ruleChanger('ingress', true),
  AuthorizeSecurityGroupEgress: ruleChanger('egress', true),
  RevokeSecurityGroupEgress: ruleChanger('egress', false),
  DeleteSecurityGroup(account, query) {
    const group = account.get('security-group', query.get('GroupId'));
    return deleteUnused(account, group,
      account.all('network-interface').some(({ groups }) => groups.includes(group.id)));
  },

  CreateNetworkInterface: (account, query) =>
    account.once(query.get('ClientToken'), query, tokenMismatch, () => {
      const subnetId = query.require('SubnetId');
      const { id } = addNic(
        account, subnetId, groupsOf(account, query, subnetId), query.tags('network-interface'));
      return { networkInterface: { networkInterfaceId: id } };
    }),
  DescribeNetworkInterfaces: describer('network-interface', 'networkInterfaceSet', ({ id }) =>
    [{ networkInterfaceId: id }, { 'network-interface-id': id }]),
  ModifyNetworkInterfaceAttribute(account, query) {
    const nic = account.get('network-interface', query.get('NetworkInterfaceId'));
    nic.groups = groupsOf(account, query, nic.subnetId);
    return { return: true };
  },
  DeleteNetworkInterface(account, query) {
    const nic = account.get('network-interface', query.get('NetworkInterfaceId'));
    if (account.liveInstances().some(({ nicId }) => nicId === nic.id)) {
      refuse(400, 'InvalidNetworkInterface.InUse', `Interface: [${nic.id}] in use.`);
    }
    return deleteUnused(account, nic, false);
  },
};
