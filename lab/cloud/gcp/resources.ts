/** Disks, snapshots, networks and instances, after Compute Engine's REST reference. */
import { randomBytes, randomInt } from 'node:crypto';
import { rmSync, truncateSync } from 'node:fs';
import { scriptPath } from '../../../lib/installation.ts';
import { runCommand } from '../../command.ts';
import { copyFile } from '../disk-files.ts';
import { randomHex, refuse } from '../world.ts';
import type { World } from '../world.ts';
import { allowsHttpsTo } from './firewall.ts';
import type { Rule } from './firewall.ts';
import { machineTypes } from './machine-types.ts';
import { quickImport } from './quick-import.ts';
import { ScriptVm } from './script-vm.ts';
import { Bucket, bucket } from './storage.ts';

export const [project, region, zone] = ['test-project', 'us-central1', 'us-central1-a'];
const gib = 2 ** 30;
/** These are only compared with firewall rules. */
const [outsideAddress, restrictedApiAddress] = ['203.0.113.1', '199.36.153.4'];

export interface Attachment {
  source?: string; autoDelete?: boolean; deviceName?: string; mode?: string; type?: string;
  initializeParams?: { sourceImage?: string };
}

/** The fields of all types that the rules below read. */
export interface Body extends Rule {
  name: string; id?: string; status?: string;
  labels?: Record<string, string>; labelFingerprint?: string;
  type?: string; sizeGb?: string; diskSizeGb?: string; guestOsFeatures?: { type: string }[];
  sourceStorageObject?: string; sourceDisk?: string; sourceSnapshot?: string;
  network?: string; privateIpGoogleAccess?: boolean; autoCreateSubnetworks?: boolean;
  machineType?: string; tags?: { items?: string[]; fingerprint?: string };
  networkInterfaces?: { subnetwork: string; networkIP?: string }[];
  metadata?: { items: { key: string; value: string }[] };
  disks?: Attachment[];
}

export interface Resource {
  readonly type: string;
  readonly body: Body;
  /** The resources that cannot be deleted before this one. */
  uses: Resource[];
  isForeign: boolean;
  file?: string;
  script?: ScriptVm;
}

/** Checks an insert at once, and returns the part of it that runs in the background. */
type Creator = (resource: Resource) => () => unknown;

const invalid = (message: string): never => refuse(400, 'invalid', message);
const nothing = (): void => undefined;
export const nameIn = (url: string | undefined): string => url?.split('/').at(-1) ?? '';
export const newId = (): string => String(randomBytes(8).readBigUInt64BE() >> 1n);

export function pathOf(type: string, name: string): string {
  const scope = type === 'subnetworks' ? `regions/${region}`
    : ['instances', 'disks', 'operations'].includes(type) ? `zones/${zone}` : 'global';
  return `projects/${project}/${scope}/${type}/${name}`;
}

export const notFound = (path: string): never =>
  refuse(404, 'notFound', `The resource '${path}' was not found`);

const typeOf = ({ body }: Resource) =>
  machineTypes.find(({ name }) => name === nameIn(body.machineType))
  ?? invalid(`Invalid value for field 'resource.machineType': '${body.machineType}'`);

/** What a resource takes of each quota; vCPUs only while it runs. */
function usageOf(resource: Resource, isRunning: boolean): Record<string, number> {
  const { type, body } = resource;
  if (type === 'firewalls') return { FIREWALLS: 1 };
  if (/pd-(balanced|ssd)$/.test(body.type ?? '')) return { SSD_TOTAL_GB: Number(body.sizeGb) };
  if (type !== 'instances') return {};
  const { name, guestCpus } = typeOf(resource);
  const pool = /^(e2|n1)-/.test(name) ? 'CPUS' : `${name.split('-')[0]?.toUpperCase()}_CPUS`;
  return { INSTANCES: 1, ...isRunning && { [pool]: guestCpus, CPUS_ALL_REGIONS: guestCpus } };
}

export class Project {
  readonly resources = new Set<Resource>();
  readonly world: World;
  readonly bucket: Bucket;

  constructor(world: World) {
    this.world = world;
    this.bucket = new Bucket(world);
  }

  all = (type: string): Resource[] => [...this.resources].filter((found) => found.type === type);

  /** By name or URL. */
  find = (type: string, url: string | undefined): Resource =>
    this.all(type).find(({ body }) => body.name === nameIn(url))
    ?? notFound(pathOf(type, nameIn(url)));

