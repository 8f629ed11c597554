/**
 * A mutual TLS 1.3 server: admits the expected peers, follows certificate rotation and revocation,
 * and ends all connections when it closes. `serve` implements the protocol.
 */
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import type { Identity } from '../../contracts/identity.ts';
import type { RevocationList } from '../pki/revocation.ts';
import { authorizePeer, endWhenRevoked, followMaterial, serverTlsOptions } from '../pki/tls.ts';
import type { ExpectedPeer, TlsMaterial } from '../pki/tls.ts';

/** Hosts and workers keep one connection each; the rest is for tools and reconnects. */
const connectionCountMax = 16_384;
const keepAliveAfterMs = 10_000;

export interface TlsServer {
  readonly address: string;
  readonly port: number;
  connectionCount(): number;
  /** Treats a connection that arrived another way like one to the port. */
  adopt(socket: Socket): void;
  close(): Promise<void>;
}

export interface TlsServerOptions {
  readonly address: string;
  readonly port: number;
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  readonly logger: Logger;
  /** The identities that may connect. */
  readonly expected: readonly ExpectedPeer[];
  /** Further protocols by their ALPN name, each with the identities that may use it. */
  readonly protocols?: ReadonlyMap<string, readonly ExpectedPeer[]>;
  readonly serve: (socket: TLSSocket, identity: Identity) => void;
}

/** Listens and serves until closed. Throws what `listen` throws; `input/invalid` for TLS files. */
export async function serveTls(options: TlsServerOptions): Promise<TlsServer> {
  const { tls, logger, protocols } = options;
  const alpn = protocols?.size ? { ALPNProtocols: [...protocols.keys()] } : {};
  const sockets = new Set<TLSSocket>();
  let isClosing = false;
  const server = createServer({ ...serverTlsOptions(tls), ...alpn }, (socket) => {
    // It was in the middle of its handshake when the others were ended.
    if (isClosing) return void socket.destroy();
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    admit(socket, options);
  });
  server.maxConnections = connectionCountMax;
  server.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    const why = { peer: socket.remoteAddress, reason: error.message };
    if (error.code === 'ECONNRESET') logger.debug(why, 'somebody has looked at the port');
    else logger.warn(why, 'connection refused');
    socket.destroy();
  });
  const stopFollowing = followMaterial({
    server, material: tls,
    onRotated: (serial) => logger.info({ serial }, 'certificate rotated'),
  });
  await once(server.listen(options.port, options.address), 'listening');
  server.on('error', (error) => logger.error({ err: error }, 'cannot accept a connection'));
  const { address, port } = server.address() as AddressInfo;
  return {
    address, port,
    connectionCount: () => sockets.size,
    adopt: (socket) => void server.emit('connection', socket),
    close: async () => {
      isClosing = true;
      stopFollowing();
      const closed = new Promise<void>((done) => server.close(() => done()));
      for (const socket of sockets) socket.destroySoon();
      await closed;
    },
  };
}

/** Passes a connection to `serve` if its peer is expected, and otherwise closes it. */
export function admit(
  socket: TLSSocket, options: Omit<TlsServerOptions, 'address' | 'port' | 'tls'>,
): void {
  const { revoked, logger, serve } = options;
  const expected = options.protocols?.get(socket.alpnProtocol || '') ?? options.expected;
  socket.on('error', (error) => logger.debug({ reason: error.message }, 'connection broke'));
  try {
    const identity = authorizePeer({ socket, expected, revoked });
    endWhenRevoked({ socket, revoked });
    socket.setNoDelay(true);
    socket.setKeepAlive(true, keepAliveAfterMs);
    serve(socket, identity);
  } catch (error) {
    const reason = (error as Error).message;
    logger.warn({ peer: socket.remoteAddress, reason }, 'connection refused');
    socket.destroy();
  }
}
