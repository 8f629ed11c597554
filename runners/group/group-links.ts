/**
 * Frames between group members, over one mutual TLS 1.3 connection from each member to each other,
 * reconnected as needed. Delivery is best effort: a frame that cannot be sent now is dropped, and
 * the engines retransmit.
 *
 *     stream  (u32 length  frame)*      the other way a byte 0 within 100 ms: it is still there
 *
 * The other way may also carry lists of revoked certificates, see revocation-links.ts.
 */
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import type { Identity, Role } from '../../contracts/identity.ts';
import { FrameCutter, frameHeadBytes } from '../../lib/rpc/frames.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectTls, endWhenRevoked } from '../../lib/pki/tls.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';
import type { TlsServer } from '../../lib/rpc/tls-server.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { kernelRoundTripMs } from './kernel-round-trip.ts';
import { revocationReader, announceRevocations } from './revocation-links.ts';

/** A log snapshot of 128 MiB and its head; a longer frame is none of ours. */
const frameBytesMaxDefault = 129 * 1024 * 1024;
const connectTimeoutMs = 1_000;
/** Less than an election takes, so that a member that is back is heard before it is missed. */
const reconnectEveryMs = 200;
const keepAliveAfterMs = 1_000;
/**
 * A connection that is silent this long is replaced: after an outage, TCP backoff would wait as
 * long again before retrying.
 */
const silentMsMax = 1_000;
/** What a peer may cost at a time before a wary member rests from it, for so many times as long. */
const costMsMax = 5;
const restFactor = 3;
/** Below `silentMsMax`, or an honest peer would take it for a cut. */
const restMsMax = 500;
/** One byte answers all frames of so long: one each would be a third of what a commit sends. */
const answerAfterMs = 100;

interface Place {
  readonly address: string;
  readonly port: number;
}

/** Where a member is, and the name in its certificate. */
export interface Peer extends Place {
  readonly id: number;
  readonly name: string;
  /** Alternative addresses: the member listens on whichever of its machines leads. */
  readonly others?: readonly Place[];
}

export interface GroupLinksOptions {
  readonly peers: readonly Peer[];
  readonly listen: Place;
  /** That all members' certificates have. */
  readonly role: Role;
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  readonly logger: Logger;
  /** If it throws, the frame is invalid and its connection is closed. */
  readonly onFrame: (frame: Buffer, from: number) => void;
  readonly frameBytesMax?: number;
  /** The members share one authority and exchange its revocation list. */
  readonly sharesRevocations?: boolean;
  /** Peers may be hostile: none takes more than a quarter of this process's time for long. */
  readonly isWary?: boolean;
}

interface Outgoing {
  readonly place: Place;
  readonly socket: TLSSocket;
  /** Since when something was sent and nothing came back. */
  askedAtMs: number | null;
}

export class GroupLinks {
  private readonly options: GroupLinksOptions;
  private readonly frameBytesMax: number;
  private readonly outgoing = new Map<number, Outgoing>();
  /** By the number of the peer: one each, so that none can fill this member's memory. */
  private readonly incoming = new Map<number, TLSSocket>();
  private readonly timers = new Set<NodeJS.Timeout>();
  private peers: readonly Peer[] = [];
  private server: TlsServer | null = null;
  private isClosed = false;

  private constructor(options: GroupLinksOptions) {
    this.options = options;
    this.frameBytesMax = options.frameBytesMax ?? frameBytesMaxDefault;
  }

  /** Listens, and begins to connect to every peer. Throws what `listen` throws. */
  static async open(options: GroupLinksOptions): Promise<GroupLinks> {
    const links = new GroupLinks(options);
    const { listen, role, tls, revoked, logger, peers } = options;
    links.server = await serveTls({
      ...listen, tls, revoked, logger,
      get expected() { return links.peers.map(({ name }) => ({ role, name })); },
      serve: (socket, identity) => links.accept(socket, identity),
    });
    links.setPeers(peers);
    return links;
  }

  /** Connects to new peers and drops those that have gone. A peer's id never gets another place. */
  setPeers(peers: readonly Peer[]): void {
    const kept = this.peers.filter(({ id }) => peers.some((one) => one.id === id));
    const added = peers.filter(({ id }) => !kept.some((one) => one.id === id));
    for (const { id } of this.peers.filter((one) => !kept.includes(one))) {
      this.outgoing.get(id)?.socket.destroy();
      this.incoming.get(id)?.destroy();
    }
    this.peers = [...kept, ...added];
    for (const peer of added) void this.connect(peer, 0);
  }

