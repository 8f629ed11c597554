import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { entriesOf, readPlaces, type MixedReading } from './readings.ts';
import type { RoundRecord } from './run.ts';
import { summariseMixed, summaryText } from './summary.ts';
import { counted, noCounts } from './tally.ts';

/** One round a minute, with one operation of each kind. */
const rounds = (readingsAt: (round: number) => MixedReading[], length = 40): RoundRecord[] =>
  Array.from({ length }, (_, index) => {
    const [round, operations] = [index + 1, noCounts()];
    for (const count of Object.values(operations)) count.succeeded = 1;
    return { round, elapsedMs: round * 60_000, operations, violations: [], readings: readingsAt(round) };
  });
const descriptors = (pid: number, value: number): MixedReading => ({ who: 'qemu', pid, what: 'descriptors', value });
const withFiles = (prefix: string, perRound: number): RoundRecord[] => rounds((round) =>
  readPlaces(Array.from({ length: round * perRound }, (_, index) => [`${prefix}${index}`, 0])));

it('passes with steady and short-lived processes, and counts the operations', () => {
  expect(summariseMixed(rounds((round) => [descriptors(1, 20), descriptors(100 + round, 20)]))).toMatchObject(
    { verdict: 'passed', growth: [{ pid: 1 }], operations: { drill: { succeeded: 40, failed: 0 } } });
});

it('finds one leaking process among steady ones of its name', () => {
  expect(summariseMixed(rounds((round) => [descriptors(1, 20), descriptors(2, 20), descriptors(3, round)])))
    .toMatchObject({ verdict: 'failed', grows: ['qemu 3: descriptors'] });
});

it('reports growth by design with its bound, and fails if it is faster', () => {
  const summary = summariseMixed(withFiles('data/control/drills/', 2));
  expect(summary.verdict).toBe('passed');
  expect(summaryText(summary)).toMatch(/drill reports: files +2 → 80 +2 a round +by design \(bound: 400 days\)/);
  expect(summariseMixed(withFiles('data/control/drills/', 3)).grows).toEqual(['drill reports: files']);
});

it.each([['data/h2/moves/', 'state of h2'], ['data/new-', 'other files']])('finds files left at %s', (prefix, place) => {
  expect(summariseMixed(withFiles(prefix, 1)).grows).toEqual([`${place}: files`]);
});

it.each([[20, 'too short'], [40, 'failed']])('says of memory that grows for %i minutes: %s', (length, verdict) => {
  expect(summariseMixed(rounds((round) => [{ who: 'api', what: 'memoryBytes', value: round * 5e6 }], length)).verdict)
    .toBe(verdict);
});

it.each([[1e8, 'by design'], [1e9, 'grows']])('says of a Temporal that grows from %i bytes: %s', (bytes, verdict) => {
  const who = 'temporal/temporal-server';
  expect(summariseMixed(rounds((round) => [{ who, what: 'memoryBytes', value: bytes + round * 5e6 }])).growth)
    .toMatchObject([{ verdict }]);
});

it('fails for a kind of operation that failed or never ran', async () => {
  const [record] = rounds(() => [], 1) as [RoundRecord];
  record.operations.drill.succeeded = 0;
  const violation = await counted(record.operations, 'stop', () => Promise.reject(new Error('refused')))
    .catch((error: Error) => error.message);
  expect(summariseMixed([{ ...record, violations: [violation] }])).toMatchObject({
    verdict: 'failed', violations: ['round 1: stop: refused', 'drill never ran'], operations: { stop: { failed: 1 } } });
});

it('lists files with their sizes, and empty directories', () => {
  const data = mkdtempSync(join(tmpdir(), 'novacron-soak-'));
  onTestFinished(() => rmSync(data, { recursive: true }));
  mkdirSync(join(data, 'h1/empty'), { recursive: true });
  writeFileSync(join(data, 'h1/note'), 'abc');
  const gone = join(data, 'gone');
  expect(entriesOf({ directories: { data, runtime: gone, memory: gone } }))
    .toEqual([['data/h1', 0], ['data/h1/empty', 0], ['data/h1/note', 3]]);
});
