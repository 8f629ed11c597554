/** Checks of an AWS account that create nothing. */
import type { CloudFinding, Firmware, VmShape } from '../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../../contracts/cloud/errors.ts';
import { mib } from '../../contracts/units.ts';
import { findings } from '../session.ts';
import { checkQuota, checkType } from '../shape.ts';
import { list, tagged, where } from './account.ts';
import type { Aws } from './account.ts';
import { disksMax } from './instances.ts';
import { configuredSubnet } from './network.ts';

export const instanceTypes = async (aws: Aws) => (await list.types(aws,
  where('processor-info.supported-architecture', 'x86_64'), where('hypervisor', 'nitro'))
).map(({ InstanceType = '', VCpuInfo, MemoryInfo, SupportedBootModes = [] }) => ({
  name: InstanceType as string, vcpus: VCpuInfo?.DefaultVCpus ?? 0, disksMax,
  memoryBytes: (MemoryInfo?.SizeInMiB ?? 0) * mib,
  firmware: SupportedBootModes.map((mode): Firmware => (mode === 'uefi' ? 'uefi' : 'bios')),
}));

/** The families under the quota "Running On-Demand Standard instances". */
const isStandard = (type: string): boolean => /^(?!dl|hpc|inf|mac|trn)[acdhimrtz]/.test(type);

async function checkVcpus(aws: Aws, vm: VmShape): Promise<void> {
  const { vcpus } = checkType(await instanceTypes(aws), vm);
  if (!isStandard(vm.instanceType)) return;
  const { Quota } = await aws.session.read('GetServiceQuota', (abortSignal) =>
    aws.quotas.getServiceQuota({ ServiceCode: 'ec2', QuotaCode: 'L-1216C47A' }, { abortSignal }));
  const used = (await list.instances(aws, where('instance-state-name', 'pending', 'running')))
    .filter(({ InstanceType = '', InstanceLifecycle }) =>
      isStandard(InstanceType) && InstanceLifecycle === undefined)
    .reduce((sum, { CpuOptions: cpu }) =>
      sum + (cpu?.CoreCount ?? 0) * (cpu?.ThreadsPerCore ?? 1), 0);
  checkQuota('vCPUs of standard on-demand instances (L-1216C47A)',
    { limit: Quota?.Value ?? Infinity, used, needed: vcpus });
}

/**
 * One request for each permission, which cannot take effect: EC2's are dry runs, and EBS's name a
 * snapshot that does not exist. Deletes are not probed: the policy ties them to existing tags.
 */
function probes(aws: Aws, VpcId: string | undefined): Record<string, () => Promise<unknown>> {
  const { ec2, ebs, config } = aws;
  const absent = (prefix: string): string => `${prefix}-${'0'.repeat(17)}`;
  const [SnapshotId, InstanceId] = [absent('snap'), absent('i')];
  const dry = (type: Parameters<typeof tagged>[2]) =>
    ({ DryRun: true, TagSpecifications: tagged(aws, { run: 'check', name: '' }, type) });
  return {
    'ec2:RunInstances': () => ec2.runInstances({
      ...dry('instance'), ImageId: absent('ami'), SubnetId: config.subnet, MinCount: 1, MaxCount: 1,
    }),
    'ec2:RegisterImage': () => ec2.registerImage({ ...dry('image'), Name: 'novacron-check' }),
    'ec2:CreateVpc': () => ec2.createVpc({ ...dry('vpc'), CidrBlock: '10.0.0.0/16' }),
    'ec2:CreateSubnet': () =>
      ec2.createSubnet({ ...dry('subnet'), VpcId, CidrBlock: '10.0.0.0/20' }),
    'ec2:CreateSecurityGroup': () => ec2.createSecurityGroup(
      { ...dry('security-group'), VpcId, GroupName: 'novacron-check', Description: 'check' }),
    'ec2:CreateNetworkInterface': () =>
      ec2.createNetworkInterface({ ...dry('network-interface'), SubnetId: config.subnet }),
    'ec2:CreateSnapshots': () =>
      ec2.createSnapshots({ ...dry('snapshot'), InstanceSpecification: { InstanceId } }),
    'ec2:GetConsoleOutput': () => ec2.getConsoleOutput({ DryRun: true, InstanceId }),
    'ec2:StopInstances': () => ec2.stopInstances({ DryRun: true, InstanceIds: [InstanceId] }),
    'ec2:StartInstances': () => ec2.startInstances({ DryRun: true, InstanceIds: [InstanceId] }),
    'ebs:StartSnapshot': () => ebs.startSnapshot({ VolumeSize: 1, ParentSnapshotId: SnapshotId }),
    'ebs:PutSnapshotBlock': () => ebs.putSnapshotBlock({
      SnapshotId, BlockIndex: 0, BlockData: Buffer.alloc(1), DataLength: 1, Checksum: 'AA==',
      ChecksumAlgorithm: 'SHA256',
    }),
    'ebs:CompleteSnapshot': () => ebs.completeSnapshot({ SnapshotId, ChangedBlocksCount: 0 }),
    'ebs:ListSnapshotBlocks': () => ebs.listSnapshotBlocks({ SnapshotId }),
    'ebs:ListChangedBlocks': () =>
      ebs.listChangedBlocks({ FirstSnapshotId: SnapshotId, SecondSnapshotId: SnapshotId }),
    'ebs:GetSnapshotBlock': () =>
      ebs.getSnapshotBlock({ SnapshotId, BlockIndex: 0, BlockToken: 'AA==' }),
  };
}

export async function preflight(aws: Aws, vm?: VmShape): Promise<CloudFinding[]> {
  let vpc: string | undefined;
  const unusable = await findings(async () => { vpc = (await configuredSubnet(aws)).VpcId; });
  if (unusable.length > 0) return unusable;
  return await findings(
    ...Object.entries(probes(aws, vpc)).map(([permission, probe]) => () =>
      aws.session.read(permission.slice(4), probe).catch((error: unknown) => {
        if (isCloudError(error, 'denied')) throw new CloudError('denied', permission);
        if (!isCloudError(error, 'rejected', 'not-found')) throw error;
      })),
    ...aws.config.securityGroups.map((id) => async () => {
      if ((await list.groups(aws, where('group-id', id)))[0]?.VpcId === vpc) return;
      throw new CloudError('not-found', `security group ${id} is not in the subnet's VPC ${vpc}`);
    }),
    async () => vm && await checkVcpus(aws, vm));
}
