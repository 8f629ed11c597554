import { expect, test } from 'vitest';
import type { SiteName } from '../../contracts/identity.ts';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { Lapses } from '../../runners/group/sites/site-lapses.ts';

const sites = ['a', 'b', 'c', 'd'] as SiteName[];
const [a, b] = sites as [SiteName, SiteName];
/** 30 s by the slowest clock, and the margin. */
const outAfterMs = 31_300;

/** What sites b and c see of a, whose leases the test counts. */
function watchers() {
  const leases = new Map<SiteName, number>();
  const [ofB, ofC] = [1, 2].map((self) => new Lapses({
    self, sites, signatures: cheapSignatures(self), leaseOf: (site) => leases.get(site) ?? 0,
  })) as [Lapses, Lapses];
  return { leases, ofB, ofC };
}

test('a lease is over when nobody has renewed it for longer than the slowest clock takes', () => {
  const { leases, ofB, ofC } = watchers();
  expect(ofB.tick(1e9)).toEqual([]);
  leases.set(a, 1);
  for (const nowMs of [0, 100, outAfterMs]) expect(ofB.tick(nowMs)).toEqual([]);
  const [vote] = ofB.tick(outAfterMs + 1);
  expect(vote).toMatchObject({ site: 0, lease: 1, member: 1 });
  // Said again, for words may be lost, but not all the time.
  expect(ofB.tick(outAfterMs + 2)).toEqual([]);
  expect(ofB.tick(outAfterMs + 4_000)).toHaveLength(1);
  expect(ofB.of(a)).toBeNull();
  ofC.tick(0);
  ofC.take(vote!);
  expect(ofC.of(a)).toBeNull();
  for (const one of ofC.tick(outAfterMs + 1)) ofB.take(one);
  expect(ofB.of(a)).toMatchObject({ site: a, lease: 1, signatures: [{ member: 1 }, { member: 2 }] });
  expect(ofB.of(b)).toBeNull();
  // It was only slow: its new lease begins when it is seen.
  leases.set(a, 2);
  expect(ofB.of(a)).toBeNull();
  expect(ofB.tick(outAfterMs + 5_000)).toEqual([]);
  expect(ofB.tick(2 * outAfterMs + 5_000)).toEqual([]);
  expect(ofB.tick(2 * outAfterMs + 5_001)).toHaveLength(1);
});

test('only what a site has signed counts as its word', () => {
  const { leases, ofB, ofC } = watchers();
  leases.set(a, 1);
  for (const nowMs of [0, outAfterMs + 1]) ofB.tick(nowMs);
  const [vote] = [0, outAfterMs + 1].flatMap((nowMs) => ofC.tick(nowMs));
  for (const forged of [{ ...vote!, member: 3 }, { ...vote!, signature: 'x' }, { ...vote!, lease: 2 }]) {
    ofB.take(forged);
    expect(ofB.of(a)).toBeNull();
  }
  ofB.take(vote!);
  expect(ofB.of(a)).not.toBeNull();
});
