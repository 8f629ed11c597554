/** The state of Maelstrom's `pn-counter` workload, made of the product's grow-only counters. */
import { z } from 'zod';
import type { Replica } from '../../runners/gossip/crdt/anti-entropy.ts';
import { countsDelta, GCounter, type Counts } from '../../runners/gossip/crdt/counters.ts';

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
