import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { defaultUidBase, freeUidBase, readSubordinateRanges, uidRangeProblem } from './uid-range.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-subuid-'));
afterAll(() => rmSync(folder, { recursive: true }));
function rangesOf(text: string) {
  writeFileSync(join(folder, 'subuid'), text);
  return readSubordinateRanges([join(folder, 'subuid'), join(folder, 'absent')]);
}

it('finds the second login account of a Debian host in the range from 200000', () => {
  const ranges = rangesOf('# made by useradd\nada:100000:65536\nbob:165536:65536\n');
  expect(uidRangeProblem(200_000, ranges)).toMatch(/range of bob .*165536 to 231071.*uidBase to 70000/);
  expect([99_000, 99_001, 231_071, 231_072, defaultUidBase].map((base) => uidRangeProblem(base, ranges) !== null))
    .toEqual([false, true, true, false, false]);
});

it('proposes a base beyond every range but those of root', () => {
  expect(freeUidBase(rangesOf('root:70000:10\n'))).toBe(defaultUidBase);
  expect(freeUidBase(rangesOf('b:80500:1000\na:65536:14464\n'))).toBe(81_500);
});
