import { expect, test } from 'vitest';
import { judgePace, type MirrorSample } from './mirror-pace.ts';

/** A disk of 1 TB that is copied at a rate while the guest writes copied parts of it again. */
function follow(
  { copied, rewritten, seconds }: {
    readonly copied: number; readonly rewritten: number; readonly seconds: number;
  },
): boolean {
  let since: MirrorSample | null = null;
  return Array.from({ length: seconds * 2 + 1 }, (_, index) => index / 2).some((second) => {
    const judged = judgePace(since, {
      nowMs: second * 1e3, bytesDone: copied * second,
      bytesTotal: second === 0 ? 0 : 1e12 + rewritten * second,
    });
    since = judged.since;
    return judged.outrun;
  });
}

test('a copy that gets on is never outrun, however large its disk', () => {
  expect(follow({ copied: 16e6, rewritten: 0, seconds: 600 })).toBe(false);
  expect(follow({ copied: 16e6, rewritten: 8e6, seconds: 600 })).toBe(false);
});

test('a guest that writes again what was copied outruns it after the patience, not before', () => {
  expect(follow({ copied: 16e6, rewritten: 15e6, seconds: 4 })).toBe(false);
  expect(follow({ copied: 16e6, rewritten: 15e6, seconds: 5 })).toBe(true);
});

test('a link that stands still is no fault of the guest', () => {
  expect(follow({ copied: 0, rewritten: 15e6, seconds: 60 })).toBe(false);
});
