/**
 * Compute Engine's import of a disk: a gzipped GNU tar file whose only member is disk.raw.
 *
 *   import.ts DISK BYTES, with the files that make up the archive as a JSON list on standard input
 *
 * zlib checks the CRC and the length. GNU tar checks the rest, on a copy of the archive with a hole
 * in place of the disk. It is a process of its own because gigabytes of short-lived buffers cost
 * five times as much beside the SDK's large heap.
 */
import { ok } from 'node:assert';
import { readFileSync, rmSync } from 'node:fs';
import { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import { createGunzip } from 'node:zlib';
import { runCommand } from '../../command.ts';
import { createFile, writeAt } from '../disk-files.ts';

const [disk = '', size] = process.argv.slice(2);
const [sizeBytes, skeleton] = [Number(size), `${disk}.tar`];
const zeros = Buffer.alloc(2 ** 18);

createFile(disk, sizeBytes);
createFile(skeleton, 0);
const parts = (await json(process.stdin) as string[]);
function* archive(): Generator<Buffer> {
  for (const file of parts) yield readFileSync(file);
}
let at = 0;
const tar = Readable.from(archive()).pipe(createGunzip({ chunkSize: zeros.length }));
for await (const chunk of tar as AsyncIterable<Buffer>) {
  const [start, end] = [Math.max(512 - at, 0), Math.max(512 + sizeBytes - at, 0)];
  const data = chunk.subarray(start, end);
  if (!data.equals(zeros.subarray(0, data.length))) writeAt(disk, at + start - 512, data);
  if (start > 0) writeAt(skeleton, at, chunk.subarray(0, start));
  if (end < chunk.length) writeAt(skeleton, at + end, chunk.subarray(end));
  at += chunk.length;
  ok(start < 512 || chunk.toString('latin1', 257, 265) === 'ustar  \0', 'it is not a GNU tar file');
}
const listing = await runCommand(['tar', '-tvf', skeleton]);
rmSync(skeleton);
ok(new RegExp(`^-.* ${sizeBytes} .* disk\\.raw\n$`).test(listing), listing);
