/**
 * How hosts hear what room the others have: each says it for itself, and two that meet on a link
 * tell each other what is new to them. Decides what is said on the link and for how long; who meets
 * whom, and by what link, is left to its users.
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
  /** What was said of hosts, by what it was here. */
  readonly counts = { news: 0, known: 0, refused: 0 };
  private readonly host: string;
  private readonly key: KeyObject;
  private readonly keyOf: (host: string) => string | undefined;
  private readonly clock: HybridClock;
  private readonly sync = new AntiEntropy<readonly Written[], LWWMap>({
    create: () => new LWWMap(capacityLimits.hostCountMax), log: randomInt(2 ** 48 - 1) });

  /** `key` signs for `host`; `keyOf` answers the public key (SPKI) of a host that may be heard. */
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

  /** Says what room this host has now; answers it as a datagram for `hearDatagram` of others. */
  say(room: HostCapacity, nowMs = Date.now()): Buffer {
    // An earlier life may have said something by a clock that was ahead.
    const before = this.sync.state.get(this.host);
    if (before !== null) this.clock.see(before.timestamp);
    const words = capacityStatement(room, { timestamp: this.clock.next(nowMs), key: this.key });
    this.sync.note(this.sync.state.merge([words]));
    return Buffer.from(JSON.stringify(words));
  }

  /** Whoever sent it, and however often: what it says was signed by the host that it is about. */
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
   * Tells and hears what is new, then ends the link; both ends do the same. `from` is who is at the
   * other end, as its certificate says. Resolves when the link has ended, however.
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
