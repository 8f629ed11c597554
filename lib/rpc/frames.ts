/** Length-prefixed frames (4 bytes, big-endian) on a byte stream, with raw or JSON bodies. */
import type { Readable } from 'node:stream';
import { limits } from '../../contracts/limits.ts';

export const frameHeadBytes = 4;

/** A peer broke the framing; the connection can't be used any further. */
export class FrameError extends Error {
  override readonly name = 'FrameError';
}

/** Splits a byte stream into frames, wherever the chunk boundaries fall. */
export class FrameCutter {
  readonly #bodyBytesMax: number;
  /** Joined only when a frame is complete, because a long one arrives in thousands of chunks. */
  #chunks: Buffer[] = [];
  #size = 0;

  constructor(bodyBytesMax: number) {
    this.#bodyBytesMax = bodyBytesMax;
  }

  /** Bodies of the frames that `chunk` completes. Throws FrameError on one that is too long. */
  push(chunk: Buffer): Buffer[] {
    this.#chunks.push(chunk);
    this.#size += chunk.length;
    const bodies: Buffer[] = [];
    for (;;) {
      const end = this.#nextEnd();
      if (end === null || this.#size < end) return bodies;
      const bytes = this.#joined();
      bodies.push(bytes.subarray(frameHeadBytes, end));
      this.#chunks = [bytes.subarray(end)];
      this.#size -= end;
    }
  }

  /** Where the first frame ends; null while its length has not come. */
  #nextEnd(): number | null {
    if (this.#size < frameHeadBytes) return null;
    const [first] = this.#chunks;
    const head = first !== undefined && first.length >= frameHeadBytes ? first : this.#joined();
    const length = head.readUInt32BE(0);
    if (length <= this.#bodyBytesMax) return frameHeadBytes + length;
    throw new FrameError(`frame of ${length} bytes, limit ${this.#bodyBytesMax}`);
  }

  #joined(): Buffer {
    const [first] = this.#chunks;
    const isWhole = this.#chunks.length === 1 && first !== undefined;
    const bytes = isWhole ? first : Buffer.concat(this.#chunks);
    this.#chunks = [bytes];
    return bytes;
  }
}

export function frameHead(bodyBytes: number): Buffer {
  const head = Buffer.allocUnsafe(frameHeadBytes);
  head.writeUInt32BE(bodyBytes);
  return head;
}

/** One message as a frame. Throws FrameError above limits.controlFrameBytesMax. */
export function encodeFrame(message: unknown): Buffer {
  const body = Buffer.from(JSON.stringify(message), 'utf8');
  if (body.length > limits.controlFrameBytesMax) {
    throw new FrameError(`frame of ${body.length} bytes, limit ${limits.controlFrameBytesMax}`);
  }
  return Buffer.concat([frameHead(body.length), body]);
}

/** Splits a byte stream into JSON messages. */
export class FrameDecoder {
  readonly #cutter = new FrameCutter(limits.controlFrameBytesMax);

  /** Messages that `chunk` completes. Throws FrameError on an oversized frame or broken JSON. */
  push(chunk: Buffer): unknown[] {
    return this.#cutter.push(chunk).map(parse);
  }
}

/** Passes each message to `take`. If that or the framing fails, `refuse` ends the stream. */
export function onMessages(
  stream: Readable, take: (message: unknown) => void,
  refuse = (error: Error): void => void stream.destroy(error),
): void {
  const decoder = new FrameDecoder();
  stream.on('data', (chunk: Buffer) => {
    try {
      for (const message of decoder.push(chunk)) take(message);
    } catch (error) {
      refuse(error as Error);
    }
  });
}

function parse(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString('utf8'));
  } catch (cause) {
    throw new FrameError('frame is not JSON', { cause });
  }
}
