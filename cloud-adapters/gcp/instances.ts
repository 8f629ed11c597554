/** Compute Engine instances: preparation, launch and power. */
import type {
  CloudVm, Power, PrepareRequest, PreparedVm,
} from '../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../../contracts/cloud/errors.ts';
import { gib } from '../../contracts/units.ts';
import { nameOf, tagsOf } from '../naming.ts';
import { ifFound, present, shutdownMsMax } from '../session.ts';
import { ensure, get, lastPart, once, operate } from './account.ts';
import type { Gcp, Instance } from './account.ts';
import { blockTag, deleteRule } from './network.ts';
import { composeArchive, removeArchive } from './upload.ts';

const consoleBytesMax = 256 * 1024;

export const findInstance = (gcp: Gcp, instance: string): Promise<Instance | undefined> =>
  ifFound(get(gcp, 'instances.get', () => gcp.instances.get({ ...gcp.zonal, instance }, once)));

export async function requireInstance(gcp: Gcp, name: string): Promise<Instance> {
  const instance = await findInstance(gcp, name);
  if (instance !== undefined) return instance;
  throw new CloudError('not-found', `instance ${name} is not in ${gcp.config.zone}`);
}

export const ensureInstance = (gcp: Gcp, instanceResource: Instance): Promise<Instance> =>
  ensure(gcp, 'instances', {
    get: () => gcp.instances.get({ ...gcp.zonal, instance: instanceResource.name ?? '' }, once),
    insert: (requestId) =>
      gcp.instances.insert({ ...gcp.zonal, requestId, instanceResource }, once),
  });

export const deleteInstance = (gcp: Gcp, instance: string): Promise<void> =>
  ifFound(operate(gcp, 'instances.delete', (requestId) =>
    gcp.instances.delete({ ...gcp.zonal, requestId, instance }, once)));

export const deleteDisk = (gcp: Gcp, disk: string): Promise<void> =>
  ifFound(operate(gcp, 'disks.delete', (requestId) =>
    gcp.disks.delete({ ...gcp.zonal, requestId, disk }, once)));

/** Disk names, the boot disk first. */
export const disksOf = ({ disks }: Instance): string[] =>
  (disks ?? []).map(({ source }) => lastPart(source));

/** A suspended VM does not count as stopped: it can resume with its memory. */
const powers: Record<string, Power> =
  { RUNNING: 'running', PENDING_STOP: 'stopping', STOPPING: 'stopping', TERMINATED: 'stopped' };

const view = ({ name, status, machineType, disks, networkInterfaces }: Instance): CloudVm => ({
  id: name ?? '', power: powers[status ?? ''] ?? 'starting', instanceType: lastPart(machineType),
  firmware: disks?.[0]?.guestOsFeatures?.some(({ type }) => type === 'UEFI_COMPATIBLE')
    ? 'uefi' : 'bios',
  diskBytes: (disks ?? []).map(({ diskSizeGb }) => Number(diskSizeGb) * gib),
  privateAddress: networkInterfaces?.[0]?.networkIP ?? null,
});

export async function describe(gcp: Gcp, name: string): Promise<CloudVm | null> {
  const instance = await findInstance(gcp, name);
  return instance === undefined ? null : view(instance);
}

export async function prepare(gcp: Gcp, request: PrepareRequest): Promise<PreparedVm> {
  const { config: { owner, zone }, zonal } = gcp;
  const { key, firmware, network } = request;
  const disks = await Promise.all(request.disks.map(async (point, index) => {
    const name = nameOf(owner, key, `disk-${index}`);
    const archiveKey = { ...key, name };
    const getDisk = () => gcp.disks.get({ ...zonal, disk: name }, once);
    const exists = await ifFound(get(gcp, 'disks.get', getDisk)) !== undefined;
    const diskResource = {
      name, labels: tagsOf(owner, key.run), type: `zones/${zone}/diskTypes/pd-balanced`,
      sizeGb: point.sizeBytes / gib,
      sourceStorageObject: exists ? null : await composeArchive(gcp, point, archiveKey),
      guestOsFeatures: index === 0 && firmware === 'uefi' ? [{ type: 'UEFI_COMPATIBLE' }] : [],
    };
    await ensure(gcp, 'disks', {
      get: getDisk,
      insert: (requestId) => gcp.disks.insert({ ...zonal, requestId, diskResource }, once),
    });
    await removeArchive(gcp, point, archiveKey);
    return name;
  }));
  const rules = network === undefined ? await blockTag(gcp, key, nameOf(owner, key, 'vm')) : [];
  return { ...request, parts: { disks: disks.join(' '), rules: rules.join(' ') } };
}

