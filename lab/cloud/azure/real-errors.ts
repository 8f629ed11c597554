/**
 * Answers that Azure's users have reported, with ids and long texts shortened. Where a report lacks
 * the status, it is the usual one of the code. `seenAt` has our nearest calls.
 */
import { errorTable, github } from '../error-table.ts';
import type { Row } from '../error-table.ts';

const launch = ['virtualMachines.createOrUpdate'];
const createNic = ['networkInterfaces.createOrUpdate'];

const passing: Row[] = [
  {
    status: 404, code: 'ResourceNotFound', seenAt: ['disks.get'],
    text: "The Resource 'Microsoft.Compute/disks/DISK' under resource group 'GROUP' was not found.",
    source: github('Azure/azure-sdk-for-java/issues/7103'),
  },
  {
    status: 400, code: 'InvalidResourceReference', seenAt: createNic,
    text: 'Resource SUBNET referenced by resource NIC was not found. Please make sure that the '
      + 'referenced resource exists, and that both resources are in the same region.',
    source: github('dmauser/opnazure/issues/5'),
  },
  {
    status: 429, code: 'RetryableError', text: 'A retryable error occured.', seenAt: createNic,
    fields: { details: [{ code: 'ReferencedResourceNotProvisioned' }] },
    source: github('hashicorp/terraform/issues/7986'),
  },
  {
    status: 400, code: 'NicReservedForAnotherVm', seenAt: ['networkInterfaces.delete'],
    text: 'Nic(s) in request is reserved for another Virtual Machine for 180 seconds. Please '
      + 'provide another nic(s) or retry after 180 seconds.',
    source: github('microsoft/AzureTRE/issues/4474'),
  },
  {
    status: 400, code: 'NicInUse', seenAt: ['networkInterfaces.delete'],
    text: 'Network Interface NIC is used by existing VM VM.',
    source: github('cloudfoundry/docs-bosh/pull/155'),
  },
  {
    status: 400, code: 'InUseSubnetCannotBeDeleted', seenAt: ['virtualNetworks.delete'],
    text: 'Subnet SUBNET is in use by RESOURCE',
    source: github('kubernetes-sigs/cluster-api-provider-azure/issues/172'),
  },
  {
    status: 409, code: 'OperationNotAllowed', seenAt: ['disks.delete'],
    text: 'Disk DISK is attached to VM VM.', source: github('ansible/ansible/pull/54644'),
  },
  {
    status: 409, code: 'AttachDiskWhileBeingDetached', seenAt: launch,
    text: "Cannot attach data disk 'DISK' to VM 'VM' because the disk is currently being detached "
      + 'or the last detach operation failed.',
    source: github('kubernetes/kubernetes/issues/78657'),
  },
  {
    status: 429, code: 'OperationNotAllowed', seenAt: ['virtualMachines.list'],
    text: 'The server rejected the request because too many requests have been received for this '
      + 'subscription.',
    fields: { details: [{ code: 'TooManyRequests' }] },
    source: github('hashicorp/terraform-provider-azurerm/issues/19146'),
  },
  {
    status: 504, code: 'GatewayTimeout', seenAt: ['storageAccounts.get'],
    text: "The gateway did not receive a response from 'Microsoft.Storage' within the specified "
      + 'time period.',
    source: github('microsoft/azure-pipelines-tasks/issues/12925'),
  },
  {
    status: 409, code: 'OperationPreempted', seenAt: launch, endsOperation: true,
    text: 'Operation execution has been preempted by a more recent operation.',
    source: github('cockroachdb/cockroach/issues/77613'),
  },
  {
    status: 500, code: 'InternalServerError', text: 'An error occurred.', endsOperation: true,
    seenAt: ['virtualNetworks.createOrUpdate'],
    source: github('hashicorp/terraform-provider-azurerm/issues/815'),
  },
  {
    status: 500, code: 'OperationTimedOut', seenAt: ['PutPage'],
    text: 'Operation could not be completed within the specified time.',
    source: github('Azure/azure-storage-azcopy/issues/701'),
  },
  {
    status: 503, code: 'ServerBusy', text: 'The server is busy.', seenAt: ['PutPage'],
    source: github('microsoft/azure-vhd-utils/issues/52'),
  },
];

const lasting: Row[] = [
  {
    status: 409, code: 'AllocationFailed', seenAt: launch, endsOperation: true,
    text: 'Allocation failed. Please try reducing the VM size or number of VMs, retry later, or '
      + 'try deploying to a different Availability Set or different Azure location.',
    source: github('Azure/azure-cli/issues/2401'),
  },
  {
    status: 409, code: 'OperationNotAllowed', seenAt: launch,
    text: 'Operation could not be completed as it results in exceeding approved '
      + 'standardDASv5Family Cores quota.',
    source: github('Azure/karpenter-provider-azure/issues/192'),
  },
  {
    status: 404, code: 'ResourceGroupNotFound', text: 'Resource group GROUP not found.',
    seenAt: createNic, source: github('hashicorp/terraform-provider-azurerm/issues/18268'),
  },
  {
    status: 403, code: 'RequestDisallowedByPolicy', seenAt: ['disks.createOrUpdate'],
    text: "Resource 'NAME' was disallowed by policy.",
    source: github('ansible-collections/azure/issues/991'),
  },
  {
    status: 409, code: 'ScopeLocked', seenAt: ['disks.createOrUpdate'],
    text: "The scope 'ACCOUNT' cannot perform write operation because following scope(s) are "
      + "locked: 'GROUP'. Please remove the lock and try again.",
    source: github('microsoft/azserialconsole/issues/12'),
  },
];

export const realErrors = errorTable({ passing, lasting });
