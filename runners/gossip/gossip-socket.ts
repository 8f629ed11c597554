/**
 * Runs the gossip engine of member.ts on a UDP socket and a clock. The caller supplies the known
 * runners and their keys periodically; datagrams from others are ignored. Gossip is only a hint, so
 * no failure here ends the process.
 */
import { createHash, createPublicKey, randomInt } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { createSocket } from 'node:dgram';
import type { Socket } from 'node:dgram';
import { isIP } from 'node:net';
import type { Logger } from 'pino';
import { GossipMember, tickEveryMs } from './member.ts';
import type { GossipCommand } from './member.ts';
import { openDatagram, sealDatagram } from './sealed-datagrams.ts';

/** The engine makes none that is longer; its time is added. */
const datagramBytesMax = 1_408;
/**
 * Each datagram costs a signature check. One of 1,000 members receives about 120 a second; the
 * excess is dropped, so a flood takes at most a twentieth of a core.
 */
const datagramsPerTickMax = 20;
const datagramsAtOnceMax = 200;
/** A restarted engine has heard from all other members after this long. */
const settleMs = 15_000;
/**
 * The engine calls those of whom it has never heard, and while there are any, nobody else: one that
 * never answers would keep apart for good what a cut has parted.
 */
const missedMsMax = 300_000;
/** What a datagram begins with that is not the engine's; those begin with a time. */
const statementMark = Buffer.from('novacron');

/** A runner as the ledger knows it. */
export interface KnownRunner {
  readonly name: string;
  readonly address: string;
  readonly port: number;
  /** Ed25519, SPKI. */
  readonly publicKeyPem: string;
}

export interface GossipSocketOptions {
  /** Ed25519; the others know its public half. */
  readonly signingKey: KeyObject;
  readonly listen: { readonly address: string; readonly port: number };
  readonly log: Logger;
  /** Receives payloads of remote `tell` calls; they are unauthenticated and may repeat. */
  readonly onPayload?: (words: Buffer) => void;
  /** Steady, ms. With a faster clock all goes faster, and `everyMs` has to be shorter. */
  readonly nowMs?: () => number;
  readonly everyMs?: number;
  /** Wall clock, ms; datagrams with a distant timestamp are rejected. */
  readonly timeMs?: () => number;
}

/** A runner's number is that of its key: with a new key it is another runner. */
function numberOf(key: KeyObject): number {
  const bytes = Buffer.from(key.export({ format: 'jwk' }).x ?? '', 'base64url');
  return createHash('sha256').update(bytes).digest().readUInt32BE();
}

type Place = KnownRunner & { readonly key: KeyObject };

export class GossipSocket {
  /** Datagrams; refused ones were too many, too long, too old or not signed by a known runner. */
  readonly counts = { sent: 0, heard: 0, refused: 0 };
  private readonly socket: Socket;
  private readonly log: Logger;
  private readonly onPayload: (words: Buffer) => void;
  private readonly nowMs: () => number;
  private readonly timer: NodeJS.Timeout;
  private readonly timeMs: () => number;
  private readonly own: { readonly id: number; readonly key: KeyObject };
  private engine: GossipMember | null = null;
  private begunAtMs = 0;
  private life = 0;
  /** All other known runners, and those that are up. */
  private places: ReadonlyMap<number, Place> = new Map();
  private readonly up = new Set<number>();
  /** Runners that were up when the engine restarted, and until when that is assumed. */
  private readonly unsettled = new Map<number, number>();
  private allowance = datagramsAtOnceMax;
  private toldCount = 0;

  private constructor(socket: Socket, options: GossipSocketOptions) {
    const { signingKey, log, nowMs = () => performance.now(), everyMs = tickEveryMs } = options;
    this.own = { id: numberOf(signingKey), key: signingKey };
    this.timeMs = options.timeMs ?? Date.now;
    this.log = log;
    this.onPayload = options.onPayload ?? (() => undefined);
    this.nowMs = () => Math.floor(nowMs());
    this.socket = socket;
    socket.on('message', (datagram) => this.receive(datagram));
    socket.on('error', (error) => log.warn({ err: error }, 'the gossip socket failed'));
    this.timer = setInterval(() => this.tick(), everyMs);
    this.timer.unref();
  }

  /** Throws what `bind` throws. */
  static async open(options: GossipSocketOptions): Promise<GossipSocket> {
    const { address, port } = options.listen;
    const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    socket.once('error', reject);
    socket.bind({ address, port }, resolve);
    await promise;
    socket.off('error', reject);
    return new GossipSocket(socket, options);
  }

  get port(): number {
    return this.socket.address().port;
  }

