/**
 * Disks out of GCP, which has no API that reads them. A captured point is a snapshot, and an object
 * into which a short-lived VM has copied it. Only pieces that are asked for leave the region.
 */
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { inflate } from 'node:zlib';
import type { CloudKey, DiskPoint, DiskSource } from '../../contracts/cloud/adapter.ts';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { gib } from '../../contracts/units.ts';
import { blockReader } from '../blocks.ts';
import { nameOf, tagsOf } from '../naming.ts';
import { ifFound } from '../session.ts';
import { ensure, once } from './account.ts';
import type { Gcp, Instance } from './account.ts';
import { RunFolder } from './bucket.ts';
import { exportDevice, exportScript, failureMark } from './export-script.ts';
import {
  deleteInstance, disksOf, ensureInstance, findInstance, readConsole, requireInstance,
} from './instances.ts';
import { configuredSubnet } from './network.ts';

const { blockBytes } = cloudTraits.gcp;
/** Compute Engine deletes an export VM after this time, even if no worker does. */
const exportSecondsMax = 24 * 3_600;

const objectOf = (snapshot: string): string => `exports/${snapshot}`;
const exporterOf = (snapshot: string): string => `${snapshot}-x`;

function exporter({ config }: Gcp, { id, run }: DiskPoint, script: string): Instance {
  const labels = tagsOf(config.owner, run);
  const sourceImage = 'projects/debian-cloud/global/images/family/debian-12';
  const diskType = `zones/${config.zone}/diskTypes/pd-ssd`;
  return {
    name: exporterOf(id), labels, machineType: `zones/${config.zone}/machineTypes/e2-standard-2`,
    disks: [
      { boot: true, autoDelete: true, initializeParams: { labels, sourceImage } },
      {
        deviceName: exportDevice, autoDelete: true,
        initializeParams: { labels, diskType, sourceSnapshot: `global/snapshots/${id}` },
      },
    ],
    networkInterfaces: [{ subnetwork: `regions/${config.region}/subnetworks/${config.subnet}` }],
    metadata: { items: [{ key: 'startup-script', value: script }] },
    scheduling:
      { maxRunDuration: { seconds: exportSecondsMax }, instanceTerminationAction: 'DELETE' },
  };
}

async function exportSnapshot(gcp: Gcp, point: DiskPoint): Promise<void> {
  const folder = new RunFolder(gcp, point.run);
  const [object, vm] = [objectOf(point.id), exporterOf(point.id)];
  const isExported = async (): Promise<boolean> => await folder.sizeOf(object) !== undefined;
  if (!await isExported() && await findInstance(gcp, vm) === undefined) {
    const script = exportScript(await folder.startUpload(object), blockBytes);
    await ensureInstance(gcp, exporter(gcp, point, script));
  }
  const failure = await gcp.session.until(`the export of ${point.id}`, async () => {
    if (await isExported()) return null;
    const output = await ifFound(readConsole(gcp, vm)) ?? `${failureMark}: the VM is gone`;
    return new RegExp(`${failureMark}: (.*)`).exec(output)?.[1];
  });
  await deleteInstance(gcp, vm);
  if (failure !== null) throw new CloudError('not-yet', `exporting ${point.id} failed: ${failure}`);
}

export async function capture(gcp: Gcp, vm: string, key: CloudKey): Promise<DiskPoint[]> {
  const { config: { owner, zone, region, subnet }, snapshots, global } = gcp;
  if (!(await configuredSubnet(gcp)).privateIpGoogleAccess) {
    throw new CloudError('rejected',
      `reading disks needs Private Google Access on subnet ${subnet}: turn it on`);
  }
  return await Promise.all(disksOf(await requireInstance(gcp, vm)).map(async (disk, index) => {
    const name = nameOf(owner, key, `capture-${index}`);
    const snapshotResource = {
      name, labels: tagsOf(owner, key.run), storageLocations: [region],
      sourceDisk: `projects/${global.project}/zones/${zone}/disks/${disk}`,
    };
    const { diskSizeGb } = await ensure(gcp, 'snapshots', {
      get: () => snapshots.get({ ...global, snapshot: name }, once),
      insert: (requestId) => snapshots.insert({ ...global, requestId, snapshotResource }, once),
    });
    const point: DiskPoint =
      { kind: 'point', id: name, run: key.run, sizeBytes: Number(diskSizeGb) * gib };
    await exportSnapshot(gcp, point);
    return point;
  }));
}

/** Deletes what a snapshot's export has left. */
export async function removeExport(gcp: Gcp, run: string, snapshot: string): Promise<void> {
  await deleteInstance(gcp, exporterOf(snapshot));
  await new RunFolder(gcp, run).delete(objectOf(snapshot));
}

type Index = Map<number, { offset: number; length: number; digest: string }>;

async function readIndex(gcp: Gcp, { id, run }: DiskPoint): Promise<Index> {
  const folder = new RunFolder(gcp, run);
  const sizeBytes = await folder.sizeOf(objectOf(id));
  if (sizeBytes === undefined) throw new CloudError('not-found', `the export of ${id} is gone`);
  const end = sizeBytes - 8;
  const length =
    Number((await folder.read(objectOf(id), { offset: end, length: 8 })).readBigUInt64BE());
  const text = await folder.read(objectOf(id), { offset: end - length, length });
  return new Map((JSON.parse(text.toString()) as [number, number, number, string][])
    .map(([number, offset, bytes, digest]) => [number, { offset, length: bytes, digest }]));
}

export async function open(gcp: Gcp, point: DiskPoint, since?: DiskPoint): Promise<DiskSource> {
  const { id, run, sizeBytes } = point;
  const index = await readIndex(gcp, point);
  const earlier: Index = since === undefined ? new Map() : await readIndex(gcp, since);
  const fetch = async (number: number): Promise<Buffer | null> => {
    const piece = index.get(number);
    if (piece === undefined) return null;
    const packed = await new RunFolder(gcp, run).read(objectOf(id), piece);
    const data = await promisify(inflate)(packed, { chunkSize: blockBytes }).catch(() => packed);
    if (createHash('sha256').update(data).digest('hex') === piece.digest) return data;
    throw new CloudError('unknown-outcome', `piece ${number} of ${id} arrived damaged`);
  };
  return {
    sizeBytes,
    read: blockReader({ sizeBytes, blockBytes }, fetch),
    ranges: () => [...new Set([...index.keys(), ...earlier.keys()])]
      .filter((number) => index.get(number)?.digest !== earlier.get(number)?.digest)
      .sort((a, b) => a - b).map((number) => ({ offset: number * blockBytes, length: blockBytes })),
  };
}
