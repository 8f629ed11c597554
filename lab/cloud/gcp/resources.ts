/** Disks, snapshots, networks and instances, after Compute Engine's REST reference. */
import { randomInt } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { scriptPath } from '../../../lib/installation.ts';
import { runCommand } from '../../command.ts';
import { copyFile } from '../disk-files.ts';
import { randomHex, refuse } from '../world.ts';
import type { World } from '../world.ts';
import { Bucket, bucket } from './storage.ts';

export const [project, region, zone] = ['test-project', 'us-central1', 'us-central1-a'];
const gib = 2 ** 30;

export const machineTypes = ([
  ['e2-micro', 2, 1], ['e2-small', 2, 2], ['e2-medium', 2, 4], ['c3-standard-4', 4, 16],
  ...[2, 4, 8, 16].flatMap((vcpus) =>
    ['e2', 'n2'].map((family) => [`${family}-standard-${vcpus}`, vcpus, 4 * vcpus] as const)),
  ['n1-standard-1', 1, 3.75], ['n1-standard-2', 2, 7.5], ['e2-highmem-2', 2, 16],
] as const).map(([name, guestCpus, memoryGib]) =>
  ({ name, guestCpus, memoryMb: memoryGib * 1024, maximumPersistentDisks: 16 }));

/** The fields of all types that the rules below read. */
export interface Body {
  name: string; status?: string; labels?: object;
  sizeGb?: string; diskSizeGb?: string; sourceStorageObject?: string; sourceDisk?: string;
  guestOsFeatures?: { type: string }[] | undefined;
  network?: string; privateIpGoogleAccess?: boolean; autoCreateSubnetworks?: boolean;
  direction?: string; targetTags?: string[]; destinationRanges?: string[];
  denied?: { IPProtocol?: string }[]; allowed?: { IPProtocol?: string }[];
  machineType?: string; tags?: { items?: string[]; fingerprint?: string };
  networkInterfaces?: { subnetwork: string; networkIP?: string }[];
  metadata?: { items: { key: string; value: string }[] };
  disks?: (Pick<Body, 'diskSizeGb' | 'guestOsFeatures'> & {
    source?: string; autoDelete?: boolean; deviceName?: string;
    initializeParams?: { sourceImage?: string; sourceSnapshot?: string };
  })[];
}

export interface Resource {
  readonly type: string;
  readonly body: Body;
  /** The resources that cannot be deleted before this one. */
  uses: Resource[];
  isForeign: boolean;
  file?: string;
  /** Console output of an instance that runs only a startup script. */
  output?: string;
}

/** Checks an insert at once, and returns the part of it that runs in the background. */
type Creator = (resource: Resource) => () => unknown;