  private accept(socket: TLSSocket, { name }: Identity): void {
    const { logger, onFrame, revoked, isWary = false } = this.options;
    const peer = this.peers.find((one) => one.name === name);
    if (peer === undefined) return void socket.destroy();
    const { id } = peer;
    this.incoming.get(id)?.destroy();
    this.incoming.set(id, socket);
    let answering: NodeJS.Timeout | undefined;
    socket.once('close', () => {
      clearTimeout(answering);
      if (this.incoming.get(id) === socket) this.incoming.delete(id);
    });
    if (this.options.sharesRevocations === true) announceRevocations(socket, revoked);
    const cutter = new FrameCutter(this.frameBytesMax);
    socket.on('data', (chunk: Buffer) => {
      answering ??= setTimeout(() => {
        answering = undefined;
        // To one that does not read, a single byte waits.
        if (socket.writableLength === 0) socket.write(Buffer.of(0));
      }, answerAfterMs);
      hear(socket, { isWary }, () => {
        try {
          for (const frame of cutter.push(chunk)) onFrame(frame, id);
        } catch (error) {
          logger.warn({ member: name, reason: (error as Error).message }, 'a member sends garbage');
          socket.destroy();
        }
      });
    });
  }

  /** To one of its places, the next one with each attempt. */
  private async connect(peer: Peer, attempt: number): Promise<void> {
    const { role, tls, revoked, logger, sharesRevocations = false, isWary = false } = this.options;
    const places = [peer, ...peer.others ?? []];
    const place = places[attempt % places.length] ?? peer;
    const { address: host, port } = place;
    try {
      const socket = await connectTls({
        host, port, material: tls, revoked, timeoutMs: connectTimeoutMs,
        expected: [{ role, name: peer.name }],
      });
      if (this.isClosed || !this.peers.includes(peer)) return void socket.destroy();
      socket.setNoDelay(true);
      socket.setKeepAlive(true, keepAliveAfterMs);
      endWhenRevoked({ socket, revoked });
      const link: Outgoing = { place, socket, askedAtMs: null };
      this.outgoing.set(peer.id, link);
      const read = sharesRevocations
        ? revocationReader(socket, { revoked, logger: logger.child({ member: peer.name }) }) : null;
      logger.info({ member: peer.name }, 'connected to a member');
      socket.on('data', (chunk: Buffer) => {
        link.askedAtMs = null;
        if (read !== null) hear(socket, { isWary }, () => read(chunk));
      });
      socket.once('close', () => {
        this.outgoing.delete(peer.id);
        this.connectLater(peer, attempt + 1);
      });
    } catch (error) {
      logger.debug({ member: peer.name, reason: (error as Error).message }, 'member unreachable');
      this.connectLater(peer, attempt + 1);
    }
  }

  private connectLater(peer: Peer, attempt: number): void {
    if (this.isClosed || !this.peers.includes(peer)) return;
    const timer = setTimeout(() => {
      this.timers.delete(timer);
      void this.connect(peer, attempt);
    }, reconnectEveryMs);
    this.timers.add(timer);
  }

  send(to: number, frame: Buffer): void {
    const link = this.outgoing.get(to);
    // A slow member hears of what it missed later.
    if (link === undefined || link.socket.writableLength > 2 * this.frameBytesMax) return;
    const { socket } = link;
    const nowMs = performance.now();
    link.askedAtMs ??= nowMs;
    if (nowMs - link.askedAtMs > silentMsMax) return void socket.destroy();
    const head = Buffer.allocUnsafe(frameHeadBytes);
    head.writeUInt32BE(frame.length, 0);
    if (socket.writableCorked === 0) {
      // All frames of this moment go together, those of other groups too.
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    socket.write(head);
    socket.write(frame);
  }

  /** Round-trip time to a member's machine; null without a connection or a reply. */
  async roundTripMs(to: number): Promise<number | null> {
    const place = this.outgoing.get(to)?.place;
    return place === undefined ? null : kernelRoundTripMs(place);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    for (const timer of this.timers) clearTimeout(timer);
    for (const { socket } of this.outgoing.values()) socket.destroy();
    for (const socket of this.incoming.values()) socket.destroy();
    await this.server?.close();
  }
}

/** CPU time of this thread: on a busy machine the clock would count others' work against a peer. */
function busyMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

/** A wary member rests from a peer whose words have cost it much. */
function hear(
  socket: TLSSocket, { isWary }: { readonly isWary: boolean }, read: () => void,
): void {
  if (!isWary) return read();
  const fromMs = busyMs();
  read();
  const costMs = busyMs() - fromMs;
  if (costMs < costMsMax) return;
  socket.pause();
  setTimeout(() => socket.resume(), Math.min(restFactor * costMs, restMsMax));
}
