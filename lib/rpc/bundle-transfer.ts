/** Carries a control token's bundle, which is larger than a frame. */
import { createReadStream } from 'node:fs';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { bundleBytesMax, bundlePart } from './authority-wire.ts';
import { encodeFrame, FrameError, onMessages } from './frames.ts';

/** Fits a frame as base64. */
const partBytes = 128 << 10;

/** Leaves the socket open for the response, and returns the file's length. */
export async function sendBundle(socket: Duplex, path: string): Promise<number> {
  const file = createReadStream(path, { highWaterMark: partBytes });
  await pipeline(file, async function* (parts: AsyncIterable<Buffer>) {
    for await (const one of parts) yield encodeFrame({ version: 1, part: one.toString('base64') });
  }, socket, { end: false });
  return file.bytesRead;
}

/** Collects the parts up to the response. The caller watches for the end of the socket. */
export const receiveBundle = (
  socket: Duplex,
): Promise<{ readonly bundle: Buffer; readonly response: unknown }> => new Promise((resolve) => {
  const parts: Buffer[] = [];
  let bytes = 0;
  onMessages(socket, (message) => {
    const text = bundlePart.safeParse(message).data?.part;
    if (text === undefined) return resolve({ bundle: Buffer.concat(parts), response: message });
    const part = Buffer.from(text, 'base64');
    bytes += part.length;
    if (bytes > bundleBytesMax) throw new FrameError(`a bundle of over ${bundleBytesMax} bytes`);
    parts.push(part);
  });
});
