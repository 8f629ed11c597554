/** Checks that a qcow2 file holds every cluster that its tables name. */
import { constants, inflateRawSync, zstdDecompressSync } from 'node:zlib';
import { cutOff, invalidTables, sectorBytes, type ImageFile } from './image-file.ts';

/** Bits 9 to 55 of an entry. BigInt would be slow for millions of them. */
const offsetAt = (table: Buffer, at: number): number =>
  table.readUIntBE(at + 1, 3) * 2 ** 32 + (table.readUInt32BE(at + 4) >>> 9) * sectorBytes;

function layoutOf(head: Buffer) {
  const clusterBits = head.readUInt32BE(20);
  if (clusterBits < 9 || clusterBits > 21) throw invalidTables();
  const features = head.readUInt32BE(4) === 2 ? 0 : head.readUInt8(79);
  return {
    clusterBits, clusterBytes: 2 ** clusterBits, virtualBytes: Number(head.readBigUInt64BE(24)),
    isZstd: (features & 8) !== 0, hasSubclusters: (features & 16) !== 0,
  };
}
type Layout = ReturnType<typeof layoutOf>;

interface Cluster {
  readonly offset: number;
  readonly length: number;
  readonly kind: 'compressed' | 'inner' | 'end-of-disk';
}

function clusterAt(table: Buffer, at: number, restBytes: number, layout: Layout): Cluster {
  const { clusterBits, clusterBytes, hasSubclusters } = layout;
  if ((table.readUInt8(at) & 0x40) !== 0) {
    const [entry, offsetBits] = [BigInt.asUintN(62, table.readBigUInt64BE(at)), 70 - clusterBits];
    const offset = Number(BigInt.asUintN(offsetBits, entry));
    const sectors = Number(entry >> BigInt(offsetBits)) + 1;
    return { offset, length: sectors * sectorBytes - offset % sectorBytes, kind: 'compressed' };
  }
  const readsAsZeros = (table.readUInt8(at + 7) & 1) !== 0;
  const usedPart = hasSubclusters ? 1 - Math.clz32(table.readUInt32BE(at + 12)) / 32
    : Number(!readsAsZeros);
  return {
    offset: offsetAt(table, at), length: Math.min(usedPart * clusterBytes, restBytes),
    kind: restBytes > clusterBytes ? 'inner' : 'end-of-disk',
  };
}

/** The cluster of guest data that lies last in the file. */
async function lastCluster(file: ImageFile, head: Buffer, layout: Layout): Promise<Cluster | null> {
  const { clusterBytes, virtualBytes, hasSubclusters } = layout;
  const entryBytes = hasSubclusters ? 16 : 8;
  const l1 = await file.table(Number(head.readBigUInt64BE(40)), head.readUInt32BE(36) * 8);
  let last = null as Cluster | null;
  for (let index = 0; index < l1.length / 8; index += 1) {
    const position = offsetAt(l1, index * 8);
    if (position === 0) continue;
    const l2 = await file.table(position, clusterBytes);
    for (let at = 0; at < l2.length; at += entryBytes) {
      const guestOffset = (index * clusterBytes + at) / entryBytes * clusterBytes;
      const cluster = clusterAt(l2, at, virtualBytes - guestOffset, layout);
      if (cluster.length > 0 && cluster.offset > (last?.offset ?? 0)) last = cluster;
    }
  }
  return last;
}

function unpacks(bytes: Buffer, { isZstd, clusterBytes }: Layout): boolean {
  const limit = { maxOutputLength: clusterBytes };
  try {
    const cluster = isZstd ? zstdDecompressSync(bytes, limit)
      : inflateRawSync(bytes, { ...limit, finishFlush: constants.Z_SYNC_FLUSH });
    return cluster.length === clusterBytes;
  } catch (error) {
    // Node takes the padding after a complete frame for the start of another.
    return (error as NodeJS.ErrnoException).code === 'ZSTD_error_prefix_unknown';
  }
}

export async function checkQcow2(file: ImageFile, head: Buffer): Promise<void> {
  const layout = layoutOf(head);
  const last = await lastCluster(file, head, layout);
  const refcountsAt = Number(head.readBigUInt64BE(48));
  file.requireLength(refcountsAt + 1);
  if (head.readUInt32BE(60) > 0) file.requireLength(Number(head.readBigUInt64BE(64)) + 1);
  if (last === null || last.offset + last.length <= file.size) return;
  if (last.offset >= file.size) file.requireLength(last.offset + last.length);
  // The stated length of compressed data is only an upper bound. And a preallocated image that
  // was grown ends where its disk once did, which can be at any sector of a cluster.
  const isWhole = last.kind === 'compressed'
    ? unpacks(await file.read(last.offset, last.length), layout)
    : file.size % sectorBytes === 0 && (last.kind === 'inner' || await file.endsLikeDisk());
  if (!isWhole) throw cutOff('its last cluster is incomplete');
}
