/**
 * Exchange of free capacity between hosts. Each host signs its own statement, and two connected
 * hosts send each other what the other lacks. The caller chooses the peers and the link.
 */
import { randomInt } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { z } from 'zod';
import type { GossipedCapacity, HostCapacity } from '../../contracts/host-capacity.ts';
import { encodeFrame, FrameDecoder } from '../../lib/rpc/frames.ts';
import { AntiEntropy, syncMessageOf } from './crdt/anti-entropy.ts';
import type { SyncMessage } from './crdt/anti-entropy.ts';
import { LWWMap } from './crdt/lww-map.ts';
import { HybridClock } from './crdt/lww-register.ts';
import type { Written } from './crdt/lww-register.ts';
import {
  verifiedCapacities, gossipedCapacity, capacityLimits, capacityStatement,
} from './capacity-statements.ts';

/** Two marks, two questions and two answers are all that there is to say. */
const framesMax = 8;
/** Nothing more comes when nothing came for so long. */
const quietMsMax = 1_000;
const meetingMsMax = 5_000;

/** What is said of hosts is looked at one by one: one word that is wrong spoils no other. */
const messageForm = syncMessageOf(z.array(z.unknown()).max(capacityLimits.hostCountMax));

export class CapacityExchange {
  /** Received statements, counted by result. */
  readonly counts = { news: 0, known: 0, refused: 0 };
  private readonly host: string;
  private readonly key: KeyObject;
  private readonly keyOf: (host: string) => string | undefined;
  private readonly clock: HybridClock;
  private readonly sync = new AntiEntropy<readonly Written[], LWWMap>({
    create: () => new LWWMap(capacityLimits.hostCountMax), log: randomInt(2 ** 48 - 1) });

  /** `key` signs for `host`; `keyOf` returns the public key (SPKI) of a known host. */
  constructor({ host, key, keyOf }: {
    readonly host: string; readonly key: KeyObject;
    readonly keyOf: (host: string) => string | undefined;
  }) {
    this.host = host;
    this.key = key;
    this.keyOf = keyOf;
    this.clock = new HybridClock(host);
  }

  roomOf(host: string, nowMs = Date.now()): GossipedCapacity | null {
    return gossipedCapacity(this.sync.state.get(host), nowMs);
  }

  /** Publishes this host's free capacity; returns the datagram for other hosts' `hearDatagram`. */
  say(room: HostCapacity, nowMs = Date.now()): Buffer {
    // An earlier life may have said something by a clock that was ahead.
    const before = this.sync.state.get(this.host);
    if (before !== null) this.clock.see(before.timestamp);
    const words = capacityStatement(room, { timestamp: this.clock.next(nowMs), key: this.key });
    this.sync.note(this.sync.state.merge([words]));
    return Buffer.from(JSON.stringify(words));
  }

  /** Accepts a datagram from any sender, repeatedly: the host that it describes has signed it. */
  async hearDatagram(datagram: Buffer): Promise<void> {
    let words: unknown;
    try {
      words = JSON.parse(datagram.toString());
    } catch {
      // What is no JSON is nobody's word either.
    }
    this.sync.note(this.sync.state.merge(await this.believable([words])));
  }

  /**
   * Exchanges new statements, then closes the link; both ends call it. `from` is the peer's
   * certified name. Resolves when the link has closed, for any reason.
   */
  async meet(link: Duplex, from: string): Promise<void> {
    const timer = setTimeout(() => link.destroy(), meetingMsMax);
    const quiet = setTimeout(() => link.end(), quietMsMax);
    const say = (message: SyncMessage<readonly Written[]>): void => {
      if (link.writable) link.write(encodeFrame(message));
    };
    const decoder = new FrameDecoder();
    let framesLeft = framesMax;
    try {
      say(this.sync.mark());
      for await (const chunk of link) {
        quiet.refresh();
        for (const frame of decoder.push(chunk as Buffer)) {
          framesLeft -= 1;
          if (framesLeft < 0) return;
          const answer = await this.hear(from, messageForm.parse(frame));
          if (answer !== null) say(answer);
        }
      }
    } finally {
      clearTimeout(timer);
      clearTimeout(quiet);
      link.destroy();
    }
  }

  private async hear(
    from: string, message: SyncMessage<readonly unknown[]>,
  ): Promise<SyncMessage<readonly Written[]> | null> {
    if (message.kind === 'want') return this.sync.receive(from, message);
    const delta = await this.believable(message.delta ?? []);
    return this.sync.receive(from, { ...message, delta: delta.length === 0 ? null : delta });
  }

  private async believable(words: readonly unknown[]): Promise<readonly Written[]> {
    const { news, knownCount } = await verifiedCapacities(words, {
      nowMs: Date.now(), known: this.sync.state, keyOf: this.keyOf });
    this.counts.news += news.length;
    this.counts.known += knownCount;
    this.counts.refused += words.length - news.length - knownCount;
    return news;
  }
}
