/** Checks of a GCP project that create nothing. */
import type {
  CloudFinding, CloudPurpose, CloudVm, VmShape,
} from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { gib } from '../../contracts/units.ts';
import { findings, ifAllowed } from '../session.ts';
import { checkQuota, checkType } from '../shape.ts';
import { lastPart } from './account.ts';
import type { Gcp } from './account.ts';
import { bucketRequest } from './bucket.ts';
import { getResource } from './compute.ts';
import { persistentDisks } from './export/capture.ts';
import { exporterBootGib, smallExporter } from './export/size.ts';
import { getRegion, projectRights, readQuotas } from './limits.ts';
import { instanceTypes } from './machine-types.ts';
import { configuredSubnet, subnetForExports } from './network.ts';
import { gcpComputePermissions, gcpStoragePermissions } from './policy.ts';

function checkRights(scope: string, needed: readonly string[], granted: readonly string[]): void {
  const missing = needed.filter((permission) => !granted.includes(permission));
  if (missing.length > 0) throw new CloudError('denied', `${missing.join(', ')} on ${scope}`);
}

interface BucketSettings {
  readonly storageClass?: string;
  readonly retentionPolicy?: object;
  readonly defaultEventBasedHold?: boolean;
  readonly versioning?: { enabled?: boolean };
}

function bucketProblem(settings: BucketSettings, purpose: CloudPurpose): string | null {
  const { retentionPolicy, defaultEventBasedHold, versioning, storageClass = '' } = settings;
  if (retentionPolicy || defaultEventBasedHold) {
    return 'has a retention policy or a default hold, so uploads cannot be deleted: use another';
  }
  if (purpose !== 'standby') return null;
  if (versioning?.enabled) return 'keeps and bills all that a standby replaces: end its versioning';
  return /NEARLINE|COLDLINE|ARCHIVE/.test(storageClass)
    ? `bills all that a standby replaces for a month or more: use STANDARD, not ${storageClass}`
    : null;
}

async function checkBucket(gcp: Gcp, purpose: CloudPurpose): Promise<void> {
  const scope = `bucket ${gcp.config.bucket}`;
  const query = gcpStoragePermissions.map((name) => `permissions=${name}`).join('&');
  const { data: { permissions = [] } } = await bucketRequest<{ permissions?: string[] }>(
    gcp, 'testIamPermissions', `/iam/testPermissions?${query}`);
  checkRights(scope, gcpStoragePermissions, permissions);
  const settings = await ifAllowed(bucketRequest<BucketSettings>(gcp, 'buckets.get', ''));
  const problem = bucketProblem(settings?.data ?? {}, purpose);
  if (problem !== null) throw new CloudError('rejected', `${scope} ${problem}`);
}

/** Amounts by quota metric. Both pd-balanced and pd-ssd count as SSD_TOTAL_GB. */
type Needs = Readonly<Record<string, number>>;

function instanceNeeds({ name, vcpus }: { name: string; vcpus: number }): Needs {
  // E2 and N1 share one pool.
  const family = /^n2d?(?=-)/.exec(name)?.[0].toUpperCase();
  return { INSTANCES: 1, CPUS_ALL_REGIONS: vcpus, [family ? `${family}_CPUS` : 'CPUS']: vcpus };
}

async function needsOf(gcp: Gcp, purpose: CloudPurpose, vms: readonly VmShape[]): Promise<Needs[]> {
  const disks = vms.flatMap(({ diskBytes }) => diskBytes)
    .map((bytes) => ({ SSD_TOTAL_GB: Math.ceil(bytes / gib) }));
  if (purpose === 'move-out') {
    const exporter = { ...instanceNeeds(smallExporter), DISKS_TOTAL_GB: exporterBootGib };
    return [{ FIREWALLS: 3 }, ...disks.map((disk) => ({ ...disk, ...exporter }))];
  }
  const types = await instanceTypes(gcp);
  return [...disks, ...vms.map((vm) => ({ ...instanceNeeds(checkType(types, vm)), FIREWALLS: 2 }))];
}

async function checkQuotas(gcp: Gcp, needs: readonly Needs[]): Promise<void> {
  for (const [metric, quota] of await readQuotas(gcp)) {
    const needed = needs.reduce((sum, need) => sum + (need[metric] ?? 0), 0);
    if (needed > 0) checkQuota(`${metric} in ${quota.place}`, { ...quota, needed });
  }
}

async function checkSource(gcp: Gcp, vm: VmShape | CloudVm): Promise<void> {
  if (!('id' in vm)) return;
  const instance = await getResource(gcp, 'instance', vm.id);
  persistentDisks(instance);
  const creator = instance.metadata?.items?.find(({ key }) => key === 'created-by')?.value;
  if (!creator?.includes('/instanceGroupManagers/')) return;
  throw new CloudError('rejected', `instance ${vm.id} would be recreated by its managed instance `
    + `group ${lastPart(creator)} when it stops: abandon it there, and remove its metadata entry `
    + 'created-by if that remains');
}

export async function preflight(gcp: Gcp, purpose: CloudPurpose, vms: readonly VmShape[]):
Promise<CloudFinding[]> {
  const { project, zone, region } = gcp.config;
  const unusable = await findings(async () => {
    if ((await getRegion(gcp)).zones?.map(lastPart).includes(zone)) return;
    throw new CloudError('rejected', `zone ${zone} is not in region ${region}`);
  });
  if (unusable.length > 0) return unusable;
  return await findings(
    async () => checkRights(
      `project ${project}`, gcpComputePermissions, await projectRights(gcp, gcpComputePermissions)),
    () => checkBucket(gcp, purpose),
    () => (purpose === 'move-out' ? subnetForExports(gcp) : configuredSubnet(gcp)),
    ...purpose === 'move-out' ? vms.map((vm) => () => checkSource(gcp, vm)) : [],
    async () => vms.length > 0 && checkQuotas(gcp, await needsOf(gcp, purpose, vms)));
}
