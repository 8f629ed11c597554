import { expect, it } from 'vitest';
import { lastWriteIn, probeKey, rpoMsP99, writeLatency } from './exposure.ts';

const writes = Array.from({ length: 1_000 }, (_, n) => ({ sentAtMs: n * 10, ackedAtMs: n * 10 + 2 }));
const window = { fromMs: 3_000, untilMs: 10_000 };

it('counts the interval and the upload, and the whole time if nothing arrives', () => {
  const arrivals = [2, 4, 6, 8].map((second) => ({ atMs: second * 1_000 + 500, lastWrite: second * 100 }));
  expect(rpoMsP99(writes, arrivals, [window])).toBeCloseTo(2_460, -2);
  expect(rpoMsP99(writes, [], [window])).toBeGreaterThan(9_900);
  expect(() => rpoMsP99(writes.slice(0, 500), arrivals, [window])).toThrow('stopped answering');
});

it('shows a stall in its round and in the pooled p99, but not in the median of the rounds', () => {
  const stalled = writes.map((one, n) => (n >= 100 && n < 120 ? { ...one, ackedAtMs: one.sentAtMs + 90 } : one));
  const rounds = [0, 3_000, 6_000].map((fromMs) => ({ fromMs, untilMs: fromMs + 3_000 }));
  expect(writeLatency(stalled, rounds)).toEqual({ p50Ms: 2, p99Ms: 90, p99MsByRound: [90, 2, 2], medianP99Ms: 2 });
});

it('finds the last whole key', () => {
  expect(lastWriteIn(Buffer.from(`${probeKey(12)}\0${probeKey(7)}\0probe:99`))).toBe(12);
  expect(lastWriteIn(Buffer.alloc(8))).toBe(-1);
});
