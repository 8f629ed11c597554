/** Checks that a VMDK, VHD, VHDX or VDI file holds every block that its tables name. */
import { mib } from '../../contracts/units.ts';
import { readVhdxLayout } from './header.ts';
import { cutOff, has, invalidTables, sectorBytes, type ImageFile } from './image-file.ts';

/** A stream is written in one pass, so a copy of the header at its end locates the tables. */
async function finalVmdkHeader(file: ImageFile, head: Buffer): Promise<Buffer> {
  if (head.readBigInt64LE(56) !== -1n) return head;
  const end = Math.ceil(file.size / sectorBytes) * sectorBytes;
  const footer = await file.read(end - 2 * sectorBytes, sectorBytes);
  if (has(footer, 0, 'KDMV') && footer.readBigInt64LE(56) !== -1n) return footer;
  throw cutOff('the footer of its stream is missing');
}

export async function checkSparseVmdk(file: ImageFile, head: Buffer): Promise<void> {
  const header = await finalVmdkHeader(file, head);
  const bytesAt = (at: number): number => Number(header.readBigUInt64LE(at)) * sectorBytes;
  const [virtualBytes, grainBytes, perTable] = [bytesAt(12), bytesAt(20), header.readUInt32LE(44)];
  if (grainBytes === 0 || perTable === 0) throw invalidTables();
  // The space for metadata. QEMU counts a partial sector as whole.
  file.requireLength(bytesAt(64) - sectorBytes + 1);
  const grainCount = Math.ceil(virtualBytes / grainBytes);
  const directory = await file.table(bytesAt(56), Math.ceil(grainCount / perTable) * 4);
  // The sectors 0 and 1 stand for zeros.
  let [lastSector, lastGrain] = [1, -1];
  for (let first = 0; first < grainCount; first += perTable) {
    const sector = directory.readUInt32LE(first / perTable * 4);
    if (sector <= 1) continue;
    const count = Math.min(perTable, grainCount - first);
    const table = await file.table(sector * sectorBytes, count * 4);
    for (let index = 0; index < count; index += 1) {
      const entry = table.readUInt32LE(index * 4);
      if (entry > lastSector) [lastSector, lastGrain] = [entry, first + index];
    }
  }
  if (lastGrain < 0) return;
  const start = lastSector * sectorBytes;
  const isCompressed = header.readUInt16LE(77) === 1;
  const hasMarkers = (header.readUInt32LE(8) & 1 << 17) !== 0;
  const length = !isCompressed ? Math.min(grainBytes, virtualBytes - lastGrain * grainBytes)
    : hasMarkers ? 12 + (await file.table(start, 12)).readUInt32LE(8) : 1;
  file.requireLength(start + length);
}

/** `startOf` gives null for a block that is not stored. The last block may end with the disk. */
function requireBlocks(
  file: ImageFile, virtualBytes: number, blockBytes: number,
  startOf: (block: number) => number | null,
): void {
  if (blockBytes === 0) throw invalidTables();
  let end = 0;
  for (let block = 0; block * blockBytes < virtualBytes; block += 1) {
    const start = startOf(block);
    if (start === null) continue;
    end = Math.max(end, start + Math.min(blockBytes, virtualBytes - block * blockBytes));
  }
  file.requireLength(end);
}

export async function checkVhd(file: ImageFile, head: Buffer): Promise<void> {
  // Only a dynamic VHD starts with a copy of its footer.
  if (!has(head, 0, 'conectix')) {
    const footer = await file.read(file.size - sectorBytes, sectorBytes);
    return file.requireLength(Number(footer.readBigUInt64BE(48)));
  }
  const header = await file.table(Number(head.readBigUInt64BE(16)), 1024);
  if (!has(header, 0, 'cxsparse')) throw invalidTables();
  const [count, blockBytes] = [header.readUInt32BE(28), header.readUInt32BE(32)];
  const table = await file.table(Number(header.readBigUInt64BE(16)), count * 4);
  const bitmapSectors = Math.ceil(blockBytes / sectorBytes / 8 / sectorBytes);
  // QEMU needs the last block in full, too.
  requireBlocks(file, count * blockBytes, blockBytes, (block) => {
    const sector = table.readUInt32BE(block * 4);
    return sector === 0xffff_ffff ? null : (sector + bitmapSectors) * sectorBytes;
  });
}

export async function checkVhdx(file: ImageFile, head: Buffer): Promise<void> {
  const { virtualBytes, blockBytes, logicalSectorBytes, tableOffset } =
    await readVhdxLayout(head, (position, length) => file.read(position, length));
  if (blockBytes === 0 || logicalSectorBytes === 0) throw invalidTables();
  // The entry of a bitmap follows those of every 2^23 sectors.
  const entryOf = (block: number): number =>
    8 * (block + Math.floor(block * blockBytes / logicalSectorBytes / 2 ** 23));
  const table = await file.table(tableOffset, entryOf(Math.ceil(virtualBytes / blockBytes)));
  const fullyPresent = 6;
  requireBlocks(file, virtualBytes, blockBytes, (block) =>
    ((table.readUInt8(entryOf(block)) & 7) === fullyPresent
      ? Number(table.readBigUInt64LE(entryOf(block)) >> 20n) * mib : null));
}

export async function checkVdi(file: ImageFile, head: Buffer): Promise<void> {
  const [dataOffset, blockBytes] = [head.readUInt32LE(344), head.readUInt32LE(376)];
  const table = await file.table(head.readUInt32LE(340), head.readUInt32LE(384) * 4);
  requireBlocks(file, Number(head.readBigUInt64LE(368)), blockBytes, (block) => {
    const index = table.readUInt32LE(block * 4);
    return index >= 0xffff_fffe ? null : dataOffset + index * blockBytes;
  });
}
