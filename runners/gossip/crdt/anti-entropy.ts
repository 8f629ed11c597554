/**
 * Anti-entropy for CRDT replicas over links that lose, repeat and reorder messages. Each replica
 * sends its new deltas, and requests the rest when it detects a gap. Pure: the caller transports,
 * schedules and authenticates the messages. The converged state is only a hint for routing and
 * placement: it may be stale, and a Byzantine member can corrupt it. Only the ledger decides who
 * owns a VM (../ownership).
 */
import { z } from 'zod';
import { crdtLimits } from './limits.ts';

/** The state of a CRDT. A delta is a change to it, as plain data that can be sent. */
export interface Replica<Delta> {
  /**
   * Merges any delta, at any time, any number of times. Returns the part that was new, or null.
   * Throws RangeError when the state is full.
   */
  merge(delta: Delta): Delta | null;
  /** The whole state as one delta; null when it is empty. */
  whole(): Delta | null;
}

/**
 * Every replica keeps a log of its deltas, numbered from 1. `after` and `upTo` are positions in it.
 * Each restart of a replica begins a new log with another number.
 */
export type SyncMessage<Delta> =
  /** Brings a replica that is at `after` up to `upTo`; null when nothing is new. */
  | { readonly kind: 'news'; readonly log: number; readonly after: number; readonly upTo: number;
    readonly delta: Delta | null }
  /** Reply of a replica that lags: the position to resume from. */
  | { readonly kind: 'want'; readonly log: number; readonly after: number };

/** Parses a peer's message; its frame bounds its size. */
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
  /** Read and change it directly; pass the delta that a change returns to `note`. */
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

  /** Records a local change; null means none. */
  note(delta: Delta | null): void {
    if (delta === null) return;
    this.upTo += 1;
    this.deltas.push(delta);
    // In bulk, so that each delta is moved once.
    if (this.deltas.length >= 2 * crdtLimits.deltaCountMax) {
      this.deltas = this.deltas.slice(-crdtLimits.deltaCountMax);
    }
  }

  /** Returns the message to broadcast now, or null. Call it periodically. */
  beat(): SyncMessage<Delta> | null {
    this.quietBeats += 1;
    if (this.upTo === this.toldUpTo && this.quietBeats < quietBeatsMax) return null;
    const after = this.toldUpTo;
    this.toldUpTo = this.upTo;
    this.quietBeats = 0;
    return this.newsAfter(after);
  }

  /** Returns this replica's position; a peer that lags then requests the rest. */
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

  /** Returns the reply for `from`. Throws RangeError when the state is full. */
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
