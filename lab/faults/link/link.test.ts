import { expect, test } from 'vitest';
import { linkCells, planOf, randomOfRun } from './cells.ts';
import { bytesSentAgain, hasHit, linkPage } from './results.ts';
import type { LinkRunLine } from './results.ts';

const line = (fields: Partial<LinkRunLine>): LinkRunLine => ({
  kind: 'link-run', commit: 'a', seed: 1, run: 1, phase: 'memory', fault: 'cut', wholeMs: 9,
  outcome: 'completed', violations: [], guestVerified: true, told: 'completed', endedMs: 5, packetsLost: 9,
  wasInPhase: true, lanesKilled: 0, bytesSent: 50e6, bytesAfterFault: 30e6, bytesLost: 1e5,
  copyMode: 'pre-copy', modeChanges: 0, downtimeMs: 40, exactness: 'exact', tornCount: 0, ...fields,
});

test('seed and number decide a run', () => {
  const plans = (run: number) =>
    linkCells.map((cell) => planOf(cell, randomOfRun({ seed: 7, run })));
  expect(plans(1)).toEqual(plans(1));
  expect(plans(1)).not.toEqual(plans(2));
});

test.each<[Partial<LinkRunLine>, boolean]>([
  [{}, true], [{ wasInPhase: false }, false], [{ packetsLost: 0 }, false], [{ fault: 'none' }, false],
  [{ fault: 'lane-killer' }, false], [{ fault: 'lane-killer', lanesKilled: 1 }, true],
  [{ fault: 'mode-change' }, false], [{ fault: 'mode-change', modeChanges: 1 }, true],
  [{ phase: 'post-copy' }, false], [{ phase: 'post-copy', copyMode: 'post-copy' }, true],
  [{ phase: 'post-copy', copyMode: 'post-copy', bytesAfterFault: 9e4 }, false],
])('a run with %j counts: %s', (fields, counts) => {
  expect(hasHit(line(fields))).toBe(counts);
});

test('bytes are compared with controls of the same commit and kind of copy', () => {
  const others = [{ commit: 'b' }, { copyMode: 'post-copy' }]
    .map((fields) => line({ fault: 'none', bytesSent: 1, ...fields }));
  expect(bytesSentAgain(line({}), others)).toBeNull();
  expect(bytesSentAgain(line({}), [...others, line({ fault: 'none', bytesSent: 48e6 })])).toBe(2e6);
});

test('the page names a bad run although it does not count', () => {
  const bad = line({ run: 4, wasInPhase: false, violations: ['2 damaged pages'] });
  const page = linkPage([line({}), bad].map((one) => JSON.stringify(one)).join('\n'));
  expect(page).toContain('1 runs in which a fault hit');
  expect(page).toContain('- run 4, cut at memory (a): completed; 2 damaged pages');
});
