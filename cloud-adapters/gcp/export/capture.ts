/**
 * Disks out of GCP, which has no API that reads them or lists their changes. A captured point is
 * an object, into which an exporter has read a copy of the disk.
 */
import type { CloudKey, DiskPoint } from '../../../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../../../contracts/cloud/errors.ts';
import { cloudTraits } from '../../../contracts/cloud/traits.ts';
import { gib } from '../../../contracts/units.ts';
import { allFinished } from '../../blocks.ts';
import { nameOf } from '../../naming.ts';
import { lastPart } from '../account.ts';
import type { Disk, Gcp, Instance } from '../account.ts';
import { RunFolder } from '../bucket.ts';
import { deleteResource, ensure, findResource, getResource } from '../compute.ts';
import { mapRequests } from '../concurrency.ts';
import { projectRights, readQuotas } from '../limits.ts';
import { blockExporters, googleApiAddresses } from '../network.ts';
import { attachAfterBoot, checkExporter, defineExporter, ExporterFailure } from './exporter.ts';
import { exportObject } from './reader.ts';
import { exportScript } from './script.ts';
import { exportSize, smallExporter } from './size.ts';
import type { ExportSize } from './size.ts';

const { blockBytes } = cloudTraits.gcp;
const streamCountMax = 16;

interface GuestDisk {
  /** Of its copy, its snapshot and its export. */
  readonly name: string;
  readonly url: string;
  readonly sizeGib: number;
  readonly licenses: readonly string[];
}

/** What the exports of one capture share. */
interface Capture {
  readonly run: string;
  readonly networkTag: string;
  readonly canAttachLater: boolean;
  /** `last`: the VM is stopped, and waits for this capture. */
  readonly round: 'first' | 'later' | 'last';
}

class DiskExport {
  readonly #gcp: Gcp;
  readonly #capture: Capture;
  readonly #disk: GuestDisk;
  readonly #folder: RunFolder;
  readonly #exporter: string;
  readonly #partPrefix: string;
  readonly #parts: string[];

  constructor(gcp: Gcp, shared: Capture, disk: GuestDisk) {
    this.#gcp = gcp;
    this.#capture = shared;
    this.#disk = disk;
    this.#folder = new RunFolder(gcp, shared.run);
    this.#exporter = `${disk.name}-x`;
    this.#partPrefix = `${exportObject(disk.name)}.`;
    this.#parts = Array.from({ length: Math.min(disk.sizeGib, streamCountMax) },
      (_, index) => this.#partPrefix + index);
  }

