/** CRDTs with one count per member: vector clocks and counters. A merge takes the higher count. */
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
}

/** A counter that only grows. */
export class GCounter extends VectorClock {
  get value(): number {
    return (this.whole() ?? []).reduce((sum, [, count]) => sum + count, 0);
  }
}
