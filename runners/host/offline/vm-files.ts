/**
 * The files that make up a stopped VM, read as plain bytes so that no image format is interpreted.
 * Holes are skipped, and the digest does not depend on where a file system has them.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { localDisks, type VmSpec } from '../../../contracts/runner.ts';
import type { HostConfig } from '../../config.ts';
import { bootFileNames, usesUefi } from '../../hypervisor/boot-files.ts';
import { buildSeed } from '../../hypervisor/cloud-init-seed.ts';
import { diskPath, type VmPaths } from '../../hypervisor/vm-directory.ts';

/** Small enough that hashing one does not delay another VM's switchover in this process. */
export const blockBytes = 256 * 1024;
const zeros = Buffer.alloc(blockBytes);

type QemuConfig = Pick<HostConfig, 'qemu' | 'qemuImg'>;

export interface VmFile {
  readonly path: string;
  /** The VMM writes it, so the VM's user owns it. */
  readonly isWritable: boolean;
}

/** Lists a VM's files, in the same order on every host. */
export function filesOf(paths: VmPaths, spec: VmSpec): readonly VmFile[] {
  const writable = [
    ...localDisks(spec).map(({ name }) => diskPath(paths, name)),
    ...usesUefi(spec.boot) ? [paths.firmwareVars] : [],
    ...spec.tpm ? [paths.tpmState] : [],
  ];
  const readOnly = [
    ...bootFileNames(spec.boot).map((name) => paths[name]),
    ...buildSeed(spec) === null ? [] : [paths.seed],
    ...spec.generationId ? [paths.generationId] : [],
  ];
  return [
    ...writable.map((path) => ({ path, isWritable: true })),
    ...readOnly.map((path) => ({ path, isWritable: false })),
  ];
}

/** A file's size, and the ranges `[first, end)` of block numbers that are not holes. */
export interface MappedFile {
  readonly path: string;
  readonly sizeBytes: number;
  readonly ranges: readonly (readonly [number, number])[];
}

/** The VMM owns the disks' directory, so a link or a FIFO in a file's place must be refused. */
export async function openRegular(path: string, flags = constants.O_RDONLY): Promise<FileHandle> {
  const file = await open(path, flags | constants.O_NOFOLLOW | constants.O_NONBLOCK, 0o600)
    .catch((error: unknown) => {
      const isFull = codedErrorOf(error).code === 'disk/full';
      throw new CodedError(isFull ? 'disk/full' : 'host/files', String(error), error);
    });
  if ((await file.stat()).isFile()) return file;
  await file.close();
  throw new CodedError('host/files', `${path} is not a regular file`);
}

/** Node.js has no SEEK_DATA; `qemu-img map` of a raw file is just that. */
async function dataRanges(
  file: FileHandle, path: string, { qemu, qemuImg }: QemuConfig,
): Promise<MappedFile['ranges']> {
  const [program = '', ...args] = qemuImg;
  const child = spawn(program,
    [...args, 'map', '-U', '-f', 'raw', '--output=json', `/proc/${process.pid}/fd/${file.fd}`],
    { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, ...qemu.environment } });
  const ranges: [number, number][] = [];
  let problem = '';
  child.stderr.on('data', (text: Buffer) => { problem += text.toString(); });
  createInterface(child.stdout).on('line', (line) => {
    const extent = /"start": (\d+), "length": (\d+)/.exec(line);
    if (extent === null) problem += /^[[\]\s]*$/.test(line) ? '' : line;
    if (extent === null || line.includes('"zero": true')) return;
    const first = Math.floor(Number(extent[1]) / blockBytes);
    const end = Math.ceil((Number(extent[1]) + Number(extent[2])) / blockBytes);
    const last = ranges.at(-1);
    if (last !== undefined && last[1] >= first) last[1] = end;
    else ranges.push([first, end]);
  });
  const [code] = await once(child, 'close') as [number | null];
  if (code === 0 && problem === '') return ranges;
  throw new CodedError('host/files', `qemu-img map of ${path}: ${problem.slice(0, 400)}`);
}

/** Finds the data in each file. Failure: host/files. */
export async function mapFiles(
  files: readonly Pick<VmFile, 'path'>[], config: QemuConfig,
): Promise<readonly MappedFile[]> {
  const mapped: MappedFile[] = [];
  for (const { path } of files) {
    const file = await openRegular(path);
    try {
      const { size } = await file.stat();
      mapped.push({
        path, sizeBytes: size, ranges: size === 0 ? [] : await dataRanges(file, path, config) });
    } finally {
      await file.close();
    }
  }
  return mapped;
}

/** Total size of the blocks that `readBlocks` yields. */
export const dataBytesOf = (files: readonly MappedFile[]): number => files
  .flatMap(({ ranges, sizeBytes }) => ranges.map(([first, end]) =>
    Math.min(end * blockBytes, sizeBytes) - first * blockBytes))
  .reduce((sum, bytes) => sum + bytes, 0);

export interface Block {
  readonly fileIndex: number;
  readonly offset: number;
  readonly sizeBytes: number;
  /** Null if the block holds only zeros. */
  readonly data: Buffer | null;
}

/** Reads every block that is not a hole, in order. */
export async function* readBlocks(files: readonly MappedFile[]): AsyncGenerator<Block> {
  for (const [fileIndex, { path, ranges, sizeBytes: fileBytes }] of files.entries()) {
    const file = await openRegular(path);
    try {
      for (const offset of offsetsIn(ranges)) {
        const sizeBytes = Math.min(blockBytes, fileBytes - offset);
        const { buffer, bytesRead } = await file.read(
          Buffer.allocUnsafe(sizeBytes), 0, sizeBytes, offset);
        if (bytesRead < sizeBytes) throw new CodedError('host/files', `${path} has shrunk`);
        const isZero = buffer.equals(zeros.subarray(0, sizeBytes));
        yield { fileIndex, offset, sizeBytes, data: isZero ? null : buffer };
      }
    } finally {
      await file.close();
    }
  }
}

function* offsetsIn(ranges: MappedFile['ranges']): Generator<number> {
  for (const [first, end] of ranges) {
    for (let block = first; block < end; block += 1) yield block * blockBytes;
  }
}

/** SHA-256 over the files' sizes, and the position and content of every block with data. */
export class FilesDigest {
  readonly #hash = createHash('sha256');

  constructor(files: readonly MappedFile[]) {
    this.#hash.update(JSON.stringify(files.map(({ sizeBytes }) => sizeBytes)));
  }

  add({ fileIndex, offset, data }: Block): void {
    if (data !== null) this.#hash.update(`${fileIndex} ${offset} `).update(data);
  }

  hex(): string {
    return this.#hash.digest('hex');
  }
}