  /** Tries the fast size, and then the one that the preflight has checked. */
  async run(fast: ExportSize): Promise<void> {
    await this.#export(fast).catch(async (error: unknown) => {
      if (!(error instanceof ExporterFailure || isCloudError(error, 'quota', 'capacity'))) {
        throw error;
      }
      await this.#cleanUp();
      await this.#export({ machineType: smallExporter.name, copyGib: this.#disk.sizeGib });
    }).catch((error: unknown) => {
      throw error instanceof ExporterFailure ? new CloudError('rejected', error.detail) : error;
    });
    // Deleting would add to the downtime, and the run's sweep follows.
    if (this.#capture.round !== 'last') await this.#cleanUp();
  }

  async #export(size: ExportSize): Promise<void> {
    const [gcp, folder, { name }] = [this.#gcp, this.#folder, this.#disk];
    if (await folder.has(exportObject(name))) return;
    const copying = ensure(gcp, 'disk', { name, run: this.#capture.run },
      async () => ({ ...await this.#copySource(), sizeGb: size.copyGib }));
    if (!this.#capture.canAttachLater) await copying;
    await allFinished<unknown>([copying, this.#startExporter(size)]);
    await attachAfterBoot(gcp, this.#exporter, name);
    await gcp.session.until(`the export of ${name}`, async () => {
      if ((await folder.list(this.#partPrefix)).length === this.#parts.length) return true;
      await checkExporter(gcp, this.#exporter);
      return false;
    });
    await folder.compose(exportObject(name), this.#parts.map(folder.fullName), 'delete');
  }

  /** A clone is ready at once, but keeps the disk's type, key and replication. */
  async #copySource(): Promise<Disk> {
    const [gcp, { name, url }] = [this.#gcp, this.#disk];
    const { zone, region } = gcp.config;
    const { type, diskEncryptionKey } = url.includes(`zones/${zone}/`)
      ? await findResource(gcp, 'disk', lastPart(url)) ?? {} : {};
    if (type && /pd-(balanced|ssd)$/.test(type) && !diskEncryptionKey) {
      return { type, sourceDisk: url };
    }
    // It stays until the sweep, so that the next one is incremental.
    await ensure(gcp, 'snapshot', { name, run: this.#capture.run },
      () => ({ sourceDisk: url, storageLocations: [region] }));
    return { type: `zones/${zone}/diskTypes/pd-ssd`, sourceSnapshot: `global/snapshots/${name}` };
  }

  async #startExporter({ machineType }: ExportSize): Promise<void> {
    const { run, networkTag, canAttachLater, round } = this.#capture;
    const { name, sizeGib, licenses } = this.#disk;
    const { endpoint } = this.#gcp.config;
    await ensure(this.#gcp, 'instance', { name: this.#exporter, run }, async () => {
      // An earlier exporter may have read an earlier copy.
      await this.#folder.deleteAll(this.#partPrefix);
      const script = exportScript({
        uploadUrls: await mapRequests(this.#parts, (part) => this.#folder.startUpload(part)),
        addresses: endpoint === undefined ? googleApiAddresses : [new URL(endpoint).hostname],
        pieceBytes: blockBytes, pieceCount: sizeGib * gib / blockBytes,
        // Compression is slower than the disk, and pays only if most pieces are downloaded.
        zlibLevel: round === 'first' ? 1 : 0,
      });
      return defineExporter(this.#gcp,
        { machineType, networkTag, script, licenses, copy: canAttachLater ? null : name });
    });
  }

  async #cleanUp(): Promise<void> {
    await deleteResource(this.#gcp, 'instance', this.#exporter);
    await deleteResource(this.#gcp, 'disk', this.#disk.name);
  }
}

/** The quota that each export may add for speed. Half of what is free stays for others. */
async function spareQuota(gcp: Gcp, disks: readonly GuestDisk[]) {
  const quotas = await readQuotas(gcp);
  const share = (metric: string, needed: number): number => {
    const { limit = Infinity, used = 0 } = quotas.get(metric) ?? {};
    return Math.max(limit - used - needed, 0) / 2 / disks.length;
  };
  const vcpus = disks.length * smallExporter.vcpus;
  return {
    vcpus: Math.min(share('CPUS', vcpus), share('CPUS_ALL_REGIONS', vcpus)),
    gib: share('SSD_TOTAL_GB', disks.reduce((sum, { sizeGib }) => sum + sizeGib, 0)),
  };
}

/** The instance's disks, if all of them can be copied. */
export const persistentDisks = ({ name, disks }: Instance): Omit<GuestDisk, 'name'>[] =>
  (disks ?? []).map(({ source: url, diskSizeGb, licenses }) => {
    if (url) return { url, sizeGib: Number(diskSizeGb), licenses: licenses ?? [] };
    throw new CloudError('rejected', `instance ${name} has a local SSD, which cannot be copied: `
      + 'copy what you need to a persistent disk, and recreate the instance without the SSD');
  });

export async function capture(gcp: Gcp, vm: string, key: CloudKey): Promise<DiskPoint[]> {
  const { run } = key;
  const instance = await getResource(gcp, 'instance', vm);
  const disks = persistentDisks(instance)
    .map((disk, index) => ({ ...disk, name: nameOf(gcp.config.owner, key, `capture-${index}`) }));
  const isFirst = (await new RunFolder(gcp, run).list('exports/'))
    .every((object) => disks.some(({ name }) => object.startsWith(exportObject(name))));
  const shared: Capture = {
    run, networkTag: await blockExporters(gcp, run),
    canAttachLater: (await projectRights(gcp, ['compute.instances.attachDisk'])).length > 0,
    round: isFirst ? 'first' : instance.status === 'TERMINATED' ? 'last' : 'later',
  };
  const spare = await spareQuota(gcp, disks);
  return await allFinished(disks.map(async (disk): Promise<DiskPoint> => {
    await new DiskExport(gcp, shared, disk).run(exportSize(disk.sizeGib, spare));
    return { kind: 'point', id: exportObject(disk.name), run, sizeBytes: disk.sizeGib * gib };
  }));
}
