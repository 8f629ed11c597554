/** The laws of CRDTs, what their wire form refuses, and replicas that talk over a bad network. */
import { describe, expect, it, test } from 'vitest';
import { Random } from '../../lab/sim/random.ts';
import { AntiEntropy, syncMessageOf } from '../../runners/gossip/crdt/anti-entropy.ts';
import type { SyncMessage } from '../../runners/gossip/crdt/anti-entropy.ts';
import type { Counts } from '../../runners/gossip/crdt/counters.ts';
import { PNCounter } from '../../lab/maelstrom/pn-counter.ts';
import { countsDelta, GCounter } from '../../runners/gossip/crdt/counters.ts';
import { GSet, gSetDelta } from '../../lab/maelstrom/g-set.ts';
import { crdtLimits } from '../../runners/gossip/crdt/limits.ts';
import { HybridClock, LWWRegister, registerDelta } from '../../runners/gossip/crdt/lww-register.ts';
import { checkManyLaws, kinds, textOf } from './crdt-laws.ts';

const seed = Math.floor(Math.random() * 2 ** 32);
console.log(`crdt.test.ts: seed ${seed}`);

test.each(kinds)('$name: merges obey the laws', (kind) => {
  checkManyLaws({ kind, random: new Random(seed), mergeCount: 20_000 });
});

describe('what they mean', () => {
  it('a counter goes up and down, each member counting for itself', () => {
    const [here, there] = [new PNCounter(), new PNCounter()];
    const deltas = [here.add('a', 5), here.add('a', -7), there.add('b', 1), there.add('b', 0)];
    for (const delta of deltas) if (delta !== null) there.merge(delta);
    expect([here.value, there.value]).toEqual([-2, -1]);
  });

  it('the last writer wins, also one whose clock is behind what it has read', () => {
    const [here, there] = [new LWWRegister(), new LWWRegister()];
    const [fast, slow] = [new HybridClock('fast'), new HybridClock('slow')];
    const first = here.write('old', { clock: fast, nowMs: 5_000 });
    there.merge(registerDelta(0).parse(first));
    const second = there.write('new', { clock: slow, nowMs: 0 });
    here.merge(registerDelta(0).parse(second));
    expect([here.value, there.value]).toEqual(['new', 'new']);
  });

  it('a clock that stands still or goes back gives later timestamps all the same', () => {
    const clock = new HybridClock('a');
    const register = new LWWRegister();
    for (let count = 0; count < 70_000; count += 1) {
      const nowMs = count % 2 === 0 ? 1_000.9 : 1_000.1;
      if (register.merge({ timestamp: clock.next(nowMs), value: '' }) === null) {
        expect.unreachable(`timestamp ${count} is not later`);
      }
    }
  });
});

describe('the wire form refuses', () => {
  it.each([
    ['a count of none', countsDelta, [['a', 0]]],
    ['a count that does not add up exactly', countsDelta, [['a', crdtLimits.countMax + 1]]],
    ['half a count', countsDelta, [['a', 1.5]]],
    ['a member without a name', countsDelta, [['', 1]]],
    ['more elements than a set holds', gSetDelta, Array(crdtLimits.setSizeMax + 1).fill('x')],
    ['an element without end', gSetDelta, ['x'.repeat(crdtLimits.elementLengthMax + 1)]],
    ['a timestamp out of the future', registerDelta(1_000),
      { timestamp: { ms: 1_001 + crdtLimits.skewMsMax, turn: 0, member: 'a' }, value: '' }],
    ['words that it does not know', syncMessageOf(countsDelta),
      { kind: 'want', log: 1, after: 0, more: true }],
    ['places before the first', syncMessageOf(countsDelta), { kind: 'want', log: 1, after: -1 }],
  ])('%s', (_, form, value) => {
    expect(form.safeParse(value).success).toBe(false);
  });

  it('states that would not fit a message', () => {
    const set = new GSet();
    const whole = Array.from({ length: crdtLimits.setSizeMax }, (_, at) => String(at));
    set.merge(gSetDelta.parse(whole));
    expect(() => set.add('one more')).toThrow(RangeError);
    expect(set.merge(whole)).toBeNull();
    expect(gSetDelta.parse(set.whole())).toHaveLength(crdtLimits.setSizeMax);
  });
});

