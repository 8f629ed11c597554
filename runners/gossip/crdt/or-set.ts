/**
 * An observed-remove set. Every add has its own dot, and a remove deletes only the dots it has
 * seen, so a concurrent add wins. Removed elements leave no tombstones, only seen dots (Almeida,
 * Shoker and Baquero, "Delta state replicated data types", 2018).
 */
import { z } from 'zod';
import type { Replica } from './anti-entropy.ts';
import { dotRun, Dots } from './dots.ts';
import type { Dot, DotRun } from './dots.ts';
import { checkRoom, countFromOne, crdtLimits, elementText, memberName } from './limits.ts';

type Adding = readonly [member: string, number: number, element: string];

/** Of the dots that are seen, only those in `live` have not been taken out. */
export interface ORSetDelta {
  readonly live: readonly Adding[];
  readonly seen: readonly DotRun[];
}

const nameOf = ([member, number]: Dot | Adding): string => `${number} ${member}`;
const runOf = ([member, number]: Dot | Adding): DotRun => [member, number, number];

function isSound({ live, seen }: ORSetDelta): boolean {
  const dots = new Dots(seen);
  return new Set(live.map(nameOf)).size === live.length
    && live.every(([member, number]) => dots.has([member, number]));
}

export const orSetDelta: z.ZodType<ORSetDelta> = z.strictObject({
  live: z.array(z.tuple([memberName, countFromOne, elementText])).max(crdtLimits.setSizeMax),
  seen: z.array(dotRun).max(crdtLimits.setSizeMax),
}).refine(isSound, 'an adding that is there twice, or was not seen');

export class ORSet implements Replica<ORSetDelta> {
  /** Dots of each element that is in the set. */
  private readonly live = new Map<string, Dot[]>();
  private seen = new Dots([]);

  get elements(): readonly string[] {
    return [...this.live.keys()];
  }

  /** In the name of `member`. The new dot takes the place of those that the element had. */
  add(member: string, element: string): ORSetDelta | null {
    const number = countFromOne.parse(this.seen.next(member));
    const adding: Adding = [member, number, elementText.parse(element)];
    const seen = [adding, ...this.live.get(element) ?? []].map(runOf);
    return this.merge({ live: [adding], seen });
  }

  /** Null when it is not there. */
  remove(element: string): ORSetDelta | null {
    return this.merge({ live: [], seen: (this.live.get(element) ?? []).map(runOf) });
  }

  merge(delta: ORSetDelta): ORSetDelta | null {
    const theirs = new Dots(delta.seen);
    const live = delta.live.filter(([member, number]) => !this.seen.has([member, number]));
    const seen = theirs.without(this.seen);
    const allSeen = new Dots(seen, this.seen);
    const dotCount = [...this.live.values()].reduce((sum, dots) => sum + dots.length, 0);
    checkRoom(dotCount + live.length, crdtLimits.setSizeMax);
    checkRoom(allSeen.runCount, crdtLimits.setSizeMax);
    const taken = this.takeOut({ live: new Set(delta.live.map(nameOf)), seen: theirs });
    this.seen = allSeen;
    for (const [member, number, element] of live) {
      const dots = this.live.get(element);
      if (dots === undefined) this.live.set(element, [[member, number]]);
      else dots.push([member, number]);
    }
    if (seen.length + taken.length === 0) return null;
    return { live, seen: [...seen, ...taken.map(runOf)] };
  }

  /** Dots that others have seen and do not have any more. */
  private takeOut(
    { live, seen }: { readonly live: ReadonlySet<string>; readonly seen: Dots },
  ): readonly Dot[] {
    const isTaken = (dot: Dot): boolean => seen.has(dot) && !live.has(nameOf(dot));
    const taken: Dot[] = [];
    for (const [element, dots] of this.live) {
      if (!dots.some(isTaken)) continue;
      taken.push(...dots.filter(isTaken));
      const left = dots.filter((dot) => !isTaken(dot));
      if (left.length === 0) this.live.delete(element);
      else this.live.set(element, left);
    }
    return taken;
  }

  whole(): ORSetDelta | null {
    const seen = this.seen.whole();
    const live = [...this.live].flatMap(([element, dots]) =>
      dots.map(([member, number]) => [member, number, element] as const));
    return seen.length === 0 ? null : { live, seen };
  }
}
