/** Checks of an AWS account that create nothing. */
import type { Subnet } from '@aws-sdk/client-ec2';
import type {
  CloudFinding, CloudPurpose, CloudVm, VmShape,
} from '../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../../contracts/cloud/errors.ts';
import { findings, ifAllowed } from '../session.ts';
import { list, tagList, tagged, tagsIn, where } from './account.ts';
import type { Aws } from './account.ts';
import { missingCodes } from './errors.ts';
import { instanceTypes } from './instance-types.ts';
import { lookUp, requireInstance } from './lookup.ts';
import { drillRanges } from './marks.ts';
import { configuredSubnet } from './network.ts';
import { absentIds, adoptTag } from './policy.ts';
import { roomChecks } from './quotas.ts';

/**
 * One request for each permission, which cannot take effect: EC2's are dry runs, and EBS's name a
 * snapshot that does not exist. Deletes are not tried: the policy ties them to existing tags.
 */
type Trials = Record<string, () => Promise<unknown>>;
type Check = () => Promise<unknown>;

const instanceStoreTag = 'novacron-instance-store';
const key = { run: 'check', name: '' };
const SnapshotId = absentIds.snapshot;
const expectedCodes = /^(ValidationException|IncorrectInstanceState)$/;
const dry = (aws: Aws, type: Parameters<typeof tagged>[2]) =>
  ({ DryRun: true, TagSpecifications: tagged(aws, key, type) });

function inboundTrials(aws: Aws, { VpcId, SubnetId }: Subnet): Trials {
  const { ec2, ebs } = aws;
  return {
    'ec2:RunInstances': () => ec2.runInstances(
      { ...dry(aws, 'instance'), ImageId: absentIds.image, SubnetId, MinCount: 1, MaxCount: 1 }),
    'ec2:RegisterImage': () => ec2.registerImage({ ...dry(aws, 'image'), Name: 'novacron-check' }),
    'ec2:CreateVpc': () => ec2.createVpc({ ...dry(aws, 'vpc'), CidrBlock: drillRanges.vpc }),
    'ec2:CreateSubnet': () =>
      ec2.createSubnet({ ...dry(aws, 'subnet'), VpcId, CidrBlock: drillRanges.subnet }),
    'ec2:CreateSecurityGroup': () => ec2.createSecurityGroup(
      { ...dry(aws, 'security-group'), VpcId, GroupName: 'novacron-check', Description: 'check' }),
    'ec2:CreateNetworkInterface': () =>
      ec2.createNetworkInterface({ ...dry(aws, 'network-interface'), SubnetId }),
    'ec2:GetConsoleOutput': () =>
      ec2.getConsoleOutput({ DryRun: true, InstanceId: absentIds.instance }),
    'ebs:StartSnapshot': () => ebs.startSnapshot(
      { VolumeSize: 1, ParentSnapshotId: SnapshotId, Tags: tagList(aws, key, 'write') }),
    'ebs:PutSnapshotBlock': () => ebs.putSnapshotBlock({
      SnapshotId, BlockIndex: 0, BlockData: Buffer.alloc(1), DataLength: 1, Checksum: 'AA==',
      ChecksumAlgorithm: 'SHA256',
    }),
    'ebs:CompleteSnapshot': () => ebs.completeSnapshot({ SnapshotId, ChangedBlocksCount: 0 }),
  };
}

const instanceTrials = (aws: Aws, InstanceId: string): Trials => ({
  'ec2:CreateSnapshots': () =>
    aws.ec2.createSnapshots({ ...dry(aws, 'snapshot'), InstanceSpecification: { InstanceId } }),
  'ec2:StopInstances': () => aws.ec2.stopInstances({ DryRun: true, InstanceIds: [InstanceId] }),
  'ec2:StartInstances': () => aws.ec2.startInstances({ DryRun: true, InstanceIds: [InstanceId] }),
});

const readTrials = ({ ebs }: Aws): Trials => ({
  'ebs:ListSnapshotBlocks': () => ebs.listSnapshotBlocks({ SnapshotId }),
  'ebs:ListChangedBlocks': () =>
    ebs.listChangedBlocks({ FirstSnapshotId: SnapshotId, SecondSnapshotId: SnapshotId }),
  'ebs:GetSnapshotBlock': () =>
    ebs.getSnapshotBlock({ SnapshotId, BlockIndex: 0, BlockToken: 'AA==' }),
});

