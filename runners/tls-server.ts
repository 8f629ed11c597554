/**
 * A mutual TLS 1.3 server: admits the expected peers, follows certificate rotation and revocation,
 * and ends all connections when it closes. `serve` implements the protocol.
 */
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import type { Identity } from '../contracts/identity.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';
import {
  authorizePeer, endWhenRevoked, followMaterial, serverTlsOptions,
} from '../lib/pki/tls.ts';
import type { ExpectedPeer, TlsMaterial } from '../lib/pki/tls.ts';

/** Hosts and workers keep one connection each; the rest is for tools and reconnects. */
const connectionCountMax = 16_384;
const keepAliveAfterMs = 10_000;

export interface TlsServer {
  readonly address: string;
  readonly port: number;
  connectionCount(): number;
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
  readonly serve: (socket: TLSSocket, identity: Identity) => void;
}

/** Listens and serves until closed. Throws what `listen` throws; `input/invalid` for TLS files. */
export async function serveTls(options: TlsServerOptions): Promise<TlsServer> {
  const { tls, logger } = options;
  const sockets = new Set<TLSSocket>();
  let isClosing = false;
  const server = createServer(serverTlsOptions(tls), (socket) => {
    // It was in the middle of its handshake when the others were ended.
    if (isClosing) return void socket.destroy();
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    accept(socket, options);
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
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject);
  server.listen(options.port, options.address, resolve);
  await promise;
  const { address, port } = server.address() as AddressInfo;
  return {
    address, port,
    connectionCount: () => sockets.size,
    close: async () => {
      isClosing = true;
      stopFollowing();
      const closed = new Promise<void>((done) => server.close(() => done()));
      for (const socket of sockets) socket.destroySoon();
      await closed;
    },
  };
}

function accept(
  socket: TLSSocket, { expected, revoked, logger, serve }: TlsServerOptions,
): void {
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
