/** Bounded reads of an image whose content is not trusted. */
import type { FileHandle } from 'node:fs/promises';

export const sectorBytes = 512;
/** The block table of the largest VHDX has half of this. */
const tableBytesMax = 1 << 30;

export const has = (bytes: Buffer, offset: number, signature: string): boolean =>
  bytes.toString('latin1', offset, offset + signature.length) === signature;

/** Returns fewer bytes at the end of the file. */
export async function read(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, position);
  return buffer.subarray(0, bytesRead);
}

/** Its message is the reason to refuse an image, with what to do. */
export class Damage extends Error {}

export const cutOff = (evidence: string): Damage =>
  new Damage(`it is cut off: ${evidence}; download or copy it again`);

export const invalidTables = (): Damage =>
  new Damage('it is damaged: its tables are not valid; download or copy it again');

export class ImageFile {
  readonly size: number;
  readonly #file: FileHandle;
  readonly #signal: AbortSignal | undefined;
  #tableBytes = 0;

  constructor(file: FileHandle, size: number, signal?: AbortSignal) {
    this.#file = file;
    this.size = size;
    this.#signal = signal;
  }

  read(position: number, length: number): Promise<Buffer> {
    this.#signal?.throwIfAborted();
    return read(this.#file, Math.min(Math.max(0, position), this.size), length);
  }

  requireLength(bytes: number): void {
    if (bytes > this.size) throw cutOff(`it has ${this.size} of at least ${bytes} bytes`);
  }

  /** Tables do not overlap, so their sum is bounded by the file, and so is the work. */
  async table(position: number, length: number): Promise<Buffer> {
    this.requireLength(position + length);
    this.#tableBytes += length;
    if (this.#tableBytes > this.size) throw invalidTables();
    if (length > tableBytesMax) {
      throw new Damage('it is damaged: a table is larger than 1 GiB; download or copy it again');
    }
    return this.read(position, length);
  }

  /** Whether the last sector is what disks end with: zeros, or the backup of a GPT. */
  async endsLikeDisk(): Promise<boolean> {
    const last = await this.read(this.size - sectorBytes, sectorBytes);
    return has(last, 0, 'EFI PART') || last.every((byte) => byte === 0);
  }
}
