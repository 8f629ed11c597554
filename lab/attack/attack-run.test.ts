/** Short runs with fixed seeds; the table is `npm run attack`. */
import { expect, test } from 'vitest';
import { AttackRun } from './attack-run.ts';
import type { AttackResult } from './attack-run.ts';
import { attacks } from './catalogue.ts';
import { aimsOf, verdictOn } from './verdicts.ts';

/** A busy machine takes ten times as long, and nothing here is about time. */
const timeout = 180_000;

const runOf = (name: string | null, { seed = 1, lastsMs = 30_000 } = {}): AttackResult =>
  new AttackRun({
    seed, attack: attacks.find((one) => one.name === name) ?? null, roundTripMs: 80,
    lossRate: 0.01, lastsMs,
  }).run();

test('there are a dozen attacks and more, pairs among them', () => {
  expect(attacks.length).toBeGreaterThanOrEqual(12);
  expect(attacks.filter(({ liars }) => liars.length === 2).length).toBeGreaterThanOrEqual(2);
  expect(new Set(attacks.map(({ name }) => name)).size).toBe(attacks.length);
});

test.each(attacks.filter(({ shownBy }) => shownBy === 'proof'))(
  '$name: proven, the vote is taken away, nobody honest is accused', ({ name }) => {
    const run = runOf(name);
    expect(run).toMatchObject({ isProven: true, falseAccusations: [], violations: [] });
    expect(run.quarantinedAfterMs).not.toBeNull();
  }, timeout);

test.each(attacks.filter(({ shownBy }) => shownBy === 'opinion' || shownBy === 'habit'))(
  '$name: found, nobody honest is accused', ({ name }) => {
    const run = runOf(name);
    expect(run).toMatchObject({ isFound: true, falseAccusations: [], violations: [] });
  }, timeout);

test('where nobody lies nobody is accused', () => {
  const run = runOf(null, { lastsMs: 60_000 });
  expect(run).toMatchObject({ isFound: false, falseAccusations: [], violations: [] });
  expect(run.executedPerSecond).toBeGreaterThan(5);
}, timeout);

test('aims are judged by what should have shown each attack', () => {
  const proof = attacks.find(({ shownBy }) => shownBy === 'proof') ?? null;
  const run = runOf(null, { lastsMs: 1_000 });
  const missed = verdictOn(proof, [run]);
  const found = verdictOn(proof, [{ ...run, isFound: true, isProven: true }]);
  expect(aimsOf([missed])).toMatchObject({ provenShare: 0, areReached: false });
  expect(aimsOf([found])).toMatchObject({ provenShare: 1, areReached: true });
  expect(aimsOf([{ ...found, falseAccusations: 1 }]).areReached).toBe(false);
  expect(aimsOf([{ ...missed, shownBy: 'opinion' }])).toMatchObject({ opinionShare: 0, areReached: false });
}, timeout);
