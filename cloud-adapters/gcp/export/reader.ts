/** Reads an exported disk. Only pieces that are asked for leave the region. */
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { inflate } from 'node:zlib';
import type { DiskPoint, DiskSource } from '../../../contracts/cloud/adapter.ts';
import { CloudError } from '../../../contracts/cloud/errors.ts';
import { cloudTraits } from '../../../contracts/cloud/traits.ts';
import { blockReader } from '../../blocks.ts';
import { lastPart } from '../account.ts';
import type { Gcp } from '../account.ts';
import { RunFolder } from '../bucket.ts';

const { blockBytes } = cloudTraits.gcp;

/** A point of release 0.2.0 has the bare name as its id. */
export const exportObject = (id: string): string => `exports/${lastPart(id)}`;

type Index = Map<number, { offset: number; length: number; digest: string }>;

/** The object is a row of the parts that `exportScript` writes, each with its index at its end. */
async function readIndex(gcp: Gcp, { id, run }: DiskPoint): Promise<Index> {
  const [folder, object] = [new RunFolder(gcp, run), exportObject(id)];
  const index: Index = new Map();
  let position = await folder.sizeOf(object);
  const readBack = (length: number): Promise<Buffer> =>
    folder.read(object, { offset: position -= length, length });
  while (position > 0) {
    const text = await readBack(Number((await readBack(8)).readBigUInt64BE()));
    const rows = JSON.parse(text.toString()) as [number, number, number, string][];
    position -= rows.reduce((sum, [, , length]) => sum + length, 0);
    for (const [number, offset, length, digest] of rows) {
      index.set(number, { offset: position + offset, length, digest });
    }
  }
  return index;
}

export async function open(gcp: Gcp, point: DiskPoint, since?: DiskPoint): Promise<DiskSource> {
  const { id, run, sizeBytes } = point;
  const index = await readIndex(gcp, point);
  const earlier: Index = since === undefined ? new Map() : await readIndex(gcp, since);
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
