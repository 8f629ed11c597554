/**
 * Sets of dots. A dot identifies one event: a member's name and a number from 1. They are stored as
 * runs, because the numbers are almost always contiguous. No operation is slower than sorting,
 * whatever runs a peer sends.
 */
import { z } from 'zod';
import { countFromOne, memberName } from './limits.ts';

export type Dot = readonly [member: string, number: number];
/** All numbers from `first` to `last`. */
export type DotRun = readonly [member: string, first: number, last: number];

export const dotRun: z.ZodType<DotRun> = z.tuple([memberName, countFromOne, countFromOne])
  .refine(([, first, last]) => first <= last, 'a run that ends before it begins');

type Run = readonly [first: number, last: number];

/** Sorts runs and joins those that touch. */
function joined(runs: readonly Run[]): Run[] {
  const all: [number, number][] = [];
  for (const [first, last] of runs.toSorted((one, other) => one[0] - other[0])) {
    const before = all.at(-1);
    if (before !== undefined && first <= before[1] + 1) before[1] = Math.max(before[1], last);
    else all.push([first, last]);
  }
  return all;
}

/** Of `runs` what is not in `others`; both are sorted and do not touch. */
function without(runs: readonly Run[], others: readonly Run[]): Run[] {
  const left: Run[] = [];
  let at = 0;
  for (const [first, last] of runs) {
    let next = first;
    for (let cut = others[at]; cut !== undefined && cut[0] <= last; cut = others[at]) {
      if (cut[0] > next) left.push([next, cut[0] - 1]);
      next = Math.max(next, cut[1] + 1);
      // It may reach into the next run.
      if (cut[1] > last) break;
      at += 1;
    }
    if (next <= last) left.push([next, last]);
  }
  return left;
}

export class Dots {
  /** Sorted; no two touch. */
  private readonly runs: ReadonlyMap<string, readonly Run[]>;

  /** Those of `known`, and more. */
  constructor(more: readonly DotRun[], known?: Dots) {
    const runs = new Map(known?.runs);
    for (const [member, added] of Map.groupBy(more, ([name]) => name)) {
      const all = added.map(([, first, last]) => [first, last] as const);
      runs.set(member, joined([...runs.get(member) ?? [], ...all]));
    }
    this.runs = runs;
  }

  get runCount(): number {
    return [...this.runs.values()].reduce((sum, runs) => sum + runs.length, 0);
  }

  has([member, number]: Dot): boolean {
    const runs = this.runs.get(member) ?? [];
    let [from, to] = [0, runs.length];
    while (from < to) {
      const middle = (from + to) >> 1;
      if ((runs[middle]?.[1] ?? 0) < number) from = middle + 1;
      else to = middle;
    }
    return (runs[from]?.[0] ?? Infinity) <= number;
  }

  /** The number after all that are known of a member. */
  next(member: string): number {
    return (this.runs.get(member)?.at(-1)?.[1] ?? 0) + 1;
  }

  without(others: Dots): DotRun[] {
    return [...this.runs].flatMap(([member, runs]) =>
      without(runs, others.runs.get(member) ?? [])
        .map(([first, last]) => [member, first, last] as const));
  }

  whole(): DotRun[] {
    return this.without(new Dots([]));
  }
}