const partsOf = ({ parts }: PreparedVm, name: string): string[] =>
  parts[name]?.split(' ').filter((part) => part !== '') ?? [];

export async function launch(gcp: Gcp, vm: PreparedVm): Promise<CloudVm> {
  const { owner, zone, region, subnet } = gcp.config;
  const name = nameOf(owner, vm.key, 'vm');
  // Without accessConfigs and serviceAccounts it has no public address and no identity.
  const instance = await ensureInstance(gcp, {
    name, labels: tagsOf(owner, vm.key.run), tags: { items: [name] },
    machineType: `zones/${zone}/machineTypes/${vm.instanceType}`,
    disks: partsOf(vm, 'disks').map((disk, index) =>
      ({ source: `zones/${zone}/disks/${disk}`, boot: index === 0, autoDelete: true })),
    networkInterfaces:
      [{ subnetwork: `regions/${region}/subnetworks/${vm.network?.subnet ?? subnet}` }],
  });
  if (instance.status === 'RUNNING') return view(instance);
  throw new CloudError('rejected', `instance ${name} is ${instance.status}`);
}

/** No instance can start without the boot disk, and GCP refuses to delete one that is in use. */
export async function revoke(gcp: Gcp, vm: PreparedVm): Promise<void> {
  const name = nameOf(gcp.config.owner, vm.key, 'vm');
  await gcp.session.until(`the launch ${name} to settle`, async () => {
    await deleteInstance(gcp, name);
    return await deleteDisk(gcp, present(partsOf(vm, 'disks')[0], 'a boot disk'))
      .then(() => true, (error: unknown) => {
        if (isCloudError(error, 'not-yet')) return false;
        throw error;
      });
  }, shutdownMsMax);
}

export async function connect(gcp: Gcp, vm: PreparedVm): Promise<void> {
  if (vm.network !== undefined) {
    throw new CloudError('rejected', 'the VM is in an isolated network');
  }
  const instance = nameOf(gcp.config.owner, vm.key, 'vm');
  const { tags } = await requireInstance(gcp, instance);
  const tagsResource = { items: gcp.config.networkTags, fingerprint: tags?.fingerprint ?? null };
  await operate(gcp, 'instances.setTags', (requestId) =>
    gcp.instances.setTags({ ...gcp.zonal, requestId, instance, tagsResource }, once));
  await Promise.all(partsOf(vm, 'rules').map((rule) => deleteRule(gcp, rule)));
}

/** A VM that is not running has no console. */
export async function readConsole(gcp: Gcp, instance: string): Promise<string> {
  const output = await gcp.session.read('instances.getSerialPortOutput', () =>
    gcp.instances.getSerialPortOutput({ ...gcp.zonal, instance, start: -consoleBytesMax }, once)
      .catch((error: Error) => {
        if (/is not ready/.test(error.message)) return undefined;
        throw error;
      }));
  return output?.[0].contents ?? '';
}

/** GCP always asks the guest to shut down first, for up to two minutes. */
export async function stop(gcp: Gcp, instance: string): Promise<void> {
  await operate(gcp, 'instances.stop', (requestId) =>
    gcp.instances.stop({ ...gcp.zonal, requestId, instance }, once));
  await gcp.session.until(`instance ${instance} to stop`, async () =>
    (await requireInstance(gcp, instance)).status === 'TERMINATED', shutdownMsMax);
}

export async function start(gcp: Gcp, instance: string): Promise<void> {
  await gcp.session.until(`instance ${instance} to finish stopping`, async () =>
    view(await requireInstance(gcp, instance)).power !== 'stopping', shutdownMsMax);
  await operate(gcp, 'instances.start', (requestId) =>
    gcp.instances.start({ ...gcp.zonal, requestId, instance }, once));
}
