/**
 * Moves a file between hosts: HTTP over mutual TLS on the peer port, from any offset, with holes
 * for zeros. Images and boot files differ only in their protocol and in who may ask.
 */
import type { FileHandle } from 'node:fs/promises';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import { unescape } from 'node:querystring';
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { TLSSocket } from 'node:tls';
import { createZstdCompress, createZstdDecompress } from 'node:zlib';
import { CodedError } from '../../contracts/failures.ts';
import { codedErrorOf } from '../../contracts/foreign-errors.ts';
import type { HostName } from '../../contracts/identity.ts';
import { kib, mib } from '../../contracts/units.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import type { HostContext } from './host-context.ts';
import type { SidePeers } from './migration/peer-link.ts';

const idleTimeoutMs = 30_000;
/** A file is synced at every multiple of this, so that a transfer can resume there. */
export const checkpointBytes = 8 * mib;
/** The unit of holes. It divides `checkpointBytes`. */
const zeros = Buffer.alloc(256 * kib);

export interface FileProtocol {
  /** Its name in the TLS handshake (ALPN). */
  readonly protocol: string;
  readonly isCompressed: boolean;
  /** For connecting. */
  readonly timeoutMs?: number;
}
type Caller = Pick<HostContext, 'ledger' | 'config' | 'revoked'>;
export type SendFile = (file: FileHandle, offset: number) => Promise<void>;

/** Connects to a host's peer port. Failures: host/unknown, and those of `connectTls`. */
export async function connectToHost(
  { ledger, config, revoked }: Caller, host: HostName, options: Omit<FileProtocol, 'isCompressed'>,
): Promise<TLSSocket> {
  const facts = (await ledger.listHosts()).find((one) => one.facts.name === host)?.facts;
  if (facts === undefined) throw new CodedError('host/unknown', host);
  return connectTls({
    ...options, host: facts.migrationAddress, port: facts.peerPort, material: config.tls, revoked,
    expected: [{ role: 'host', name: host }],
  });
}

export const etagOf = ({ size, ctimeMs }: { size: number; ctimeMs: number }): string =>
  `${size}-${Math.floor(ctimeMs)}`;

/** The headers identify the version of the file. */
const senderTo = (response: ServerResponse, isCompressed: boolean): SendFile =>
  async (file, offset) => {
    const { size, blocks, ctimeMs } = await file.stat();
    response.writeHead(200, {
      etag: etagOf({ size, ctimeMs }), 'image-bytes': size, 'allocated-bytes': blocks * 512,
    }).flushHeaders();
    const data = file.createReadStream({ start: offset, autoClose: false, highWaterMark: mib });
    const encoder = isCompressed ? createZstdCompress({ chunkSize: mib }) : new PassThrough();
    await pipeline(data, encoder, response).finally(() => data.destroy());
  };

/** A handler on the peer port. `serve` refuses a request by throwing vm/image-refused. */
export const fileServer = (
  { protocol, isCompressed }: FileProtocol,
  serve: (from: HostName, url: string, send: SendFile) => Promise<void>,
): SidePeers => ({
  protocol,
  take(socket, from) {
    createServer((request, response) => {
      serve(from, request.url ?? '', senderTo(response, isCompressed)).catch((error: unknown) => {
        if (response.headersSent) return void socket.destroy();
        const { code, detail } = codedErrorOf(error);
        response.writeHead(code === 'vm/image-refused' ? 404 : 503, encodeURI(detail)).end();
      });
    }).setTimeout(idleTimeoutMs).emit('connection', socket);
  },
});

/** The caller must receive or destroy the response. Failures: vm/image-refused, link/lost. */
export async function requestFile(
  caller: Caller, protocol: FileProtocol,
  { from, url, signal }: { from: HostName; url: string; signal?: AbortSignal },
): Promise<IncomingMessage> {
  const socket = await connectToHost(caller, from, protocol);
  socket.setTimeout(idleTimeoutMs, () => socket.destroy());
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get({ createConnection: () => socket, path: url, signal }, resolve)
      .on('error', (error) => reject(new CodedError('link/lost', `${from}: ${error.message}`)))
      // Status 101 brings neither a response nor an error.
      .on('close', () => reject(new CodedError('link/lost', `${from} did not answer`)));
  });
  if (response.statusCode === 200) return response;
  response.destroy();
  throw new CodedError(response.statusCode === 404 ? 'vm/image-refused' : 'link/lost',
    `on ${from}, ${unescape(response.statusMessage ?? '')}`);
}

/** Writes to a part of a file that reads as zeros, and leaves a hole if the data does too. */
export async function writeSparse(file: FileHandle, data: Buffer, offset: number): Promise<void> {
  if (data.equals(zeros.subarray(0, data.length))) return;
  const { bytesWritten } = await file.write(data, 0, data.length, offset);
  if (bytesWritten < data.length) throw new CodedError('disk/full', "writing another host's file");
}

interface Receiving {
  /** Of the whole file, once expanded. */
  readonly bytesMax: number;
  readonly offset?: number;
  readonly onProgress?: (bytes: number) => void;
}

/** Writes the response durably from `offset` on. Returns the file's size, or null if too large. */
export async function receiveFile(
  response: IncomingMessage, { isCompressed }: FileProtocol, file: FileHandle,
  { bytesMax, offset = 0, onProgress }: Receiving,
): Promise<number | null> {
  let position = offset;
  let isTooLarge = false;
  const decoder = isCompressed ? createZstdDecompress({ chunkSize: mib }) : new PassThrough();
  await pipeline(response, decoder, async (chunks: AsyncIterable<Buffer>) => {
    for await (const chunk of chunks) {
      isTooLarge = position + chunk.length > bytesMax;
      if (isTooLarge) throw new RangeError('the file is too large');
      for (let rest = chunk; rest.length > 0;) {
        const part = rest.subarray(0, zeros.length - position % zeros.length);
        await writeSparse(file, part, position);
        position += part.length;
        rest = rest.subarray(part.length);
        if (position % checkpointBytes === 0) await file.datasync();
      }
      onProgress?.(position);
    }
  }).catch((error: NodeJS.ErrnoException) => {
    if (isTooLarge) return;
    throw /^Z(STD)?_/.test(error.code ?? '')
      ? new CodedError('link/lost', `another host's file is damaged: ${error.message}`, error)
      : codedErrorOf(error);
  });
  if (isTooLarge) return null;
  await file.truncate(position);
  await file.sync();
  return position;
}
