/** A test cloud's disks are sparse raw files. */
import { createHash } from 'node:crypto';
import { closeSync, openSync, readSync, truncateSync, writeFileSync, writeSync } from 'node:fs';
import { runCommand } from '../command.ts';

export function createFile(path: string, sizeBytes: number): void {
  writeFileSync(path, '');
  truncateSync(path, sizeBytes);
}

/** Copies it, and then pads or cuts the copy if a size is given. */
export async function copyFile(from: string, to: string, sizeBytes?: number): Promise<void> {
  await runCommand(['cp', '--sparse=always', from, to], { timeoutMs: 600_000 });
  if (sizeBytes !== undefined) truncateSync(to, sizeBytes);
}

function withFile(path: string, use: (descriptor: number) => unknown): void {
  const descriptor = openSync(path, 'r+');
  try {
    use(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

export const writeAt = (path: string, offset: number, data: Uint8Array): void =>
  withFile(path, (descriptor) => writeSync(descriptor, data, 0, data.length, offset));

export function readAt(path: string, offset: number, length: number): Buffer {
  const data = Buffer.alloc(length);
  withFile(path, (descriptor) => readSync(descriptor, data, 0, length, offset));
  return data;
}

/** Block index to digest, for every block that is not all zeros. */
export type BlockDigests = ReadonlyMap<number, string>;

export async function digestBlocks(path: string, blockBytes: number): Promise<BlockDigests> {
  const map = await runCommand(['qemu-img', 'map', '--output=json', '-f', 'raw', path]);
  const extents = JSON.parse(map) as { start: number; length: number; data: boolean }[];
  const digests = new Map<number, string>();
  const zeros = Buffer.alloc(blockBytes);
  for (const { start, length } of extents.filter(({ data }) => data)) {
    for (let at = Math.floor(start / blockBytes); at * blockBytes < start + length; at += 1) {
      const block = readAt(path, at * blockBytes, blockBytes);
      if (!block.equals(zeros)) digests.set(at, createHash('sha1').update(block).digest('hex'));
      if (at % 64 === 0) await new Promise(setImmediate);
    }
  }
  return digests;
}

export const differingBlocks = (a: BlockDigests, b: BlockDigests): number[] =>
  [...new Set([...a.keys(), ...b.keys()])].filter((index) => a.get(index) !== b.get(index))
    .sort((x, y) => x - y);