const counterSync = (log: number): AntiEntropy<Counts, GCounter> =>
  new AntiEntropy({ create: () => new GCounter(), log });

/** Replicas of one counter whose messages are lost, repeated and late, and which start anew. */
class BadNetwork {
  private readonly random: Random;
  private readonly places: { name: string; sync: AntiEntropy<Counts, GCounter> }[] = [];
  private readonly onTheWay: { from: string; to: number; message: string }[] = [];
  private lifeCount = 0;
  isBad = true;

  constructor(random: Random) {
    this.random = random;
    for (let at = 0; at < 4; at += 1) this.start(at);
  }

  private start(at: number): void {
    this.lifeCount += 1;
    const sync = counterSync(this.random.word());
    this.places[at] = { name: `${at}/${this.lifeCount}`, sync };
  }

  private send(from: number, to: number, message: SyncMessage<Counts> | null): void {
    if (message === null || from === to || (this.isBad && this.random.isHit(0.3))) return;
    const text = JSON.stringify(message);
    this.onTheWay.push({ from: String(from), to, message: text });
    if (this.isBad && this.random.isHit(0.2)) this.send(from, to, message);
  }

  /** One of the things that happen; `work` also counts. */
  step(work: boolean): void {
    const { random, places } = this;
    const at = random.below(places.length);
    const { name, sync } = places[at] as (typeof places)[number];
    if (work && random.isHit(0.1)) sync.note(sync.state.add(name));
    if (work && random.isHit(0.005)) {
      // What only it knows would be lost, as with any disk; so it tells somebody first.
      const heir = places[(at + 1) % places.length]?.sync;
      heir?.note(heir.state.merge(sync.state.whole() ?? []));
      this.start(at);
    }
    if (random.isHit(0.3)) {
      const message = sync.beat();
      for (const to of places.keys()) this.send(at, to, message);
    }
    const next = random.below(this.onTheWay.length);
    const [arrived] = this.onTheWay.splice(this.isBad ? next : 0, 1);
    if (arrived === undefined) return;
    const message = syncMessageOf(countsDelta).parse(JSON.parse(arrived.message));
    this.send(arrived.to, Number(arrived.from),
      places[arrived.to]?.sync.receive(arrived.from, message) ?? null);
  }

  get texts(): readonly string[] {
    return this.places.map(({ sync }) => textOf(sync.state));
  }
}

test('replicas become equal over links that lose, repeat and reorder, and after new starts', () => {
  const random = new Random(seed);
  for (let run = 0; run < 8; run += 1) {
    const network = new BadNetwork(random);
    for (let step = 0; step < 1_500; step += 1) network.step(true);
    network.isBad = false;
    for (let step = 0; step < 3_000; step += 1) network.step(false);
    expect(new Set(network.texts).size, network.texts.join('\n')).toBe(1);
  }
});

test('who lags by more than is kept gets the whole state, and nothing is told twice', () => {
  const [here, there] = [counterSync(1), counterSync(2)];
  for (let count = 0; count < 5_000; count += 1) here.note(here.state.add('a'));
  const news = here.beat() as SyncMessage<Counts>;
  expect(news).toEqual({ kind: 'news', log: 1, after: 0, upTo: 5_000, delta: [['a', 5_000]] });
  expect(there.receive('here', news)).toBeNull();
  expect([there.state.value, here.beat()]).toEqual([5_000, null]);

  here.note(here.state.add('b'));
  const next = here.beat() as SyncMessage<Counts>;
  expect(next).toEqual({ kind: 'news', log: 1, after: 5_000, upTo: 5_001, delta: [['b', 1]] });
  const reborn = counterSync(3);
  const want = reborn.receive('here', next) as SyncMessage<Counts>;
  expect(want).toEqual({ kind: 'want', log: 1, after: 0 });
  expect(here.receive('there', want)).toMatchObject({ after: 0, upTo: 5_001 });
});
