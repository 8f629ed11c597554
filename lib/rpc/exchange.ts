/** Both halves of a protocol whose connection carries one request and one reply. */
import type { Duplex } from 'node:stream';
import { CodedError } from '../../contracts/failures.ts';
import { encodeFrame, FrameDecoder, FrameError } from './frames.ts';

interface ReadOptions {
  readonly timeoutMs?: number;
  /** The message is a line of JSON of at most this length, instead of a frame. */
  readonly lineBytesMax?: number;
}

export const encodeLine = (message: unknown): string => `${JSON.stringify(message)}\n`;

function lineDecoder(socket: Duplex, bytesMax: number): Pick<FrameDecoder, 'push'> {
  let received = Buffer.alloc(0);
  return {
    push(chunk) {
      received = Buffer.concat([received, chunk]);
      const end = received.indexOf('\n');
      if (end < 0 && received.length > bytesMax) throw new FrameError(`over ${bytesMax} bytes`);
      if (end < 0) return [];
      socket.pause().unshift(received.subarray(end + 1));
      return [JSON.parse(received.toString('utf8', 0, end)) as unknown];
    },
  };
}

/**
 * Reads the first message. After a line, the socket is paused and holds the bytes that followed.
 * Throws link/lost, host/unreachable (the timeout), the socket's error or the decoder's.
 */
export function readMessage(
  socket: Duplex, { timeoutMs, lineBytesMax }: ReadOptions = {},
): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const decoder = lineBytesMax ? lineDecoder(socket, lineBytesMax) : new FrameDecoder();
  const onData = (chunk: Buffer): void => {
    try {
      for (const message of decoder.push(chunk)) resolve(message);
    } catch (error) {
      reject(error);
    }
  };
  const onClose = (): void =>
    reject(new CodedError('link/lost', 'the peer closed without an answer'));
  const timer = timeoutMs === undefined ? undefined : setTimeout(
    () => reject(new CodedError('host/unreachable', `no answer in ${timeoutMs} ms`)), timeoutMs);
  // The error listener stays, so that a later error cannot end the process.
  socket.on('data', onData).on('error', reject).once('close', onClose);
  if (socket.destroyed) onClose();
  return promise.finally(() => {
    clearTimeout(timer);
    socket.off('data', onData).off('close', onClose);
  });
}

/** Sends a frame and returns the reply. `signal` closes the connection, which cancels the work. */
export function askOnce(socket: Duplex, request: unknown, signal?: AbortSignal): Promise<unknown> {
  const cancel = (): void => void socket.destroy();
  if (signal?.aborted) cancel();
  else socket.write(encodeFrame(request));
  signal?.addEventListener('abort', cancel);
  return readMessage(socket).finally(() => signal?.removeEventListener('abort', cancel));
}

/** Replies to one frame, which must come in `timeoutMs`. `gone` aborts when the client leaves. */
export function answerOnce(
  socket: Duplex, timeoutMs: number,
  answer: (request: unknown, gone: AbortSignal) => Promise<unknown>,
): void {
  const gone = new AbortController();
  socket.once('close', () => gone.abort());
  readMessage(socket, { timeoutMs })
    .then(async (request) => socket.end(encodeFrame(await answer(request, gone.signal))))
    .catch(() => socket.destroy());
}
