/**
 * The laws of the CRDTs, over states that random histories lead to: members change what they have
 * and hear some of each other's deltas, in any order and more than once.
 */
import { z } from 'zod';
import type { Random } from '../../lab/sim/random.ts';
import type { Replica } from '../../runners/gossip/crdt/anti-entropy.ts';
import { PNCounter, pnCounterDelta } from '../../lab/maelstrom/pn-counter.ts';
import { countsDelta, GCounter, VectorClock } from '../../runners/gossip/crdt/counters.ts';
import { GSet, gSetDelta } from '../../lab/maelstrom/g-set.ts';
import { LWWMap } from '../../runners/gossip/crdt/lww-map.ts';
import { LWWRegister, registerDelta } from '../../runners/gossip/crdt/lww-register.ts';

const members = ['a', 'b', 'c'];
const elements = ['1', '2', '3', '4', '5'];

/** A kind of CRDT, and what a member may do with it. */
export interface Kind<Delta> {
  readonly name: string;
  readonly delta: z.ZodType<Delta>;
  readonly create: () => Replica<Delta>;
  readonly act: (replica: Replica<Delta>, member: string, random: Random) => Delta | null;
}

/** Hides what the replicas of a kind are from those who only merge. */
const kindOf = <Delta, One extends Replica<Delta>>(kind: {
  readonly name: string; readonly delta: z.ZodType<Delta>; readonly create: () => One;
  readonly act: (replica: One, member: string, random: Random) => Delta | null;
}): Kind<unknown> => kind as unknown as Kind<unknown>;

export const kinds: readonly Kind<unknown>[] = [
  kindOf({
    name: 'vector clock', delta: countsDelta, create: () => new VectorClock(),
    act: (clock, member) => clock.add(member),
  }),
  kindOf({
    name: 'G-counter', delta: countsDelta, create: () => new GCounter(),
    act: (counter, member, random) => counter.add(member, 1 + random.below(5)),
  }),
  kindOf({
    name: 'PN-counter', delta: pnCounterDelta, create: () => new PNCounter(),
    act: (counter, member, random) => counter.add(member, random.below(9) - 4),
  }),
  kindOf({
    name: 'G-set', delta: gSetDelta, create: () => new GSet(),
    act: (set, _, random) => set.add(random.pick(elements)),
  }),
  kindOf({
    name: 'LWW-register', delta: registerDelta(0), create: () => new LWWRegister(),
    // Also two values under one timestamp, as only a member that lies would write them.
    act: (register, member, random) => register.merge({
      timestamp: { ms: random.below(3), turn: random.below(2), member }, value: random.pick(elements),
    }),
  }),
  kindOf({
    name: 'LWW-map', delta: z.array(registerDelta(0)).readonly(), create: () => new LWWMap(),
    act: (map, member, random) => map.merge([{
      timestamp: { ms: random.below(3), turn: random.below(2), member }, value: random.pick(elements),
    }]),
  }),
];

/** Equal for equal states, in whatever order they keep their entries. */
export function textOf(state: Replica<unknown>): string {
  const sorted = (part: unknown): unknown =>
    (Array.isArray(part) ? part.map((entry) => JSON.stringify(entry)).toSorted() : part);
  const whole = state.whole();
  return JSON.stringify(whole === null || Array.isArray(whole) ? sorted(whole)
    : Object.entries(whole as object).map(([name, part]) => [name, sorted(part)]));
}

interface History {
  readonly replicas: readonly [Replica<unknown>, Replica<unknown>, Replica<unknown>];
  /** All that was ever done, in order. */
  readonly deltas: readonly unknown[];
}

function randomHistory({ create, act }: Kind<unknown>, random: Random): History {
  const replicas = [create(), create(), create()] as const;
  const deltas: unknown[] = [];
  for (let left = random.below(16); left > 0; left -= 1) {
    const at = random.below(replicas.length);
    const replica = replicas[at] as Replica<unknown>;
    if (deltas.length > 0 && random.isHit(0.5)) replica.merge(random.pick(deltas));
    else {
      const delta = act(replica, members[at] as string, random);
      if (delta !== null) deltas.push(delta);
    }
  }
  return { replicas, deltas };
}

/** Counts merges, and compares what comes of them. */
class Bench {
  mergeCount = 0;
  private readonly kind: Kind<unknown>;

  constructor(kind: Kind<unknown>) {
    this.kind = kind;
  }

  /** A new replica that has merged these deltas in order; null is that of an empty state. */
  merged(...deltas: readonly unknown[]): Replica<unknown> {
    const replica = this.kind.create();
    for (const delta of deltas) this.merge(replica, delta);
    return replica;
  }

  merge(replica: Replica<unknown>, delta: unknown): unknown {
    if (delta === null) return null;
    this.mergeCount += 1;
    return replica.merge(delta);
  }

  equal(law: string, one: Replica<unknown>, other: Replica<unknown>): void {
    const texts = [textOf(one), textOf(other)];
    if (texts[0] !== texts[1]) throw new Error(`${this.kind.name} ${law}: ${texts.join(' / ')}`);
  }
}

const shuffled = <T>(all: readonly T[], random: Random): T[] =>
  all.map((one) => ({ one, at: random.word() })).toSorted((a, b) => a.at - b.at)
    .map(({ one }) => one);

/** Throws when a law does not hold for one random history; answers the number of merges. */
export function checkLaws(kind: Kind<unknown>, random: Random): number {
  const bench = new Bench(kind);
  const { replicas, deltas } = randomHistory(kind, random);
  const [a, b, c] = replicas.map((replica) => replica.whole());
  const ab = bench.merged(a, b);
  bench.equal('is not commutative', ab, bench.merged(b, a));
  bench.equal('is not associative', bench.merged(ab.whole(), c),
    bench.merged(a, bench.merged(b, c).whole()));
  const same = bench.merged(a, a);
  bench.equal('is not idempotent', same, replicas[0]);
  if (bench.merge(same, a) !== null) throw new Error(`${kind.name}: old news`);

  const news = bench.merge(bench.merged(a), b);
  bench.equal('hides news', bench.merged(a, news), ab);
  if (news !== null && textOf(ab) === textOf(replicas[0])) throw new Error(`${kind.name}: no news`);

  const inAnyOrder = shuffled([...deltas, ...deltas.slice(random.below(deltas.length + 1))], random);
  bench.equal('differs by deltas and by states', bench.merged(...inAnyOrder),
    bench.merged(a, b, c));
  const sent: unknown = JSON.parse(JSON.stringify(c));
  if (c !== null) bench.equal('is another one when sent', bench.merged(kind.delta.parse(sent)),
    replicas[2]);
  return bench.mergeCount;
}

/** Checks histories until so many states were merged. */
export function checkManyLaws(
  { kind, random, mergeCount }: {
    readonly kind: Kind<unknown>; readonly random: Random; readonly mergeCount: number;
  },
): void {
  for (let done = 0; done < mergeCount;) done += checkLaws(kind, random);
}
