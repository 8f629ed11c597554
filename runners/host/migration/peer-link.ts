/**
 * The control connection between the source and target runners of a migration: mutual TLS, JSON
 * frames, and pings in both directions to detect a stalled peer. It carries messages and reports
 * its own loss; the two sides of the migration interpret them.
 */
import { createServer, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { CodedError, type FailureCode } from '../../../contracts/failures.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { encodeFrame, onMessages } from '../../../lib/rpc/frames.ts';
import { serveTls } from '../../../lib/rpc/tls-server.ts';
import type { RevocationList } from '../../../lib/pki/revocation.ts';
import { connectTls, type TlsMaterial } from '../../../lib/pki/tls.ts';
import { listenPrivately } from '../../private-socket.ts';
import { clockOffset, type ClockSample } from './downtime.ts';
import {
  peerFeatures, peerMessage, messageFor, type PeerFeature, type PeerMessage,
} from './peer-messages.ts';
import type { PeerConversation } from './ports.ts';

/** Set-up of a connection: TCP, TLS, welcome. */
const connectTimeoutMs = 5_000;
/** A peer that says nothing for this long counts as gone; pings go out three times as often. */
const silenceMsMax = 1_500;
/** The same while only a copy waits for the peer. Its lanes give up at about this time too. */
const harmlessSilenceMsMax = 30_000;
/** Connections that have not said hello yet; more are dropped at once. */
const strangersMax = 64;
/** Connections through lanes: one for each move that comes by QUIC. */
const tunnelCountMax = 256;
/** Pings for the clock comparison when a link opens. */
const clockSampleCount = 5;
/** No further one after this long: it would wait behind the copy, in one direction only. */
const clockSamplingMsMax = 50;
/** Messages that wait for a listener. A whole migration has fewer than ten. */
const waitingCountMax = 1_000;
/** Each ping is answered, so a peer that pings and never reads would fill the memory. */
const unsentBytesMax = 1 << 20;

type MessageListener = (message: PeerMessage) => void;

/** One open connection to a peer's runner. Messages that nobody listens for yet are kept. */
export class PeerLink implements PeerConversation {
  readonly #socket: TLSSocket;
  readonly #waiting: PeerMessage[] = [];
  readonly #gone = Promise.withResolvers<Error>();
  readonly #pongs: ((sample: ClockSample) => void)[] = [];
  readonly #timer: NodeJS.Timeout;
  #agreed: ReadonlySet<string> = new Set();
  #listener: MessageListener | null = null;
  #heardAtMs = performance.now();
  #isSilenceHarmless = (): boolean => false;
  #closed = false;

  constructor(socket: TLSSocket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on('data', () => { this.#heardAtMs = performance.now(); });
    onMessages(socket, (message) => this.#dispatch(peerMessage.parse(message)));
    socket.on('error', (error) => this.#end(error));
    socket.on('close', () => this.#end(new Error('the peer closed the connection')));
    this.#timer = setInterval(() => this.#beat(), silenceMsMax / 3);
    this.#timer.unref();
  }

  /** Resolves once, with the reason, when the link can't be used any more. */
  get gone(): Promise<Error> {
    return this.#gone.promise;
  }

  /** Sets the features that both sides support; none before this call. */
  agree(features: readonly string[]): void {
    this.#agreed = new Set(features);
  }

  /** Whether the peer named this feature, too. */
  knows(feature: PeerFeature): boolean {
    return this.#agreed.has(feature);
  }

  send(message: PeerMessage): void {
    const said = messageFor(message, this.#agreed);
    if (!this.#closed && said !== null) this.#socket.write(encodeFrame(said));
  }

  /** Delivers the queued messages and all later ones. One listener at a time. */
  listen(listener: MessageListener): void {
    this.#listener = listener;
    for (const message of this.#waiting.splice(0)) listener(message);
  }

  bearSilenceWhile(isHarmless: () => boolean): void {
    this.#isSilenceHarmless = isHarmless;
  }

  /** The next message alone; what follows it is kept for a later listener. */
  next(): Promise<PeerMessage> {
    const kept = this.#waiting.shift();
    if (kept !== undefined) return Promise.resolve(kept);
    const arrival = Promise.withResolvers<PeerMessage>();
    this.#listener = (message) => {
      this.#listener = null;
      arrival.resolve(message);
    };
    return arrival.promise;
  }

  /** Peer's clock minus ours, ms, with its error; one ping a sample. */
  async compareClocks(
    sampleCount = clockSampleCount,
  ): Promise<{ readonly offsetMs: number; readonly errorMs: number }> {
    const samples: ClockSample[] = [];
    const endMs = nowMs() + clockSamplingMsMax;
    do {
      const sample = Promise.withResolvers<ClockSample>();
      this.#pongs.push(sample.resolve);
      this.send({ version: 1, kind: 'ping', sentMs: nowMs() });
      const answer = await Promise.race([sample.promise, this.#gone.promise]);
      if (answer instanceof Error) break;
      samples.push(answer);
    } while (samples.length < sampleCount && nowMs() < endMs);
    return clockOffset(samples);
  }

  close(): void {
    this.#end(new Error('closed on this side'));
  }

  /** Sends the reason for the refusal, then closes. */
  refuse(code: FailureCode, detail: string): void {
    if (this.#closed) return;
    this.#closed = true;
    clearInterval(this.#timer);
    this.#socket.end(encodeFrame({ version: 1, kind: 'gave-up', code, detail }));
    // A peer that does not hang up is hung up on.
    setTimeout(() => this.#socket.destroy(), silenceMsMax).unref();
    this.#gone.resolve(new Error(`refused: ${detail}`));
  }

  #beat(): void {
    const silentMs = Math.round(performance.now() - this.#heardAtMs);
    const isOverdue = silentMs > silenceMsMax && !this.#isSilenceHarmless();
    if (isOverdue || silentMs > harmlessSilenceMsMax) {
      this.#end(new Error(`the peer was silent for ${silentMs} ms`));
      return;
    }
    this.send({ version: 1, kind: 'ping', sentMs: nowMs() });
  }

  /** An exception ends the link. */
  #dispatch(message: PeerMessage): void {
    if (message.kind === 'ping') {
      if (this.#socket.writableLength > unsentBytesMax) {
        throw new Error(`the peer left more than ${unsentBytesMax} bytes unread`);
      }
      this.send({ version: 1, kind: 'pong', sentMs: message.sentMs, nowMs: nowMs() });
    } else if (message.kind === 'pong') {
      const { sentMs, nowMs: peerMs } = message;
      this.#pongs.shift()?.({ sentMs, peerMs, receivedMs: nowMs() });
    } else if (this.#listener === null) {
      if (this.#waiting.length >= waitingCountMax) {
        throw new Error(`the peer sent more than ${waitingCountMax} messages ahead of their turn`);
      }
      this.#waiting.push(message);
    } else {
      this.#listener(message);
    }
  }

  #end(reason: Error): void {
    if (this.#closed) return;
    this.#closed = true;
    clearInterval(this.#timer);
    this.#socket.destroy();
    this.#gone.resolve(reason);
  }
}

/** Wall clock with fractions of a millisecond: the clock that QEMU stamps its events with. */
export const nowMs = (): number => performance.timeOrigin + performance.now();

export interface PeerAddress {
  readonly address: string;
  readonly port: number;
  readonly host: HostName;
  /** Opens what leads there in place of TCP. */
  readonly tunnel?: () => Promise<Socket>;
}

/** This host's certificates and the revocation list. */
export interface PeerTls {
  readonly material: TlsMaterial;
  readonly revoked: RevocationList;
}

/**
 * Opens the link to a target. Failures: link/refused, certificate/revoked, host/unreachable,
 * link/lost (also from a restarted runner that does not know the migration). Features that are
 * `switchedOff` are omitted, as by a version without them.
 */
export async function openPeerLink(
  peer: PeerAddress, tls: PeerTls, hello: Hello, switchedOff: readonly string[] = [],
): Promise<PeerLink> {
  const where = `${peer.host} at ${peer.address}:${peer.port}`;
  const isOn = (feature: string): boolean => !switchedOff.includes(feature);
  const whole = await sayHello(peer, tls, { ...hello, features: peerFeatures.filter(isOn) });
  // One that closes without a word may not know the word: it is greeted as the first version did.
  const { link, answer } = whole.answer instanceof Error
    ? await sayHello(peer, tls, hello) : whole;
  if (!(answer instanceof Error) && answer.kind === 'welcome') {
    link.agree(answer.features?.filter(isOn) ?? []);
    return link;
  }
  link.close();
  if (!(answer instanceof Error) && answer.kind === 'gave-up') {
    throw new CodedError(answer.code, `${where}: ${answer.detail}`);
  }
  const why = answer instanceof Error ? answer.message : answer.kind;
  throw new CodedError('link/refused', `${where} refused the migration: ${why}`);
}

export type Hello = Extract<PeerMessage, { kind: 'hello' }>;

/** A new connection, and the first thing said on it, or why it ended. */
async function sayHello(
  peer: PeerAddress, tls: PeerTls, hello: Hello,
): Promise<{ readonly link: PeerLink; readonly answer: PeerMessage | Error }> {
  const socket = await connectTls({
    host: peer.address, port: peer.port, ...tls, expected: [{ role: 'host', name: peer.host }],
    timeoutMs: connectTimeoutMs, tunnel: peer.tunnel,
  });
  const link = new PeerLink(socket);
  link.send(hello);
  return { link, answer: await Promise.race([link.next(), link.gone]) };
}

/** Why a hello is not welcomed, as the peer will report it. */
export interface GreetingRefusal {
  readonly code: FailureCode;
  readonly detail: string;
}

/** Handles a hello: returns a refusal, or the function that takes the accepted link. */
export type PeerGreeter = (
  hello: Hello, from: HostName,
) => GreetingRefusal | ((link: PeerLink) => void);

/** A handler for another protocol on the same port; it must close its links. */
export interface SidePeers {
  /** Name in the handshake (ALPN) of such a link. */
  readonly protocol: string;
  /** Who may connect. Default: hosts. */
  readonly role?: 'operator';
  /** Further connections are closed at once. */
  readonly connectionCountMax?: number;
  take(socket: TLSSocket, from: HostName): void;
}

interface PeerLinksOptions {
  readonly address: string;
  readonly port: number;
  readonly tls: PeerTls;
  /** Unix socket for connections that come through lanes; they are treated as all others. */
  readonly tunnelSocket?: string | null;
  readonly greet: PeerGreeter;
  /** Handlers of other protocols. */
  readonly sides: readonly SidePeers[];
  readonly log: Logger;
}

/** Listens for source runners. Garbage and strangers are dropped with one log line. */
export async function servePeerLinks(
  options: PeerLinksOptions,
): Promise<{ readonly port: number; readonly close: () => Promise<void> }> {
  const { address, port, tls, sides, log, tunnelSocket: socketPath = null } = options;
  const strangers = new Set<TLSSocket>();
  const open = new Set<TLSSocket>();
  const serve = (socket: TLSSocket, from: HostName): void => {
    const side = sides.find(({ protocol }) => protocol === socket.alpnProtocol);
    const alike = [...open].filter(({ alpnProtocol }) => alpnProtocol === socket.alpnProtocol);
    const isFull = alike.length >= (side?.connectionCountMax ?? Infinity);
    if (isFull || strangers.size >= strangersMax) return void socket.destroy();
    open.add(socket);
    socket.on('close', () => {
      open.delete(socket);
      strangers.delete(socket);
    });
    if (side !== undefined) return side.take(socket, from);
    strangers.add(socket);
    greetPeer(socket, from, options, () => strangers.delete(socket));
  };
  const server = await serveTls({
    address, port, tls: tls.material, revoked: tls.revoked, logger: log,
    expected: [{ role: 'host' }], serve: (socket, { name }) => serve(socket, name as HostName),
    protocols: new Map(sides.map(({ protocol, role }) => [protocol, [{ role: role ?? 'host' }]])),
  });
  const tunnels = socketPath === null ? null : await listenPrivately(
    createServer((socket) => server.adopt(socket)),
    { socketPath, connectionCountMax: tunnelCountMax });
  return {
    port: server.port,
    close: async () => {
      for (const socket of open) socket.destroy();
      await Promise.all([tunnels?.close(), server.close()]);
    },
  };
}

function greetPeer(
  socket: TLSSocket, from: HostName, options: PeerLinksOptions, known: () => void,
): void {
  const link = new PeerLink(socket);
  const timer = setTimeout(() => link.close(), connectTimeoutMs);
  void link.next().then((message) => {
    clearTimeout(timer);
    const taker = message.kind === 'hello'
      ? options.greet(message, from)
      : { code: 'link/refused' as const, detail: 'the first message must be hello' };
    if (typeof taker === 'object') {
      options.log.warn({ peer: from, ...taker }, 'peer link refused');
      link.refuse(taker.code, taker.detail);
      return;
    }
    known();
    const theirs = message.kind === 'hello' ? message.features : undefined;
    link.agree(theirs ?? []);
    link.send({
      version: 1, kind: 'welcome',
      ...(theirs === undefined ? {} : { features: [...peerFeatures] }),
    });
    taker(link);
  });
}