const rightChecks = ({ session }: Aws, trials: Trials, advice = ''): Check[] =>
  Object.entries(trials).map(([permission, trial]) => () =>
    session.read(permission.slice(4), () => trial().catch((error: Error) => {
      // These answers are expected here, and would otherwise be retried.
      if (!missingCodes.test(error.name) && !expectedCodes.test(error.name)) throw error;
    })).catch((error: unknown) => {
      if (isCloudError(error, 'denied')) throw new CloudError('denied', permission + advice);
      if (!isCloudError(error, 'rejected')) throw error;
    }));

async function checkStoppable(aws: Aws, InstanceId: string): Promise<void> {
  const instance = await requireInstance(aws, InstanceId);
  const refusal = (why: string) => new CloudError('rejected', `instance ${InstanceId} ${why}`);
  const group = tagsIn(instance)['aws:autoscaling:groupName'];
  if (group !== undefined) {
    throw refusal(`would be replaced by its Auto Scaling group ${group} when it stops: detach it`);
  }
  if (instance.RootDeviceType === 'instance-store') {
    throw refusal('boots from an instance store, which has no snapshots: move it to EBS');
  }
  const [type] = await list.types(aws, where('instance-type', instance.InstanceType ?? ''));
  const hasStore = type?.InstanceStorageSupported && instance.State?.Name !== 'stopped';
  if (hasStore && tagsIn(instance)[instanceStoreTag] !== 'discard') {
    throw refusal('has an instance store, which a move erases: copy what you need to EBS, and '
      + `tag the instance ${instanceStoreTag}=discard`);
  }
  const protection = await ifAllowed(aws.session.read('DescribeInstanceAttribute', (abortSignal) =>
    aws.ec2.describeInstanceAttribute(
      { InstanceId, Attribute: 'disableApiStop' }, { abortSignal })));
  if (protection?.DisableApiStop?.Value) throw refusal('has stop protection: turn it off');
}

function outboundChecks(aws: Aws, instance?: string): Check[] {
  const reads = rightChecks(aws, readTrials(aws));
  if (instance === undefined) {
    return [...reads, ...rightChecks(aws, instanceTrials(aws, absentIds.instance))];
  }
  const advice = ` on ${instance}; an adopted VM needs the tag ${adoptTag}=${aws.config.owner}`;
  return [
    ...reads, ...rightChecks(aws, instanceTrials(aws, instance), advice),
    () => checkStoppable(aws, instance),
  ];
}

const inboundChecks = (aws: Aws, subnet: Subnet): Check[] => [
  ...rightChecks(aws, inboundTrials(aws, subnet)),
  ...aws.config.securityGroups.map((id) => async () => {
    if ((await lookUp(aws, 'group', id))?.VpcId === subnet.VpcId) return;
    throw new CloudError('not-found',
      `security group ${id} is not in the subnet's VPC ${subnet.VpcId}`);
  }),
];

async function checkZone(aws: Aws, { SubnetId, AvailabilityZone }: Subnet): Promise<void> {
  if ((await instanceTypes(aws)).some(({ isGeneral }) => isGeneral)) return;
  throw new CloudError('rejected', `subnet ${SubnetId} is in ${AvailabilityZone}, which offers no `
    + 'general Nitro instance type: configure a subnet in another zone');
}

export async function preflight(
  aws: Aws, vm?: VmShape | CloudVm, purpose?: CloudPurpose, others: readonly VmShape[] = [],
): Promise<CloudFinding[]> {
  let subnet: Subnet | undefined;
  const unusable = await findings(async () => { subnet = await configuredSubnet(aws); });
  if (subnet === undefined) return unusable;
  if (purpose === 'move-out') {
    return await findings(...outboundChecks(aws, vm && 'id' in vm ? vm.id : undefined));
  }
  const checks = inboundChecks(aws, subnet);
  if (vm !== undefined) checks.push(...roomChecks(aws, subnet, [vm, ...others]));
  else if (purpose !== 'standby') checks.push(checkZone.bind(null, aws, subnet));
  // A VM that moves in must be able to leave again.
  return await findings(...checks, ...outboundChecks(aws));
}
