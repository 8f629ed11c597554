import { expect, test } from 'vitest';
import { failureReport } from '../../../../contracts/failures.ts';
import { hostName, vmName } from '../../../../contracts/identity.ts';
import { judge, type ReplicationFacts } from './rpo.ts';

const facts: ReplicationFacts = {
  vm: vmName('db'), host: hostName('h1'), repository: 'offsite', rpoMs: 5_000, state: 'replicating',
  newestPoint: {
    vm: 'db', branch: 'b', sequence: 2, capturedAtMs: 10_000, consistency: 'crash', changedBytes: 0 },
  failure: null, progress: null, freezeProblem: null, equalAtMs: 10_000, beganAtMs: 0,
  busySinceMs: null,
};

test.each<[Partial<ReplicationFacts>, number, number | null]>([
  [{}, 15_000, 5_000],
  [{ rpoMs: null }, 99_000, 89_000],
  [{ state: 'stopped' }, 99_000, 0],
  [{ state: 'stopped', equalAtMs: null }, 99_000, null],
  [{ equalAtMs: 98_000 }, 99_000, 1_000],
])('%j meets its RPO at %d ms', (changes, nowMs, lagMs) => {
  expect(judge({ ...facts, ...changes }, nowMs))
    .toMatchObject({ missed: null, lagMs, pointAgeMs: nowMs - 10_000 });
});

test.each<[Partial<ReplicationFacts>, number, RegExp]>([
  [{ state: 'copying', newestPoint: null, equalAtMs: null,
    progress: { bytesDone: 2 ** 20, bytesTotal: 2 ** 30 } }, 5_000, /first copy.*1\S* MiB of 1\S* GiB/],
  [{ state: 'comparing' }, 15_000, /compared/],
  [{ state: 'catching-up' }, 15_000, /written more than the link/],
  [{ state: 'failing', failure: failureReport('repository/unreachable', 'refused') }, 15_000,
    /store is unreachable: refused/],
  [{ busySinceMs: 12_000 }, 15_000, /has not accepted the next point after 8/],
])('says since when and why %j misses it', (changes, sinceMs, reason) => {
  expect(judge({ ...facts, ...changes }, 20_000).missed)
    .toEqual({ sinceMs, reason: expect.stringMatching(reason) });
});
