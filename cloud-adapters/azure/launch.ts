/** Creates a VM from written points, and takes a launch back. */
import type { VirtualMachine } from '@azure/arm-compute';
import type { CloudVm, PrepareRequest, PreparedVm } from '../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../../contracts/cloud/errors.ts';
import { allFinished } from '../blocks.ts';
import { nameOf } from '../naming.ts';
import { ifFound, ignoring, present, shutdownMsMax } from '../session.ts';
import type { Azure } from './account.ts';
import { failedOperation } from './errors.ts';
import { markedTags } from './marks.ts';
import { createNic, getNic, requireBlock } from './network.ts';
import {
  ensure, ifExists, located, onceVisible, operate, outlast, tryOperation,
} from './operations.ts';
import { importSource } from './upload.ts';
import { describe, getVm, powerOf, statusOf } from './vms.ts';

export async function prepare(azure: Azure, request: PrepareRequest): Promise<PreparedVm> {
  const { config, compute, storageAccountId } = azure;
  const { key, firmware } = request;
  const disks = await allFinished(request.disks.map(async (point, index) => {
    const name = nameOf(config.owner, key, `disk-${index}`);
    const sourceUri = await importSource(azure, point, { name, run: key.run });
    return await ensure(azure, ['disks', compute.disks], {
      name, key,
      body: {
        sku: { name: 'StandardSSD_LRS' },
        creationData: { createOption: 'Import', storageAccountId, sourceUri },
        ...index > 0
          ? {} : { osType: 'Linux', hyperVGeneration: firmware === 'uefi' ? 'V2' : 'V1' },
      },
    });
  }));
  const nic = await createNic(azure, request);
  return { ...request, parts: { nic, disks: disks.map(({ id }) => id).join(' ') } };
}

/** Returns the error with which Azure ended the VM's creation, if it did. */
const awaitRunning = (azure: Azure, name: string): Promise<true | CloudError> =>
  azure.session.until<true | CloudError>(`VM ${name} to run`, async () => {
    const vm = await onceVisible(azure, () => getVm(azure, name));
    const { code, message } = statusOf(vm, 'ProvisioningState/failed') ?? {};
    if (code !== undefined) return failedOperation(`VM ${name}`, code.split('/')[2], message);
    return powerOf(vm) === 'stopped' && vm.provisioningState === 'Succeeded'
      ? new CloudError('rejected', `VM ${name} is stopped`) : powerOf(vm) === 'running';
  }, shutdownMsMax);

function definitionOf({ config }: Azure, name: string, { key, instanceType, parts }: PreparedVm):
VirtualMachine {
  // Attached disks need no provisioning agent in the guest.
  const [osDisk, ...dataDisks] = (parts['disks'] ?? '').split(' ')
    .map((id) => ({ createOption: 'Attach', deleteOption: 'Delete', managedDisk: { id } }));
  return {
    location: config.region,
    tags: markedTags(config.owner, key.run, { type: 'virtualMachines', name }),
    hardwareProfile: { vmSize: instanceType },
    storageProfile: {
      osDisk: { ...present(osDisk, 'a disk'), osType: 'Linux' },
      dataDisks: dataDisks.map((disk, lun) => ({ ...disk, lun })),
    },
    networkProfile: { networkInterfaces: [{ id: present(parts['nic'], 'a NIC') }] },
    diagnosticsProfile: { bootDiagnostics: { enabled: true } },
  };
}

/** The bare request, without the checks of `launch`. */
export function putVm(azure: Azure, prepared: PreparedVm, condition?: { ifNoneMatch?: string }) {
  const { config, compute, group } = azure;
  const name = nameOf(config.owner, prepared.key, 'vm');
  const vm = definitionOf(azure, name, prepared);
  return tryOperation(azure, 'virtualMachines.createOrUpdate', (options) =>
    compute.virtualMachines.createOrUpdate(group, name, vm, { ...options, ...condition }));
}

export async function launch(azure: Azure, prepared: PreparedVm): Promise<CloudVm> {
  const name = nameOf(azure.config.owner, prepared.key, 'vm');
  await outlast(azure, async () => {
    const state = (await ifFound(getVm(azure, name)))?.provisioningState;
    // A VM that found no capacity still exists, and only another PUT makes Azure try again.
    if (state !== undefined && state !== 'Failed') return await awaitRunning(azure, name);
    await requireBlock(azure, prepared);
    const condition = state === 'Failed' ? {} : { ifNoneMatch: '*' };
    const ended = await ignoring(putVm(azure, prepared, condition), 'PreconditionFailed');
    return isCloudError(ended) ? ended : await awaitRunning(azure, name);
  });
  return present(await describe(azure, name), `VM ${name}`);
}

/** No VM can be created without the NIC, and Azure refuses to delete one that a VM has claimed. */
export async function revoke(azure: Azure, { key, parts }: PreparedVm): Promise<void> {
  const { config, compute, network, group } = azure;
  const name = nameOf(config.owner, key, 'vm');
  await outlast(azure, async () => {
    await ifFound(operate(azure, 'virtualMachines.delete', (options) =>
      compute.virtualMachines.delete(group, name, options)));
    const ended = await ifFound(tryOperation(azure, 'networkInterfaces.delete', (options) =>
      network.networkInterfaces.delete(...located(parts['nic']), options)));
    if (isCloudError(ended)) return ended;
    // A replica that does not know a resource yet also confirms its deletion.
    const left = await ifExists(azure, async () =>
      await ifFound(getNic(azure, parts['nic'])) ?? await getVm(azure, name));
    return left === undefined || new CloudError('not-yet', `${left.id} is not deleted`);
  });
}
