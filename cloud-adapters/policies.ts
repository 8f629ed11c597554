/** The least that each provider's identity needs, in the form that the provider's tools take. */
import type { CloudConfig } from '../contracts/cloud/config.ts';
import { ownerTag } from './naming.ts';

const prefixed = (prefix: string, names: string): string[] =>
  names.trim().split(/\s+/).map((name) => prefix + name);

const awsCreates = `CreateVpc CreateSubnet CreateSecurityGroup CreateNetworkInterface
  CreateSnapshots RegisterImage RunInstances`;

const awsPolicy = (owner: string): object => ({
  Version: '2012-10-17',
  Statement: [
    {
      Sid: 'ReadAndCreate', Effect: 'Allow', Resource: '*',
      Action: [
        ...prefixed('ec2:Describe', `Images Instances InstanceTypes NetworkInterfaces
          SecurityGroups Snapshots Subnets Volumes Vpcs`),
        ...prefixed('ec2:', `${awsCreates} GetConsoleOutput StartInstances StopInstances
          ModifyNetworkInterfaceAttribute`),
        ...prefixed('ebs:', `StartSnapshot PutSnapshotBlock CompleteSnapshot ListSnapshotBlocks
          ListChangedBlocks GetSnapshotBlock`),
        'servicequotas:GetServiceQuota',
      ],
    },
    {
      Sid: 'TagOnCreation', Effect: 'Allow', Resource: '*', Action: ['ec2:CreateTags'],
      Condition: { StringEquals: { 'ec2:CreateAction': prefixed('', awsCreates) } },
    },
    {
      // StartSnapshot is not an EC2 action, so ec2:CreateAction does not cover its tags.
      Sid: 'TagUploads', Effect: 'Allow', Resource: 'arn:aws:ec2:*::snapshot/*',
      Action: ['ec2:CreateTags'],
      Condition: { StringEquals: { [`aws:RequestTag/${ownerTag}`]: owner } },
    },
    {
      Sid: 'ChangeOwnResources', Effect: 'Allow', Resource: '*',
      Action: prefixed('ec2:', `TerminateInstances DeleteNetworkInterface DeleteVolume
        DeregisterImage DeleteSnapshot DeleteSecurityGroup DeleteSubnet DeleteVpc ModifyVpcAttribute
        RevokeSecurityGroupEgress AuthorizeSecurityGroupEgress AuthorizeSecurityGroupIngress`),
      Condition: { StringEquals: { [`aws:ResourceTag/${ownerTag}`]: owner } },
    },
  ],
});

const managed = (type: string, more = ''): string[] =>
  prefixed(`${type}/`, `read write delete ${more}`);

export const azureActions: readonly string[] = [
  ...managed('Microsoft.Compute/virtualMachines', `instanceView/read start/action powerOff/action
    deallocate/action retrieveBootDiagnosticsData/action`),
  ...managed('Microsoft.Compute/disks', 'beginGetAccess/action'),
  ...managed('Microsoft.Compute/snapshots', 'beginGetAccess/action endGetAccess/action'),
  ...prefixed('Microsoft.Compute/', 'skus/read locations/usages/read locations/operations/read'),
  ...managed('Microsoft.Network/networkInterfaces', 'join/action'),
  ...managed('Microsoft.Network/networkSecurityGroups', 'join/action'),
  ...managed('Microsoft.Network/virtualNetworks', 'subnets/read subnets/join/action'),
  'Microsoft.Network/locations/operations/read',
  'Microsoft.Authorization/permissions/read',
  // Importing a disk from a blob checks the right to list the account's keys.
  'Microsoft.Storage/storageAccounts/listKeys/action',
  ...prefixed('Microsoft.Storage/storageAccounts/blobServices/containers/', 'read write'),
];

export const azureDataActions: readonly string[] =
  managed('Microsoft.Storage/storageAccounts/blobServices/containers/blobs');

const created = (type: string, more = ''): string[] =>
  prefixed(`${type}.`, `create get list delete ${more}`);

export const gcpStoragePermissions: readonly string[] = created('storage.objects');

export const gcpComputePermissions: readonly string[] = [
  ...created('compute.instances', 'start stop setTags setLabels setMetadata getSerialPortOutput'),
  ...created('compute.disks', 'use useReadOnly setLabels createSnapshot'),
  ...created('compute.snapshots', 'useReadOnly setLabels'),
  ...created('compute.networks', 'updatePolicy'),
  ...created('compute.subnetworks', 'use'),
  ...created('compute.firewalls'),
  ...prefixed('compute.', `machineTypes.list regions.get zoneOperations.get regionOperations.get
    globalOperations.get`),
];

/** An IAM policy for AWS, and a custom role for Azure and GCP. */
export function minimalPolicy(config: CloudConfig): object {
  switch (config.provider) {
    case 'aws': return awsPolicy(config.owner);
    case 'azure': return {
      Name: 'NovaCron', Description: 'Moves and recovers VMs', Actions: azureActions,
      DataActions: azureDataActions, AssignableScopes: [`/subscriptions/${config.subscription}`],
    };
    case 'gcp': return {
      title: 'NovaCron', stage: 'GA',
      includedPermissions: [...gcpComputePermissions, ...gcpStoragePermissions],
    };
  }
}
