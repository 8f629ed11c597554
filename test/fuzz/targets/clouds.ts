/** The indexes of disks in Google Cloud Storage. */
import assert from 'node:assert/strict';
import { gzipSync } from 'node:zlib';
import type { RunFolder } from '../../../cloud-adapters/gcp/bucket.ts';
import { textParsers, type Targets } from '../target.ts';

const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;

/** Every object has this content. */
export const folderOf = (data: Buffer): RunFolder => ({
  sizeOf: async () => data.length,
  async read(_: string, { offset, length } = { offset: 0, length: data.length }) {
    // A server may answer an invalid range with the whole disk.
    assert(isCount(offset) && isCount(length - 1) && offset + length <= data.length, 'an invalid range is requested');
    return data.subarray(offset, offset + length);
  },
}) as Partial<RunFolder> as RunFolder;

/** Ten bytes of pieces, their index, and its length. */
function exportPart(index: Buffer): Buffer {
  const part = Buffer.concat([Buffer.alloc(10), index, Buffer.alloc(8)]);
  part.writeUInt32BE(index.length, part.length - 4);
  return part;
}

export const cloudTargets: Targets = {
  'gcp-export': async () => {
    const { readIndex } = await import('../../../cloud-adapters/gcp/export/reader.ts');
    const rows = (first: number): Buffer =>
      Buffer.from(JSON.stringify([[first, 0, 4, 'a'.repeat(64)], [first + 2, 4, 6, 'b'.repeat(64)]]));
    return {
      // A whole object, and an index that gets its length after its mutation.
      seeds: [Buffer.concat([exportPart(rows(0)), exportPart(rows(1))]), rows(0)],
      async parse(input) {
        const folder = folderOf(input[0] === 0 ? input : exportPart(input));
        for (const [number, piece] of await readIndex(folder, 'exports/a')) {
          assert(isCount(number), 'a piece has no place on the disk');
          await folder.read('exports/a', piece);
        }
      },
    };
  },
  'gcp-manifest': async () => {
    const { readManifest, readPage } = await import('../../../cloud-adapters/gcp/manifest.ts');
    const names = JSON.stringify(['pieces/w-1/0.77', 'pieces/w-2/40.4294967295.65536.65536']);
    const pages = JSON.stringify([[0, 'pieces/w-1/page-0'], [1, 'pieces/w-2/page-1']]);
    const read = async (manifest: Buffer, page = gzipSync(names)): Promise<void> => {
      for (const [number, listed] of await readManifest(folderOf(manifest), 'manifests/w-2')) {
        for (const { offset, length, crc } of await readPage(folderOf(page), listed)) {
          assert([number, offset, length, crc].every(isCount), 'a piece has no place on the disk');
        }
      }
    };
    return textParsers({
      stored: [(text) => text !== '' && read(Buffer.from(text, 'latin1')), names, gzipSync(pages).toString('latin1')],
      manifest: [(text) => read(gzipSync(text)), pages],
      page: [(text) => read(gzipSync(pages), gzipSync(text)), names],
    });
  },
};
