/** Passes a host's gRPC calls to Temporal one by one, as far as host-rights.ts allows them. */
import { connect, constants, performServerHandshake } from 'node:http2';
import type { ClientHttp2Session, IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { gunzipSync } from 'node:zlib';
import type { Logger } from 'pino';
import { hostRights, type Caller, type Right } from './host-rights.ts';

/** Temporal's own limit is 4 MiB. */
const messageBytesMax = 8 * 1024 * 1024;
/** A runner has a few polls, and a heartbeat for each running activity. */
const callCountMax = 128;
const greetingMsMax = 10_000;
const prefixBytes = 5;
const grpcStatus = { permissionDenied: 7, unavailable: 14 } as const;
const passedHeaders = [':path', 'grpc-timeout', 'client-name', 'client-version', 'authorization',
  'temporal-namespace', 'supported-server-versions'];

/** Reads the one message of a unary call; null if there is none. */
export async function readMessage(stream: Readable): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > messageBytesMax) throw new Error(`the message exceeds ${messageBytesMax} bytes`);
    chunks.push(chunk);
  }
  if (length < prefixBytes) return null;
  const framed = Buffer.concat(chunks);
  const message = framed.subarray(prefixBytes);
  return framed[0] === 0 ? message : gunzipSync(message, { maxOutputLength: messageBytesMax });
}

export function frame(message: Uint8Array): Buffer {
  const framed = Buffer.concat([Buffer.alloc(prefixBytes), message]);
  framed.writeUInt32BE(message.length, 1);
  return framed;
}

/** Ends a call with a status and no message. */
function end(call: ServerHttp2Stream, status: IncomingHttpHeaders): void {
  if (call.closed || call.destroyed || call.headersSent) return;
  call.respond({ ...status, ':status': 200, 'content-type': 'application/grpc' },
    { endStream: true });
}

const fail = (call: ServerHttp2Stream, code: number, text: string): void =>
  end(call, { 'grpc-status': String(code), 'grpc-message': encodeURI(text) });

async function forward(
  { call, headers, message }: {
    readonly call: ServerHttp2Stream; readonly headers: IncomingHttpHeaders;
    readonly message: Uint8Array;
  },
  temporal: ClientHttp2Session, translate: (response: Buffer) => Uint8Array,
): Promise<void> {
  if (call.closed || call.destroyed) return;
  const inner = temporal.request({
    ...Object.fromEntries(Object.entries(headers).filter(([name]) => passedHeaders.includes(name))),
    ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers',
  });
  // An abandoned poll must not take a task.
  call.once('close', () => inner.close(constants.NGHTTP2_CANCEL));
  const status: IncomingHttpHeaders = {};
  const keepStatus = (fields: IncomingHttpHeaders): void => {
    for (const name of ['grpc-status', 'grpc-message', 'grpc-status-details-bin']) {
      if (fields[name] !== undefined) status[name] = fields[name];
    }
  };
  inner.on('response', keepStatus).on('trailers', keepStatus).on('error', () => undefined);
  const response = await readMessage(inner.end(frame(message)));
  if (status['grpc-status'] === undefined) throw new Error('Temporal sent no status');
  if (response === null || call.closed || call.destroyed) return end(call, status);
  const answer = frame(translate(response));
  call.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
  call.once('wantTrailers', () => call.sendTrailers(status)).end(answer);
}

/** Tasks that began before the fronts shared a key carry the signature of this front's own. */
export type ProxyCaller = Caller & { readonly ownKey?: Buffer };

/** Null for a request that is refused. Rejects one that is malformed or beyond a limit. */
const allowedRequest = (call: ServerHttp2Stream, right: Right, caller: ProxyCaller) =>
  readMessage(call).then((message) => message && (right.request(message, caller)
    ?? right.request(message, { ...caller, key: caller.ownKey ?? caller.key })));

/** Serves one connection of a host until either side closes. */
export function proxyHost(
  { outer, inner }: { readonly outer: Socket; readonly inner: Socket }, caller: ProxyCaller,
  logger: Pick<Logger, 'warn'>,
): void {
  const temporal = connect('http://temporal', { createConnection: () => inner });
  const timer = setTimeout(() => temporal.destroy(), greetingMsMax).unref();
  for (const event of ['error', 'close']) temporal.on(event, () => outer.destroy());
  // A host takes the first frame as the sign that this front has a server.
  temporal.once('remoteSettings', () => {
    clearTimeout(timer);
    if (outer.destroyed) temporal.destroy();
    else serveCalls(outer, temporal, caller, logger);
  });
}

function serveCalls(
  outer: Socket, temporal: ClientHttp2Session, caller: ProxyCaller, logger: Pick<Logger, 'warn'>,
): void {
  const session = performServerHandshake(
    outer, { settings: { maxConcurrentStreams: callCountMax } });
  const close = (): void => {
    temporal.destroy();
    session.destroy();
  };
  for (const side of [temporal, session]) side.on('error', close).on('close', close);
  temporal.on('goaway', () => session.close());
  session.on('stream', (call, headers) => {
    call.on('error', () => undefined);
    const method = headers[':path'] ?? '';
    const right = hostRights.get(method);
    const serve = async (): Promise<void> => {
      let reason = `host/${caller.host} may only poll its own task queue and answer its own tasks`;
      const message = right && await allowedRequest(call, right, caller).catch((error: Error) => {
        reason = `the request of host/${caller.host} cannot be read: ${error.message}`;
        return null;
      });
      if (right && message) {
        return forward({ call, headers, message }, temporal,
          (response) => right.response?.(response, caller) ?? response);
      }
      logger.warn({ host: caller.host, method, reason }, 'call refused');
      fail(call, grpcStatus.permissionDenied, reason);
    };
    serve().catch((error: unknown) => fail(call, grpcStatus.unavailable, String(error)));
  });
}
