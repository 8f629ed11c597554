/**
 * CRDTs with one count per member: vector clocks, grow-only counters and up-down counters. A merge
 * takes the higher count.
 */
import { z } from 'zod';
import type { Replica } from './anti-entropy.ts';
import { checkRoom, countFromOne, crdtLimits, memberName } from './limits.ts';

/** How far each member has counted. */
export type Counts = readonly (readonly [member: string, count: number])[];

export const countsDelta: z.ZodType<Counts> =
  z.array(z.tuple([memberName, countFromOne])).max(crdtLimits.counterCountMax);

/** A vector clock: the number of known events of each member. */
export class VectorClock implements Replica<Counts> {
  private readonly counts = new Map<string, number>();

  countOf(member: string): number {
    return this.counts.get(member) ?? 0;
  }

  /** Counts `amount` more events of a member, a whole number from 1. */
  add(member: string, amount = 1): Counts {
    const counts: Counts = [[member, countFromOne.parse(this.countOf(member) + amount)]];
    this.merge(counts);
    return counts;
  }

  merge(delta: Counts): Counts | null {
    const strangers = new Set(delta.flatMap(([member]) => (this.counts.has(member) ? [] : member)));
    checkRoom(this.counts.size + strangers.size, crdtLimits.counterCountMax);
    const news: [string, number][] = [];
    for (const [member, count] of delta) {
      if (count <= this.countOf(member)) continue;
      this.counts.set(member, count);
      news.push([member, count]);
    }
    return news.length === 0 ? null : news;
  }

  whole(): Counts | null {
    return this.counts.size === 0 ? null : [...this.counts];
  }

  /** Compares causally: a clock precedes or equals another that knows all of its events. */
  compare(other: VectorClock): 'same' | 'before' | 'after' | 'concurrent' {
    const isAhead = (one: VectorClock, than: VectorClock): boolean =>
      [...one.counts].some(([member, count]) => count > than.countOf(member));
    if (isAhead(this, other)) return isAhead(other, this) ? 'concurrent' : 'after';
    return isAhead(other, this) ? 'before' : 'same';
  }
}

/** A counter that only grows. */
export class GCounter extends VectorClock {
  get value(): number {
    return (this.whole() ?? []).reduce((sum, [, count]) => sum + count, 0);
  }
}

export interface PNCounterDelta {
  readonly added: Counts;
  readonly taken: Counts;
}

export const pnCounterDelta: z.ZodType<PNCounterDelta> =
  z.strictObject({ added: countsDelta, taken: countsDelta });

/** A counter that goes up and down: two that grow. */
export class PNCounter implements Replica<PNCounterDelta> {
  private readonly added = new GCounter();
  private readonly taken = new GCounter();

  get value(): number {
    return this.added.value - this.taken.value;
  }

  /** `amount` is a whole number; null for 0, which changes nothing. */
  add(member: string, amount: number): PNCounterDelta | null {
    if (amount === 0) return null;
    return amount > 0 ? { added: this.added.add(member, amount), taken: [] }
      : { added: [], taken: this.taken.add(member, -amount) };
  }

  merge(delta: PNCounterDelta): PNCounterDelta | null {
    const added = this.added.merge(delta.added);
    const taken = this.taken.merge(delta.taken);
    return added === null && taken === null ? null : { added: added ?? [], taken: taken ?? [] };
  }

  whole(): PNCounterDelta | null {
    const [added, taken] = [this.added.whole(), this.taken.whole()];
    return added === null && taken === null ? null : { added: added ?? [], taken: taken ?? [] };
  }
}