const invalid = (message: string): never => refuse(400, 'invalid', message);
const nothing = (): void => undefined;
const nameIn = (url: string | undefined): string => url?.split('/').at(-1) ?? '';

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
    ?? refuse(404, 'notFound', `The resource '${type}/${nameIn(url)}' was not found`);

  #ready(type: string, url: string | undefined): Resource {
    const resource = this.find(type, url);
    return resource.body.status !== 'CREATING' ? resource
      : refuse(400, 'resourceNotReady', `The resource '${url}' is not ready`);
  }

  #typeOf = ({ body }: Resource) =>
    machineTypes.find(({ name }) => name === nameIn(body.machineType))
    ?? invalid(`Invalid value for field 'resource.machineType': '${body.machineType}'`);

  vcpusUsed = (): number => this.all('instances')
    .filter(({ body }) => (this.world.machines.get(body.name)?.power ?? 'stopped') !== 'stopped')
    .reduce((sum, instance) => sum + this.#typeOf(instance).guestCpus, 0);

  /** The request has been accepted by now, so these errors show only in its operation. */
  allocate(instance: Resource): void {
    const { vcpuQuota, hasCapacity } = this.world.faults;
    if (this.vcpusUsed() + this.#typeOf(instance).guestCpus > vcpuQuota) {
      refuse(403, 'QUOTA_EXCEEDED', `Quota 'CPUS' exceeded. Limit: ${vcpuQuota} in ${region}.`);
    }
    if (!hasCapacity) refuse(503, 'ZONE_RESOURCE_POOL_EXHAUSTED', `${zone} has too few resources.`);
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
      const url = disk.body.sourceStorageObject ?? '';
      if (!url.endsWith('.tar.gz')) invalid('sourceStorageObject must end in .tar.gz');
      const archive = this.bucket.find(url.split(`/${bucket}/`)[1] ?? '');
      disk.file = this.world.newPath();
      const importer = [process.execPath, scriptPath('lab/cloud/gcp/import.ts'), disk.file];
      return () => runCommand([...importer, String(Number(disk.body.sizeGb) * gib)],
        { input: JSON.stringify(archive.map(({ file }) => file)), timeoutMs: 600_000 })
        .catch((error) => refuse(400, 'INVALID_IMAGE_FILE', `Not a valid image: ${error}`));
    },
    snapshots: (snapshot) => {
      const { file = '', body } = this.#ready('disks', snapshot.body.sourceDisk);
      const copy = snapshot.file = this.world.newPath();
      snapshot.body.diskSizeGb = body.sizeGb ?? '';
      const machine =
        [...this.world.machines.values()].find(({ spec }) => spec.disks.includes(file));
      return () => machine?.snapshot([[file, copy]]) ?? copyFile(file, copy);
    },
    instances: (instance) => {
      const { disks = [], networkInterfaces: [nic] = [] } = instance.body;
      const subnet = this.#ready('subnetworks', nic?.subnetwork);
      this.#typeOf(instance);
      if (nic) nic.networkIP = `10.0.${randomInt(16)}.${randomInt(4, 250)}`;
      instance.body.tags = { ...instance.body.tags, fingerprint: randomHex(12) };
      return disks[0]?.initializeParams?.sourceImage?.startsWith('projects/debian-cloud/')
        ? this.#runScript(instance, subnet) : this.#boot(instance, subnet);
    },
  };

  /** Isolation means that a rule that applies to the instance denies all egress. */
  #isReachable({ body: { tags } }: Resource, subnet: Resource): boolean {
    return !this.all('firewalls').some(({ body: rule, uses }) => uses[0] === subnet.uses[0]
      && rule.denied && rule.direction === 'EGRESS' && rule.destinationRanges?.[0] === '0.0.0.0/0'
      && (rule.targetTags?.some((tag) => tags?.items?.includes(tag)) ?? true));
  }

  #boot(instance: Resource, subnet: Resource): () => Promise<void> {
    const disks = (instance.body.disks ?? []).map((attached) => {
      const disk = this.#ready('disks', attached.source);
      const { sizeGb: diskSizeGb, guestOsFeatures } = disk.body;
      Object.assign(attached, { diskSizeGb, guestOsFeatures });
      return disk;
    });
    instance.uses = [subnet, ...disks];
    return async () => {
      this.allocate(instance);
      if (!this.resources.has(instance)) return;
      await this.world.addMachine(instance.body.name, {
        disks: disks.map(({ file = '' }) => file),
        isReachable: () => this.#isReachable(instance, subnet),
        isUefi: disks[0]?.body.guestOsFeatures?.some(({ type }) => type === 'UEFI_COMPATIBLE')
          ?? false,
      }).start();
    };
  }

  /**
   * The test cloud has no public images. For an instance of one it runs the startup script on this
   * machine, in a mount namespace in which the second disk has its name under /dev/disk/by-id.
   */
  #runScript(instance: Resource, subnet: Resource): () => void {
    const { disks: [, disk] = [], metadata } = instance.body;
    const { file = '' } = this.#ready('snapshots', disk?.initializeParams?.sourceSnapshot);
    const script = this.world.newPath();
    writeFileSync(script, metadata?.items.find(({ key }) => key === 'startup-script')?.value ?? '',
      { mode: 0o700 });
    const setUp = 'mount -t tmpfs none /dev && mkdir -p /dev/disk/by-id && ln -s "$1" "$2" && "$0"';
    instance.uses = [subnet];
    return () => {
      this.allocate(instance);
      instance.output = '';
      if (!subnet.body.privateIpGoogleAccess) return;
      void this.world.later(() =>
        runCommand(['unshare', '--map-root-user', '--mount', 'sh', '-c', setUp,
        script, file, `/dev/disk/by-id/google-${disk?.deviceName}`], { timeoutMs: 600_000 }))
        .catch(String).then((output) => { instance.output = output; });
    };
  }

  /** Checks a delete at once, and returns its background part. */
  deleter(resource: Resource): () => Promise<void> {
    const user = [...this.resources].find(({ uses }) => uses.includes(resource));
    if (user !== undefined) {
      refuse(400, 'resourceInUseByAnotherResource',
        `The resource '${resource.body.name}' is already being used by '${user.body.name}'`);
    }
    return async () => {
      if (resource.type === 'instances') {
        await this.world.machines.get(resource.body.name)?.stop(true);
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
