/** Reads an exported disk. Only pieces that are asked for leave the region. */
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { inflate } from 'node:zlib';
import { z } from 'zod';
import type { DiskPoint, DiskSource } from '../../../contracts/cloud/adapter.ts';
import { CloudError } from '../../../contracts/cloud/errors.ts';
import { cloudTraits } from '../../../contracts/cloud/traits.ts';
import { blockReader } from '../../blocks.ts';
import { lastPart } from '../account.ts';
import type { Gcp } from '../account.ts';
import { RunFolder } from '../bucket.ts';
import { damagedList, listBytesMax, parseList, tooLong } from '../stored-list.ts';

const { blockBytes } = cloudTraits.gcp;

/** A point of release 0.2.0 has the bare name as its id. */
export const exportObject = (id: string): string => `exports/${lastPart(id)}`;

/** Number, offset, length and digest. Compression makes random data slightly longer. */
const indexRow =
  z.tuple([z.int().min(0), z.int().min(0), z.int().min(1).max(2 * blockBytes), z.string()]);
type Index = Map<number, { offset: number; length: number; digest: string }>;

/** The object is a row of the parts that `exportScript` writes, each with its index at its end. */
export async function readIndex(folder: RunFolder, object: string): Promise<Index> {
  const index: Index = new Map();
  let position = await folder.sizeOf(object);
  const readBack = (length: number): Promise<Buffer> => {
    if (length > listBytesMax) throw damagedList(object, tooLong);
    if (length === 0 || length > position) throw damagedList(object, 'its length is wrong');
    return folder.read(object, { offset: position -= length, length });
  };
  while (position > 0) {
    const text = await readBack(Number((await readBack(8)).readBigUInt64BE()));
    const rows = parseList(text, indexRow, object);
    const end = position;
    position -= rows.reduce((sum, [, , length]) => sum + length, 0);
    for (const [number, offset, length, digest] of rows) {
      if (position < 0 || position + offset + length > end) {
        throw damagedList(object, `piece ${number} lies outside its part`);
      }
      index.set(number, { offset: position + offset, length, digest });
    }
  }
  return index;
}

export async function open(gcp: Gcp, point: DiskPoint, since?: DiskPoint): Promise<DiskSource> {
  const { id, run, sizeBytes } = point;
  const indexOf = (one: DiskPoint): Promise<Index> =>
    readIndex(new RunFolder(gcp, one.run), exportObject(one.id));
  const index = await indexOf(point);
  const earlier: Index = since === undefined ? new Map() : await indexOf(since);
  const fetch = async (number: number): Promise<Buffer | null> => {
    const piece = index.get(number);
    if (piece === undefined) return null;
    const packed = await new RunFolder(gcp, run).read(exportObject(id), piece);
    const sizes = { chunkSize: blockBytes, maxOutputLength: blockBytes };
    const data = await promisify(inflate)(packed, sizes).catch(() => packed);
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
