/** A set that only grows: the state of Maelstrom's `g-set` and `broadcast` workloads. */
import { z } from 'zod';
import type { Replica } from '../../runners/gossip/crdt/anti-entropy.ts';
import { checkRoom, crdtLimits, elementText } from '../../runners/gossip/crdt/limits.ts';

export const gSetDelta: z.ZodType<readonly string[]> =
  z.array(elementText).max(crdtLimits.setSizeMax);

export class GSet implements Replica<readonly string[]> {
  private readonly known = new Set<string>();

  get elements(): readonly string[] {
    return [...this.known];
  }

  /** Null when it is there already. */
  add(element: string): readonly string[] | null {
    return this.merge([elementText.parse(element)]);
  }

  merge(delta: readonly string[]): readonly string[] | null {
    const news = [...new Set(delta)].filter((element) => !this.known.has(element));
    checkRoom(this.known.size + news.length, crdtLimits.setSizeMax);
    for (const element of news) this.known.add(element);
    return news.length === 0 ? null : news;
  }

  whole(): readonly string[] | null {
    return this.known.size === 0 ? null : this.elements;
  }
}