  /** Names of all other known runners; `isUp`: it replied to some member within seconds. */
  get members(): readonly { readonly name: string; readonly isUp: boolean }[] {
    return [...this.places].map(([id, { name }]) => ({ name, isUp: this.up.has(id) }));
  }

  /**
   * Sets the known runners, with or without this one. The engine's list is fixed, so it restarts
   * with a new life number when a runner joins, leaves or changes its key.
   */
  know(runners: readonly KnownRunner[]): void {
    const places = new Map<number, Place>();
    for (const runner of runners.toSorted((one, other) => (one.name < other.name ? -1 : 1))) {
      const key = createPublicKey(runner.publicKeyPem);
      const id = numberOf(key);
      // Of two with one number everybody knows the same one.
      if (id !== this.own.id && !places.has(id)) places.set(id, { ...runner, key });
    }
    const isSame = places.size === this.places.size
      && [...places.keys()].every((id) => this.places.has(id));
    this.places = places;
    const isParted = places.size > this.up.size && this.nowMs() > this.begunAtMs + missedMsMax;
    if (!isSame || isParted || this.engine === null) this.begin();
  }

  /** Sends one datagram to the next `count` known runners, round robin. */
  tell(words: Buffer, count: number): void {
    const ids = [...this.places.keys()];
    for (let said = 0; said < Math.min(count, ids.length); said += 1) {
      this.toldCount += 1;
      this.send(ids[this.toldCount % ids.length] ?? 0, Buffer.concat([statementMark, words]));
    }
  }

  private begin(): void {
    this.begunAtMs = this.nowMs();
    for (const id of this.up) {
      if (!this.places.has(id)) this.up.delete(id);
      else if (!this.unsettled.has(id)) this.unsettled.set(id, this.begunAtMs + settleMs);
    }
    // Above those of an earlier process, too.
    this.life = Math.max(this.life + 1, Math.floor(Date.now() / 1_000));
    const { id } = this.own;
    this.engine = new GossipMember({
      id, life: this.life, seed: randomInt(2 ** 48 - 1), known: [id, ...this.places.keys()] });
  }

  private tick(): void {
    this.allowance = Math.min(datagramsAtOnceMax, this.allowance + datagramsPerTickMax);
    const nowMs = this.nowMs();
    for (const [id, untilMs] of this.unsettled) {
      if (nowMs < untilMs) continue;
      this.unsettled.delete(id);
      this.up.delete(id);
    }
    this.obey((engine) => engine.tick(nowMs));
  }

  private receive(datagram: Buffer): void {
    const isTooMuch = this.allowance === 0 || datagram.length > datagramBytesMax;
    if (!isTooMuch) this.allowance -= 1;
    this.counts[!isTooMuch && this.hear(datagram) ? 'heard' : 'refused'] += 1;
  }

  /** Returns false for a rejected datagram. */
  private hear(datagram: Buffer): boolean {
    if (statementMark.equals(datagram.subarray(0, statementMark.length))) {
      this.onPayload(datagram.subarray(statementMark.length));
      return true;
    }
    const keyOf = (id: number): KeyObject | undefined => this.places.get(id)?.key;
    const opened = openDatagram(datagram, { keyOf, nowMs: this.timeMs() });
    if (opened === null) return false;
    this.obey((engine) => engine.receive(opened, this.nowMs()));
    return true;
  }

  private obey(turn: (engine: GossipMember) => readonly GossipCommand[]): void {
    if (this.engine === null) return;
    try {
      for (const command of turn(this.engine)) {
        if (command.kind === 'send') {
          const sealed = { key: this.own.key, nowMs: this.timeMs() };
          this.send(command.to, sealDatagram(command.message, sealed));
        }
        if (command.kind === 'report') this.note(command.report.id, command.report.kind);
      }
    } catch (error) {
      this.log.error({ err: error }, 'gossip restarts with the next list of hosts');
      this.engine = null;
      this.up.clear();
    }
  }

  private send(to: number, datagram: Buffer): void {
    const place = this.places.get(to);
    if (place === undefined) return;
    this.counts.sent += 1;
    // One that can't go is lost like any other.
    this.socket.send(datagram, place.port, place.address, () => undefined);
  }

  private note(id: number, kind: 'up' | 'down'): void {
    if (!this.places.has(id)) return;
    this.unsettled.delete(id);
    if (kind === 'up') this.up.add(id);
    else this.up.delete(id);
  }

  close(): Promise<void> {
    clearInterval(this.timer);
    this.engine = null;
    return new Promise((resolve) => { this.socket.close(() => resolve()); });
  }
}