  #ready(type: string, url: string | undefined): Resource {
    const resource = this.find(type, url);
    return resource.body.status !== 'CREATING' ? resource
      : refuse(400, 'resourceNotReady', `The resource '${pathOf(type, nameIn(url))}' is not ready`);
  }

  powerOf = ({ body, script }: Resource) =>
    (script ? 'running' : this.world.machines.get(body.name)?.power);

  /** `starting` counts as running already. */
  quotas(starting?: Resource): { metric: string; limit: number; usage: number }[] {
    const { vcpuQuota, gcp } = this.world.faults;
    const usages = [...this.resources].map((resource) => usageOf(resource,
      resource === starting || (this.powerOf(resource) ?? 'stopped') !== 'stopped'));
    const limits = { CPUS: vcpuQuota, N2_CPUS: vcpuQuota, N2D_CPUS: vcpuQuota, ...gcp.quotas };
    return Object.entries(limits).map(([metric, limit]) =>
      ({ metric, limit, usage: usages.reduce((sum, usage) => sum + (usage[metric] ?? 0), 0) }));
  }

  /** The request has been accepted by now, so these errors show only in its operation. */
  allocate(resource: Resource): void {
    for (const { metric, limit, usage } of this.quotas(resource)) {
      if (usage <= limit || !(metric in usageOf(resource, true))) continue;
      refuse(403, 'QUOTA_EXCEEDED', `Quota '${metric}' exceeded. Limit: ${limit} in ${region}.`);
    }
    if (resource.type === 'instances' && !this.world.faults.hasCapacity) {
      refuse(503, 'ZONE_RESOURCE_POOL_EXHAUSTED', `${zone} has too few resources.`);
    }
  }

  readonly creators: Record<string, Creator> = {
    networks: ({ body }) =>
      (body.autoCreateSubnetworks === undefined ? invalid('Legacy networks are retired') : nothing),
    subnetworks: (subnet) => {
      subnet.uses = [this.#ready('networks', subnet.body.network)];
      return nothing;
    },
    firewalls: (rule) => {
      rule.uses = [this.#ready('networks', rule.body.network)];
      return (rule.body.denied ?? rule.body.allowed)?.[0]?.IPProtocol ? nothing
        : invalid('A rule needs an IPProtocol');
    },
    disks: (disk) => {
      const { sourceDisk, sourceSnapshot } = disk.body;
      disk.body.type ??= `zones/${zone}/diskTypes/pd-standard`;
      if (sourceDisk) return this.#copy(this.#ready('disks', sourceDisk), disk, 'sizeGb');
      return sourceSnapshot ? this.#copy(this.#ready('snapshots', sourceSnapshot), disk, 'sizeGb')
        : this.#import(disk);
    },
    snapshots: (snapshot) =>
      this.#copy(this.#ready('disks', snapshot.body.sourceDisk), snapshot, 'diskSizeGb'),
    instances: (instance) => {
      const { disks = [], networkInterfaces: [nic] = [] } = instance.body;
      instance.uses = [this.#ready('subnetworks', nic?.subnetwork)];
      typeOf(instance);
      if (nic) nic.networkIP = `10.0.${randomInt(16)}.${randomInt(4, 250)}`;
      instance.body.tags = { ...instance.body.tags, fingerprint: randomHex(12) };
      instance.body.labelFingerprint = randomHex(12);
      return disks[0]?.initializeParams?.sourceImage?.startsWith('projects/debian-cloud/')
        ? this.#runScript(instance) : this.#boot(instance);
    },
  };

  #import(disk: Resource): () => Promise<void> {
    const url = disk.body.sourceStorageObject ?? '';
    if (!url.endsWith('.tar.gz')) invalid('sourceStorageObject must end in .tar.gz');
    const files = this.bucket.find(url.split(`/${bucket}/`)[1] ?? '').map(({ file }) => file);
    const [file, sizeBytes] = [disk.file = this.world.newPath(), Number(disk.body.sizeGb) * gib];
    const importer = [process.execPath, scriptPath('lab/cloud/gcp/import.ts'), file];
    return async () => {
      try {
        if (this.world.options.boots === false) return quickImport(files, file, sizeBytes);
        await runCommand([...importer, String(sizeBytes)],
          { input: JSON.stringify(files), timeoutMs: 600_000 });
      } catch (error) {
        refuse(400, 'INVALID_IMAGE_FILE', `Not a valid image: ${String(error)}`);
      }
    };
  }

  #copy({ file = '', body }: Resource, copy: Resource, size: 'sizeGb' | 'diskSizeGb'):
  () => Promise<void> {
    const sourceGb = body.sizeGb ?? body.diskSizeGb ?? '';
    const sizeGb = Number(copy.body[size] ??= sourceGb);
    if (sizeGb < Number(sourceGb)) invalid('A disk cannot be smaller than its source');
    const target = copy.file = this.world.newPath();
    const machine = [...this.world.machines.values()].find(({ spec }) => spec.disks.includes(file));
    return async () => {
      await (machine?.snapshot([[file, target]]) ?? copyFile(file, target));
      truncateSync(target, sizeGb * gib);
    };
  }

  canSendOut({ body, uses: [subnet] }: Resource, address = outsideAddress): boolean {
    const rules = this.all('firewalls').filter(({ uses }) => uses[0] === subnet?.uses[0]);
    return allowsHttpsTo(address, rules.map((rule) => rule.body), body.tags?.items ?? []);
  }

  #requireUnused(resource: Resource): void {
    const user = [...this.resources].find(({ uses }) => uses.includes(resource));
    if (user === undefined) return;
    const [used, by] = [resource, user].map(({ type, body }) => pathOf(type, body.name));
    refuse(400, 'resourceInUseByAnotherResource',
      `The resource '${used}' is already being used by '${by}'`);
  }

  /** Gives a disk to an instance, and fills in the attachment. */
  attach(instance: Resource, attached: Attachment): Resource {
    const disk = this.#ready('disks', attached.source);
    this.#requireUnused(disk);
    const { name, sizeGb: diskSizeGb, guestOsFeatures } = disk.body;
    Object.assign(attached, {
      source: `https://www.googleapis.com/compute/v1/${pathOf('disks', name)}`,
      diskSizeGb, guestOsFeatures, mode: attached.mode ?? 'READ_WRITE',
    });
    instance.uses.push(disk);
    instance.script?.attach(attached.deviceName ?? '', disk.file ?? '');
    return disk;
  }

  #boot(instance: Resource): () => Promise<void> {
    const disks = (instance.body.disks ?? []).filter(({ type }) => type !== 'SCRATCH')
      .map((attached) => this.attach(instance, attached));
    return async () => {
      if (!this.resources.has(instance)) return;
      const machine = this.world.addMachine(instance.body.name, {
        disks: disks.map(({ file = '' }) => file),
        isReachable: () => this.canSendOut(instance),
        isUefi: disks[0]?.body.guestOsFeatures?.some(({ type }) => type === 'UEFI_COMPATIBLE')
          ?? false,
      });
      if (instance.body.status !== 'TERMINATED') await machine.start();
    };
  }

  #runScript(instance: Resource): () => Promise<void> {
    const { disks: [, ...disks] = [], metadata } = instance.body;
    const script = metadata?.items.find(({ key }) => key === 'startup-script')?.value ?? '';
    const files = disks.map((attached) => this.attach(instance, attached).file ?? '');
    return async () => {
      if (!this.resources.has(instance)) return;
      const vm = instance.script = new ScriptVm(this.world, script,
        this.world.faults.gcp.hasPrivateGoogleAccess
        && this.canSendOut(instance, restrictedApiAddress));
      await vm.started;
      for (const [index, file] of files.entries()) vm.attach(disks[index]?.deviceName ?? '', file);
    };
  }

  /** Checks a delete at once, and returns its background part. */
  deleter(resource: Resource): () => Promise<void> {
    this.#requireUnused(resource);
    return async () => {
      this.#requireUnused(resource);
      if (resource.type === 'instances') {
        await (resource.script ?? this.world.machines.get(resource.body.name))?.stop(true);
      }
      const disks = resource.uses.filter(({ body }) => resource.body.disks?.some(
        ({ source, autoDelete }) => autoDelete && nameIn(source) === body.name));
      for (const gone of [resource, ...disks]) {
        const { file } = gone;
        if (file !== undefined) void this.world.idle().then(() => rmSync(file, { force: true }));
        this.resources.delete(gone);
      }
    };
  }
}
