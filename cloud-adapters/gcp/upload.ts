/**
 * Disks into GCP, which has no block API. A write is a set of objects in its run's folder:
 * `points/WRITE` records that it exists, `pieces/WRITE/` holds what it sent, and `manifests/WRITE`
 * seals it. The names of a full copy and of its rounds, which share pieces, have one prefix.
 */
import { crc32 } from 'node:zlib';
import type { CloudKey, DiskPoint, WriteRequest } from '../../contracts/cloud/adapter.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { roundUp, uploadBlocks } from '../blocks.ts';
import { nameOf } from '../naming.ts';
import { lastPart } from './account.ts';
import type { Gcp } from './account.ts';
import { deflatePiece } from './archive.ts';
import { RunFolder } from './bucket.ts';
import { mapRequests } from './concurrency.ts';
import { chainOf, pageNumberOf, readManifest, readPage, writeManifest } from './manifest.ts';
import type { Manifest } from './manifest.ts';
import { Changes, overlap, pieceName, split } from './pieces.ts';
import type { Piece } from './pieces.ts';
import { removeWritten } from './prune.ts';

const { blockBytes, diskUnitBytes } = cloudTraits.gcp;
const zeros = Buffer.alloc(blockBytes);

function writeName({ config }: Gcp, key: CloudKey, parent?: DiskPoint): string {
  const digest = nameOf(config.owner, key, 'write').slice(-16);
  return parent === undefined ? `${digest}-full` : chainOf(lastPart(parent.id)) + digest;
}

async function sendPieces(
  folder: RunFolder, name: string, request: WriteRequest, inherited: Manifest,
): Promise<void> {
  const { parent, source } = request;
  const changes = parent && new Changes(parent.sizeBytes);
  if (changes) for await (const range of source.ranges()) changes.add(range);
  // Blocks ascend, so one page at a time is enough.
  let page: { number: number; pieces: Promise<Piece[]> } | undefined;
  const storedIn = (number: number): Promise<Piece[]> => {
    if (page?.number !== number) page = { number, pieces: readPage(folder, inherited.get(number)) };
    return page.pieces;
  };
  await uploadBlocks(request, {
    blockBytes,
    async put(index, blockData) {
      const block = { offset: index * blockBytes, length: blockBytes };
      const stored = await storedIn(pageNumberOf(block));
      const ranges = changes?.replacements(block, stored) ?? split(block);
      const lengths = await mapRequests(ranges, async (range) => {
        const data = blockData.subarray(range.offset - block.offset).subarray(0, range.length);
        const isZero = data.equals(zeros.subarray(0, range.length));
        if (isZero && !stored.some((old) => overlap(old, range))) return 0;
        const piece = await deflatePiece(data);
        await folder.put(pieceName(name, range, crc32(data)), piece);
        return piece.length;
      });
      return lengths.reduce((sum, length) => sum + length, 0);
    },
  });
}

export async function write(gcp: Gcp, request: WriteRequest): Promise<DiskPoint> {
  const { key, parent, source } = request;
  const folder = new RunFolder(gcp, key.run);
  const name = writeName(gcp, key, parent);
  const id = `points/${name}`;
  if (!await folder.has(`manifests/${name}`)) {
    const inherited: Manifest = parent === undefined ? new Map()
      : await readManifest(folder, `manifests/${lastPart(parent.id)}`);
    const resume = request.resume && await folder.has(id) ? request.resume : undefined;
    await folder.put(id, Buffer.from(key.name));
    await sendPieces(folder, name, { ...request, resume }, inherited);
    await writeManifest(folder, name, inherited);
  }
  return { kind: 'point', id, run: key.run, sizeBytes: roundUp(source.sizeBytes, diskUnitBytes) };
}

export async function discardWrite(gcp: Gcp, key: CloudKey, parent?: DiskPoint): Promise<void> {
  // The write may have been a full copy after all.
  const names = new Set([writeName(gcp, key, parent), writeName(gcp, key)]);
  await removeWritten(gcp, key.run, [...names]);
}

/**
 * The written points of a run. A late request can store a piece after its point has gone: such
 * pieces count as points once the run has no others.
 */
export async function writtenPoints(gcp: Gcp, run: string): Promise<string[]> {
  const folder = new RunFolder(gcp, run);
  const points = await folder.list('points/');
  if (points.length > 0) return points;
  return (await folder.list('pieces/', { delimiter: '/' }))
    .map((name) => `points/${name.split('/')[1]}`);
}
