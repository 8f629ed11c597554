/** Errors that AWS has given to its users, or that its documents describe. Long texts are cut. */
import { errorTable, github } from '../error-table.ts';
import type { Row } from '../error-table.ts';

const ebsRetries = 'https://docs.amazonaws.cn/en_us/AWSEC2/latest/UserGuide/error-retries.html';
const model = (service: string): string =>
  github(`boto/botocore/blob/develop/botocore/data/${service}/service-2.json`);

const passing: Row[] = [
  { code: 'ValidationException', text: 'Failed to read block data', seenAt: ['PutSnapshotBlock'],
    fields: { Reason: 'INVALID_PARAMETER_VALUE' }, source: github('nanovms/ops/pull/1268') },
  // For these three, the source gives no text.
  { code: 'ValidationException', text: '', fields: { Reason: 'WRITE_REQUEST_TIMEOUT' },
    seenAt: ['PutSnapshotBlock'], isOnlyWhereSeen: true, source: model('ebs/2019-11-02') },
  { code: 'ThrottlingException', text: '', seenAt: ['StartSnapshot', 'GetSnapshotBlock'],
    source: ebsRetries },
  { status: 500, code: 'InternalServerException', text: '', seenAt: ['CompleteSnapshot'],
    source: ebsRetries },
  { status: 404, code: 'ResourceNotFoundException', seenAt: ['PutSnapshotBlock'],
    text: 'The snapshot \'snap-abcdef\' does not exist.',
    source: github('awslabs/coldsnap/issues/43') },
  { code: 'InvalidSnapshot.NotFound', seenAt: ['CreateTags'],
    text: 'The snapshot \'snap-071f711539ba0276a\' does not exist.',
    source: github('cmachler/aws-lambda-ebs-backups/issues/13') },
  { code: 'InvalidGroup.NotFound', seenAt: ['RunInstances'],
    text: 'The security group \'sg-56862632\' does not exist in VPC \'vpc-65a13300\'',
    source: github('hashicorp/packer/issues/2606') },
  { code: 'InvalidNetworkInterfaceID.NotFound', seenAt: ['RunInstances'],
    text: 'The networkInterface ID \'eni-012e59eba5a61b3b9\' does not exist',
    source: github('hashicorp/terraform-provider-aws/issues/35568') },
  { code: 'InvalidInstanceID.NotFound', seenAt: ['DescribeInstances'],
    text: 'The instance ID \'i-0c711091787b18f59\' does not exist',
    source: github('boto/boto3/issues/2556') },
  { code: 'InvalidSubnetID.NotFound', seenAt: ['DescribeSubnets'],
    text: 'The subnet ID \'<subnet-id>\' does not exist',
    source: github('gardener/gardener-extension-provider-aws/issues/1947') },
  { code: 'InvalidParameterValue', seenAt: ['DeleteNetworkInterface'],
    text: 'Network interface \'eni-03b0e0c93880c0640\' is currently in use.',
    source: github('openshift/installer/pull/1704') },
  { code: 'InvalidSnapshot.InUse', seenAt: ['DeleteSnapshot'],
    text: 'The snapshot snap-6c6e383d is currently in use by ami-f74260c7',
    source: github('boto/boto/issues/3019') },
  { code: 'SnapshotCreationPerVolumeRateExceeded', seenAt: ['CreateSnapshots'],
    text: 'The maximum per volume CreateSnapshot request rate has been exceeded.',
    source: github('boto/boto3/issues/1698') },
  { code: 'PendingVerification', seenAt: ['RunInstances'],
    text: 'Your request for accessing resources in this region is being validated',
    source: github('skyplane-project/skyplane/issues/799') },
  { status: 503, code: 'Unavailable', seenAt: ['DescribeInstances'],
    text: 'The service is unavailable. Please try again shortly.',
    source: github('MozillaSecurity/FuzzManager/issues/603') },
];

const endedLaunch =
  { seenAt: ['RunInstances'], endsOperation: true, isOnlyWhereSeen: true } as const;

const lasting: Row[] = [
  { status: 403, code: 'UnauthorizedOperation', seenAt: ['TerminateInstances'],
    text: 'You are not authorized to perform this operation.',
    source: github('aws/karpenter-provider-aws/issues/4527') },
  { code: 'Unsupported', seenAt: ['RunInstances'],
    text: 'Your requested instance type (t3.micro) is not supported in your requested '
      + 'Availability Zone (us-east-1e).',
    source: github('ned1313/Getting-Started-Terraform/issues/44') },
  { status: 500, code: 'InsufficientInstanceCapacity', seenAt: ['RunInstances'],
    text: 'We currently do not have sufficient c6a.4xlarge capacity in the Availability Zone you '
      + 'requested (us-east-1a).',
    source: github('runs-on/runs-on/issues/5') },
  { code: 'VcpuLimitExceeded', seenAt: ['RunInstances'],
    text: 'You have requested more vCPU capacity than your current vCPU limit of 8 allows',
    source: github('firesim/firesim/issues/410') },
  { code: 'IdempotentInstanceTerminated', seenAt: ['RunInstances'],
    text: 'The client token you have provided is associated with a terminated instance.',
    source: github('boto/boto3/issues/4406') },
  { ...endedLaunch, code: 'Server.InsufficientInstanceCapacity', text: '',
    source: model('ec2/2016-11-15') },
  { ...endedLaunch, code: 'Client.VolumeLimitExceeded', text: '', source: model('ec2/2016-11-15') },
  { ...endedLaunch, code: 'Client.InvalidParameterCombination',
    text: 'Could not create volume with size 20GiB and iops 20100 from snapshot \'null\'',
    source: github('hashicorp/terraform/pull/5909') },
  { code: 'OperationNotPermitted', seenAt: ['StopInstances'],
    text: 'The instance \'i-12345678\' may not be stopped. Modify its \'disableApiStop\' instance '
      + 'attribute and try again.',
    source: github('cloud-custodian/cloud-custodian/pull/10594') },
  { code: 'InvalidParameterValue', seenAt: ['DeleteSnapshot'],
    text: 'This snapshot is managed by the AWS Backup service and cannot be deleted via EC2 APIs.',
    source: github('openshift/installer/pull/9964') },
  { code: 'NoSuchResourceException', text: '', seenAt: ['GetServiceQuota'],
    source: github('hashicorp/terraform-provider-aws/issues/13075') },
];

export const realErrors = errorTable({ passing, lasting });
