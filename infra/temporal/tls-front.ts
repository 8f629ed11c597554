/**
 * Mutual TLS proxy for a Temporal server: checks certificates and forwards the bytes. gRPC needs
 * ALPN h2. Temporal does not know our roles, so the proxy itself limits a host to its task queue;
 * the other roles have all rights.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import type { AddressInfo, Socket } from 'node:net';
import { dirname } from 'node:path';
import { createServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { hostName, identityUri } from '../../contracts/identity.ts';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import {
  authorizePeer, endWhenRevoked, followMaterial, serverTlsOptions,
} from '../../lib/pki/tls.ts';
import type { ExpectedPeer } from '../../lib/pki/tls.ts';
import { proxyHost, type ProxyCaller } from './host-proxy.ts';

/** Roles that use Temporal; the ledger and the lab do not. */
const expected: readonly ExpectedPeer[] = [
  { role: 'host' }, { role: 'control' }, { role: 'operator' }, { role: 'codec' },
];
/** A host keeps one connection, and two while it renews its certificate. */
const connectionCountMax = 16_384;
/** Frees the connections of hosts that vanished behind NAT. */
const keepAliveAfterMs = 120_000;

export interface TlsFrontOptions {
  readonly listen: { readonly address: string; readonly port: number };
  /** Connects to the server behind. */
  readonly behind: () => Promise<Socket>;
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  readonly logger: Logger;
}
export interface TlsFront {
  readonly port: number;
  close(): Promise<void>;
}

/** Beside a front's private key. With it, a task from one front can be answered at another. */
export const taskTokenKeyFile = 'task-token.key';

/**
 * The key of task tokens comes from a file, so that they survive a restart: the shared one from
 * when it appears, and until then the private key.
 */
function callersOf(keyPath: string): (name: string) => ProxyCaller {
  const keyOf = (path: string): Buffer =>
    createHash('sha256').update('task tokens').update(readFileSync(path)).digest();
  const [ownKey, sharedPath] = [keyOf(keyPath), `${dirname(keyPath)}/${taskTokenKeyFile}`];
  const readShared = (): Buffer | null => (existsSync(sharedPath) ? keyOf(sharedPath) : null);
  let shared = readShared();
  return (name) => ({
    host: hostName(name), ownKey, get key(): Buffer { return (shared ??= readShared()) ?? ownKey; },
  });
}

/** Reads nothing from the client until the upstream connection is open. */
async function join(
  outer: TLSSocket, behind: TlsFrontOptions['behind'], serve: (inner: Socket) => void,
): Promise<void> {
  outer.on('error', () => outer.destroy());
  const inner = await behind();
  inner.setNoDelay(true);
  const end = (): void => {
    inner.destroy();
    outer.destroy();
  };
  inner.on('error', end);
  inner.on('close', end);
  outer.on('close', end);
  if (outer.destroyed) return end();
  serve(inner);
}

/** Listens until closed. */
export async function serveTlsFront(options: TlsFrontOptions): Promise<TlsFront> {
  const { listen, behind, tls, revoked, logger } = options;
  const sockets = new Set<TLSSocket>();
  const callerOf = callersOf(tls.keyPath);
  const server = createServer({ ...serverTlsOptions(tls), ALPNProtocols: ['h2'] }, (socket) => {
    try {
      const identity = authorizePeer({ socket, expected, revoked });
      sockets.add(socket);
      socket.setNoDelay(true).setKeepAlive(true, keepAliveAfterMs);
      socket.on('close', () => sockets.delete(socket));
      endWhenRevoked({ socket, revoked });
      const serve = (inner: Socket): void => {
        if (identity.role !== 'host') socket.pipe(inner).pipe(socket);
        else proxyHost({ outer: socket, inner }, callerOf(identity.name), logger);
      };
      join(socket, behind, serve).then(() => {
        logger.debug({ peer: identityUri(identity) }, 'connected to Temporal');
      }, (error: unknown) => {
        logger.warn({ err: error }, 'the upstream Temporal server does not respond');
        socket.destroy();
      });
    } catch (error) {
      logger.warn({ err: error }, 'connection to Temporal refused');
      socket.destroy();
    }
  });
  server.on('tlsClientError', (error: NodeJS.ErrnoException) => {
    // Clients probe the port.
    const level = error.code === 'ECONNRESET' ? 'debug' : 'warn';
    logger[level]({ reason: error.message }, 'handshake refused');
  });
  server.maxConnections = connectionCountMax;
  const stopFollowing = followMaterial({ server, material: tls });
  const listening = Promise.withResolvers<void>();
  server.once('error', listening.reject);
  server.listen(listen.port, listen.address, listening.resolve);
  await listening.promise;
  return {
    port: (server.address() as AddressInfo).port,
    close: async () => {
      stopFollowing();
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}
