/**
 * How replicas of a CRDT become equal over links that lose, repeat and reorder: each tells the
 * others what is new to it, and who notices a gap asks for the rest. Pure: messages in, messages
 * out. Who sends them, to whom and how often is the carrier's matter, and so is to know who speaks.
 *
 * What replicas agree on is a hint, for routing and placement: it may be late, and a member that
 * lies can spoil it. Who owns a VM is said by the ledger alone (../ownership).
 */
import { z } from 'zod';
import { crdtLimits } from './limits.ts';

/** The state of a CRDT. A delta is what has changed in one, as plain data that can be sent. */
export interface Replica<Delta> {
  /**
   * Takes in what another replica knows; any delta, at any time, any number of times. Answers the
   * part that was news here, null when there was none. Throws RangeError when it has no room.
   */
  merge(delta: Delta): Delta | null;
  /** All there is, as one delta; null when there is nothing. */
  whole(): Delta | null;
}

/**
 * Every replica keeps a log of its news, from 1. `after` and `upTo` are places in it; a log begins
 * anew, under another number, with each life of its replica.
 */
export type SyncMessage<Delta> =
  /** Who has had all up to `after` has all up to `upTo` with this; null for nothing new. */
  | { readonly kind: 'news'; readonly log: number; readonly after: number; readonly upTo: number;
    readonly delta: Delta | null }
  /** The answer of who has less: where it wants to go on. */
  | { readonly kind: 'want'; readonly log: number; readonly after: number };

/** Reads a message of others; its bytes are bounded by the frame that it came in. */
export function syncMessageOf<Delta>(delta: z.ZodType<Delta>): z.ZodType<SyncMessage<Delta>> {
  const place = z.int().min(0);
  return z.discriminatedUnion('kind', [
    z.strictObject({
      kind: z.literal('news'), log: place, after: place, upTo: place,
      delta: delta.nullable(),
    }),
    z.strictObject({ kind: z.literal('want'), log: place, after: place }),
  ]);
}

/** Beats without news after which a replica says how far it is: somebody may have missed it. */
const quietBeatsMax = 10;

interface Heard {
  readonly log: number;
  readonly upTo: number;
}

export class AntiEntropy<Delta, State extends Replica<Delta>> {
  /** To be read and changed; what a change answers is for `note`. */
  readonly state: State;
  private readonly create: () => State;
  private readonly log: number;
  /** The newest ones of the log, oldest first. */
  private deltas: Delta[] = [];
  private upTo = 0;
  private toldUpTo = 0;
  private quietBeats = quietBeatsMax;
  private readonly heard = new Map<string, Heard>();

  /** `create` makes an empty state; `log` is a random number from 0, below 2^53. */
  constructor({ create, log }: { readonly create: () => State; readonly log: number }) {
    this.create = create;
    this.state = create();
    this.log = log;
  }

  /** Takes note of what has changed here; null for nothing. */
  note(delta: Delta | null): void {
    if (delta === null) return;
    this.upTo += 1;
    this.deltas.push(delta);
    // In bulk, so that each delta is moved once.
    if (this.deltas.length >= 2 * crdtLimits.deltaCountMax) {
      this.deltas = this.deltas.slice(-crdtLimits.deltaCountMax);
    }
  }

  /** What the others should hear now; null for nothing. To be called again and again. */
  beat(): SyncMessage<Delta> | null {
    this.quietBeats += 1;
    if (this.upTo === this.toldUpTo && this.quietBeats < quietBeatsMax) return null;
    const after = this.toldUpTo;
    this.toldUpTo = this.upTo;
    this.quietBeats = 0;
    return this.newsAfter(after);
  }

  /** How far it is, for one that it meets: who has less asks for the rest. */
  mark(): SyncMessage<Delta> {
    const { log, upTo } = this;
    return { kind: 'news', log, after: upTo, upTo, delta: null };
  }

  private newsAfter(after: number): SyncMessage<Delta> {
    const { log, upTo } = this;
    const count = upTo - after;
    if (count > this.deltas.length) {
      return { kind: 'news', log, after: 0, upTo, delta: this.state.whole() };
    }
    const news = this.create();
    for (const delta of this.deltas.slice(this.deltas.length - count)) news.merge(delta);
    return { kind: 'news', log, after, upTo, delta: news.whole() };
  }

  /** Answers what `from` should hear at once. Throws RangeError when the state has no room. */
  receive(from: string, message: SyncMessage<Delta>): SyncMessage<Delta> | null {
    const { log, after } = message;
    if (message.kind === 'want') {
      return log === this.log && after < this.upTo ? this.newsAfter(after) : null;
    }
    if (message.delta !== null) this.note(this.state.merge(message.delta));
    const heard = this.heard.get(from);
    const known = heard?.log === log ? heard.upTo : 0;
    if (after > known) return { kind: 'want', log, after: known };
    this.remember(from, { log, upTo: Math.max(known, message.upTo) });
    return null;
  }

  private remember(from: string, heard: Heard): void {
    this.heard.delete(from);
    this.heard.set(from, heard);
    const [oldest] = this.heard.keys();
    if (this.heard.size > crdtLimits.otherCountMax && oldest !== undefined) {
      this.heard.delete(oldest);
    }
  }
}
