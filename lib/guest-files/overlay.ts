/** A qcow2 file that takes what a helper guest writes to a disk of a point. */
import { execFile } from 'node:child_process';
import { open } from 'node:fs/promises';
import { promisify } from 'node:util';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { mib } from '../../contracts/units.ts';
import type { PointWriter } from '../repository/point-writer.ts';

export interface Overlay {
  readonly disk: string;
  readonly sizeBytes: number;
  readonly path: string;
}

const chunkBytes = 4 * mib;
const count = z.int().nonnegative();
/** `offset` is the place of the data in the file. */
const extents = z.array(z.object({
  start: count, length: count, present: z.boolean(), zero: z.boolean(), offset: count.optional(),
}));

const qemuImg = (words: readonly string[], uid?: number): Promise<string> =>
  promisify(execFile)('qemu-img', words, { uid, gid: uid, cwd: '/', maxBuffer: 64 * mib })
    .then(({ stdout }) => stdout, (error: Error) => {
      throw new CodedError('files/helper', error.message.slice(-500));
    });

export async function createOverlay(
  { disk, sizeBytes, path }: Overlay, socketPath: string,
): Promise<void> {
  await (await open(path, 'wx', 0o600)).close();
  const file = { driver: 'nbd', export: disk, server: { type: 'unix', path: socketPath } };
  await qemuImg(['create', '-f', 'qcow2', '-u', '-F', 'raw',
    '-b', `json:${JSON.stringify({ file })}`, path, String(sizeBytes)]);
}

/** Adds its blocks to the writer's draft. It is untrusted, so the user `uid` parses it. */
export async function saveOverlay(
  { path, ...target }: Overlay, writer: PointWriter, uid: number | undefined,
): Promise<void> {
  const image = { driver: 'qcow2', backing: null, file: { driver: 'file', filename: path } };
  const map = await qemuImg(['map', '--output=json', `json:${JSON.stringify(image)}`], uid);
  const file = await open(path);
  try {
    for (const { start, length, present, zero, offset } of extents.parse(JSON.parse(map))) {
      if (!present) continue;
      if (zero) {
        await writer.write({ ...target, offset: start, zeroBytes: length });
        continue;
      }
      if (offset === undefined) throw new CodedError('files/helper', 'its overlay is compressed');
      for (let done = 0; done < length; done += chunkBytes) {
        const data = Buffer.alloc(Math.min(chunkBytes, length - done));
        await file.read(data, 0, data.length, offset + done);
        await writer.write({ ...target, offset: start + done, data });
      }
    }
  } finally {
    await file.close();
  }
}
