/**
 * Leads a process's Temporal connections to a control machine that works. The SDK takes one address
 * and one server name, so it speaks plain gRPC to this proxy on loopback, which adds the TLS. Only
 * this process knows the proxy's password.
 */
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { isIP, type AddressInfo, type Socket } from 'node:net';
import { dirname } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import { CodedError } from '../../contracts/failures.ts';
import { placesOf, usableCopy } from '../../lib/control-plane/machine-list.ts';
import { dropWhenSilent, firstToWork } from '../../lib/control-plane/reach.ts';
import { readCertificate } from '../../lib/pki/certificates.ts';
import { handshakeTimeoutMs, secureContextOptions, type TlsMaterial } from '../../lib/pki/tls.ts';
import { retryOnError } from '../../lib/poll.ts';
import type { EndpointAddress } from '../../lib/rpc/authority-wire.ts';

/**
 * A worker's connection waits this long for a server. If it failed at once, the SDK's backoff would
 * reach 10 s during a failover.
 */
const holdMs = 15_000;
const retryMs = 1_000;
const attemptMsMax = 3_000;

export interface Fronts {
  readonly configured: EndpointAddress;
  readonly material: TlsMaterial;
}

/** An edge host saves traffic: it leaves waiting and noticing silence to the SDK. */
export type TunnelUser = 'client' | 'worker' | 'edge';

export interface FrontTunnel {
  /** Of an HTTP CONNECT proxy. */
  readonly address: string;
  readonly username: string;
  readonly password: string;
  /** Why no front could be reached the last time; null after a success. */
  problem(): string | null;
}

export const frontPlaces = ({ configured, material }: Fronts): readonly EndpointAddress[] | null =>
  placesOf(dirname(material.caPath), configured);

interface Link {
  readonly socket: TLSSocket;
  readonly place: EndpointAddress;
}

/** Waits for HTTP/2's first frame, because a front without a server completes the handshake too. */
const dial = (
  place: EndpointAddress, material: TlsMaterial, timeout: number, signal: AbortSignal,
): Promise<Link> => new Promise((resolve, reject) => {
  const { address: host, port } = place;
  const socket = connect({ host, port, timeout, ALPNProtocols: ['h2'],
    ...secureContextOptions(material), ...(isIP(host) === 0 && { servername: host }) }).unref();
  const fail = (why: string): void => {
    reject(new Error(`${host}:${port}: ${why}`));
    socket.destroy();
  };
  const abandon = (): void => fail('abandoned');
  signal.addEventListener('abort', abandon);
  socket.once('timeout', () => fail(`no answer in ${timeout} ms`));
  socket.on('error', ({ code, message }: NodeJS.ErrnoException) => fail(code ?? message));
  socket.once('close', () => {
    signal.removeEventListener('abort', abandon);
    fail('it has no server now, or refuses this certificate');
  });
  socket.once('data', (first: Buffer) => {
    socket.setTimeout(0).setNoDelay(true).pause().unshift(first);
    resolve({ socket, place });
  });
});

/**
 * A control machine's own worker stays with its front. At another, its polls would outlive the
 * machine and take tasks from the other workers.
 */
async function isOwnFront({ configured, material }: Fronts): Promise<boolean> {
  const { role, name } = (await readCertificate(material.certPath)).identity;
  return role === 'control' && (usableCopy(dirname(material.caPath))?.machines ?? [])
    .some((one) => one.name === name && one.address === configured.address);
}

async function carry(
  inner: Socket, fronts: Fronts, user: TunnelUser, note: (problem: string | null) => void,
): Promise<void> {
  const stays = user === 'worker' && await isOwnFront(fronts);
  const places = (): readonly EndpointAddress[] =>
    (stays ? null : frontPlaces(fronts)) ?? [fronts.configured];
  const canFailOver = user !== 'edge' && (frontPlaces(fronts) ?? []).length > 1;
  const attemptMs = canFailOver ? attemptMsMax : handshakeTimeoutMs;
  const holds = canFailOver && user === 'worker';
  const { socket, place } = await retryOnError(
    () => firstToWork(places(), (one, signal) => dial(one, fronts.material, attemptMs, signal)), {
      timeoutMs: holds ? holdMs : 0, intervalMs: retryMs * (0.5 + Math.random() / 2),
      isTransient: (error) => {
        note(error instanceof CodedError ? error.detail : String(error));
        return !inner.destroyed;
      },
    });
  note(null);
  const end = (): void => {
    inner.destroy();
    socket.destroy();
  };
  if (inner.destroyed || socket.destroyed) return end();
  inner.once('close', end).once('end', end);
  socket.once('close', () => inner.destroySoon());
  inner.pipe(socket).pipe(inner);
  if (user !== 'edge') await dropWhenSilent(socket, place, places);
}

async function listen(fronts: Fronts, user: TunnelUser): Promise<FrontTunnel> {
  const [username, password] = ['novacron', randomBytes(24).toString('hex')];
  // Hashes are compared, so that the time taken reveals nothing.
  const expected = hash('sha256', `Basic ${btoa(`${username}:${password}`)}`);
  let problem: string | null = null;
  const server = createServer(({ socket }) => socket.destroy());
  server.on('connection', (socket) => socket.unref()).on('error', () => undefined);
  server.on('connect', ({ headers }, inner: Socket) => {
    const end = (): void => void inner.destroy();
    if (hash('sha256', headers['proxy-authorization'] ?? '') !== expected) return end();
    // At once, because the deadlines of a worker's calls only run on an open connection.
    inner.on('error', end).write('HTTP/1.1 200 OK\r\n\r\n');
    carry(inner, fronts, user, (next) => { problem = next; }).catch(end);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.unref().address() as AddressInfo;
  return { address: `127.0.0.1:${port}`, username, password, problem: () => problem };
}

/** They stay open, so that no other program can take a port to which the SDK would reconnect. */
const tunnels = new Map<string, Promise<FrontTunnel>>();

/** A tunnel keeps no process alive. */
export function tunnelTo(fronts: Fronts, user: TunnelUser): Promise<FrontTunnel> {
  const key = JSON.stringify([fronts, user]);
  const tunnel = tunnels.get(key) ?? listen(fronts, user).catch((error: unknown) => {
    tunnels.delete(key);
    throw error;
  });
  tunnels.set(key, tunnel);
  return tunnel;
}
