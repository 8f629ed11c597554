/**
 * A gRPC proxy on loopback that treats clients as Temporal Cloud does: TLS without a client
 * certificate, an API key as bearer token, and no administration.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createSecureServer } from 'node:http2';
import type {
  ClientHttp2Session, Http2Session, IncomingHttpHeaders, ServerHttp2Stream,
} from 'node:http2';

const administration = /\.OperatorService\/|\/RegisterNamespace$/;

function forward(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, to: ClientHttp2Session): void {
  const call = to.request({ ...headers, ':scheme': 'http' });
  let trailers = {};
  call.on('error', () => stream.destroy()).on('trailers', (given) => { trailers = given; });
  call.on('response', (response) => {
    if (stream.destroyed || stream.closed) return;
    if ('grpc-status' in response) return stream.respond(response, { endStream: true });
    stream.respond(response, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers(trailers));
    call.pipe(stream);
  });
  stream.on('close', () => call.destroy()).pipe(call);
}

/** Listens until the returned function is called. */
export async function serveRestrictedTemporal({ port, behind, apiKey, tls }: {
  readonly port: number; readonly behind: string; readonly apiKey: string;
  readonly tls: { readonly certPath: string; readonly keyPath: string };
}): Promise<() => Promise<void>> {
  const upstream = connect(`http://${behind}`).on('error', () => undefined);
  const sessions = new Set<Http2Session>([upstream]);
  const server = createSecureServer(
    { cert: readFileSync(tls.certPath), key: readFileSync(tls.keyPath) });
  server.on('session', (session) => sessions.add(session));
  server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    stream.on('error', () => undefined);
    const refuse = (status: number, message: string): void => stream.resume().respond({
      ':status': 200, 'content-type': 'application/grpc', 'grpc-status': status,
      'grpc-message': message,
    }, { endStream: true });
    if (headers.authorization !== `Bearer ${apiKey}`) refuse(16, 'invalid API key');
    else if (administration.test(headers[':path'] ?? '')) refuse(7, 'Request unauthorized.');
    else forward(stream, headers, upstream);
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return async () => {
    const closed = new Promise((resolve) => server.close(resolve));
    for (const session of sessions) session.destroy();
    await closed;
  };
}
