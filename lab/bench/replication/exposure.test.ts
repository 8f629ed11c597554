import { expect, it } from 'vitest';
import { lastWriteIn, probeKey, rpoMsP99, writeMsP99 } from './exposure.ts';

const writes = Array.from({ length: 1_000 }, (_, n) => ({ sentAtMs: n * 10, ackedAtMs: n * 10 + 2 }));
const window = { fromMs: 3_000, untilMs: 10_000 };

it('counts the interval and the upload, and the whole time if nothing arrives', () => {
  const arrivals = [2, 4, 6, 8].map((second) => ({ atMs: second * 1_000 + 500, lastWrite: second * 100 }));
  expect(rpoMsP99(writes, arrivals, window)).toBeCloseTo(2_460, -2);
  expect(rpoMsP99(writes, [], window)).toBeGreaterThan(9_900);
  expect(writeMsP99(writes, window)).toBe(2);
  expect(() => rpoMsP99(writes.slice(0, 500), arrivals, window)).toThrow('stopped answering');
});

it('finds the last whole key', () => {
  expect(lastWriteIn(Buffer.from(`${probeKey(12)}\0${probeKey(7)}\0probe:99`))).toBe(12);
  expect(lastWriteIn(Buffer.alloc(8))).toBe(-1);
});
