/**
 * Disks into GCP, which has no block API. A written point ID is a set of objects in its run's
 * folder: `points/ID` says that it exists, `pieces/ID/INDEX.CRC` are the pieces that it sent, and
 * `manifests/ID` seals it with the list of all its pieces, including those of its ancestors.
 */
import { crc32 } from 'node:zlib';
import type { CloudKey, DiskPoint, WriteRequest } from '../../contracts/cloud/adapter.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { mapConcurrently, roundUp, uploadBlocks } from '../blocks.ts';
import { digestOf, nameOf } from '../naming.ts';
import { ifFound } from '../session.ts';
import type { Gcp } from './account.ts';
import { archiveEnds, deflatePiece } from './archive.ts';
import { RunFolder } from './bucket.ts';

const { blockBytes, diskUnitBytes } = cloudTraits.gcp;
const composeSourcesMax = 32;
const requestsInFlight = 16;

export const isWritten = (id: string): boolean => id.startsWith('points/');
const baseName = (name: string): string => name.split('/')[1] ?? '';

const readManifest = async (folder: RunFolder, name: string): Promise<string[]> =>
  JSON.parse((await folder.read(`manifests/${name}`)).toString()) as string[];

/** Later pieces replace earlier ones with the same index. */
const byIndex = (pieces: readonly string[]): Map<number, { name: string; crc: number }> =>
  new Map(pieces.map((name) => {
    const [index = 0, crc = 0] = (name.split('/')[2] ?? '').split('.').map(Number);
    return [index, { name, crc }];
  }));

export async function write(gcp: Gcp, request: WriteRequest): Promise<DiskPoint> {
  const { key, parent, source } = request;
  const folder = new RunFolder(gcp, key.run);
  const name = nameOf(gcp.config.owner, key, 'write');
  const id = `points/${name}`;
  if (await folder.sizeOf(`manifests/${name}`) === undefined) {
    const inherited = parent === undefined ? [] : await readManifest(folder, baseName(parent.id));
    const isStarted = await folder.sizeOf(id) !== undefined;
    await folder.put(id, Buffer.from(key.name));
    await uploadBlocks({ ...request, resume: isStarted ? request.resume : undefined }, {
      blockBytes,
      async put(index, data) {
        const piece = await deflatePiece(data);
        await folder.put(`pieces/${name}/${index}.${crc32(data)}`, piece);
        return piece.length;
      },
    });
    const pieces = byIndex([...inherited, ...await folder.list(`pieces/${name}/`)]);
    await folder.put(`manifests/${name}`,
      Buffer.from(JSON.stringify([...pieces.values()].map((piece) => piece.name))));
  }
  return { kind: 'point', id, run: key.run, sizeBytes: roundUp(source.sizeBytes, diskUnitBytes) };
}

/**
 * Joins a point's pieces into an archive inside Cloud Storage, and returns its URL. Until
 * `removeArchive`, its objects count as an unsealed point of the same run.
 */
export async function composeArchive(gcp: Gcp, point: DiskPoint, key: CloudKey): Promise<string> {
  const folder = new RunFolder(gcp, point.run);
  const name = nameOf(gcp.config.owner, key, point.id);
  const path = (part: string): string => `pieces/${name}/${part}`;
  const pieces = byIndex(await readManifest(folder, baseName(point.id)));
  const zeros = Buffer.alloc(blockBytes);
  const hole = { name: path('zeros'), crc: crc32(zeros) };
  const all =
    Array.from({ length: point.sizeBytes / blockBytes }, (_, at) => pieces.get(at) ?? hole);
  const { head, tail } = await archiveEnds(all.map(({ crc }) => crc), blockBytes);
  await folder.put(`points/${name}`, Buffer.from(key.name));
  await folder.put(hole.name, await deflatePiece(zeros));
  await folder.put(path('head'), head);
  await folder.put(path('tail'), tail);
  let parts = [path('head'), ...all.map((piece) => piece.name), path('tail')];
  while (parts.length > composeSourcesMax) {
    // Equal groups, which are runs of holes, get one name and are composed once.
    const groups = [...Map.groupBy(parts, (_, at) => Math.floor(at / composeSourcesMax)).values()]
      .map((sources) => [path(digestOf(sources)), sources] as const);
    await Array.fromAsync(mapConcurrently(new Map(groups), requestsInFlight,
      ([target, sources]) => folder.compose(target, sources)));
    parts = groups.map(([target]) => target);
  }
  await folder.compose(path('disk.tar.gz'), parts);
  return folder.urlOf(path('disk.tar.gz'));
}

export const removeArchive = (gcp: Gcp, point: DiskPoint, key: CloudKey): Promise<void> =>
  removeWritten(gcp, point.run, `points/${nameOf(gcp.config.owner, key, point.id)}`);

/** Deletes the point, and every piece that no other point has sent or lists. */
export async function removeWritten(gcp: Gcp, run: string, id: string): Promise<void> {
  const folder = new RunFolder(gcp, run);
  await folder.delete(`manifests/${baseName(id)}`);
  // In this order, a write that runs meanwhile shows as a point before its pieces are judged.
  const pieces = await folder.list('pieces/');
  const others =
    new Set((await folder.list('points/')).filter((name) => name !== id).map(baseName));
  const listed = await gcp.session.until('the manifests', async () => {
    // A manifest that vanishes may have passed its pieces to one that the listing missed.
    const manifests = await ifFound(Array.fromAsync(mapConcurrently(await folder.list('manifests/'),
      requestsInFlight, (name) => readManifest(folder, baseName(name)))));
    return manifests && new Set(manifests.flat());
  });
  const unused = pieces.filter((piece) => !listed.has(piece) && !others.has(baseName(piece)));
  await Array.fromAsync(mapConcurrently(unused, requestsInFlight, (piece) => folder.delete(piece)));
  await folder.delete(id);
}

/** The written points of a run. Concurrent removals can leave pieces, which count as one. */
export async function writtenPoints(gcp: Gcp, run: string): Promise<string[]> {
  const folder = new RunFolder(gcp, run);
  const points = await folder.list('points/');
  const hasOrphans = points.length === 0 && (await folder.list('pieces/', true)).length > 0;
  return hasOrphans ? ['points/orphans'] : points;
}
