import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { contradictionOf } from './recovery.ts';
import { cutRules } from './inject/power.ts';
import { begunAgain, judge, seenAtOnce } from './verdict.ts';
import type { Evidence, Sighting } from './verdict.ts';
import { isExiting, VcpuSightings } from './vcpu-sightings.ts';
import { portOfLine } from './watch.ts';

const seen = (text: string): Sighting[] =>
  text.split('').flatMap((who, at) => (who === '.' ? [] : [{ who, after: at, by: at }]));

describe('seenAtOnce', () => {
  it.each([
    ['', 0], ['aaa', 1], ['aa.bb', 1], ['aabb', 1], ['aaba', 2], ['aba', 2], ['a.b.a', 2],
    ['abab', 2], ['abcba', 3], ['abcc', 1],
  ])('%s: %i', (text, most) => {
    expect(seenAtOnce(seen(text))).toBe(most);
  });
  it.each([['aba', 1], ['abaa', 1], ['abab', 2], ['ababa', 2], ['a', 1], ['ab', 1]])(
    '%s, when a was rightly begun again: %i', (text, most) => {
      expect(seenAtOnce(begunAgain(seen(text), 'a'))).toBe(most);
    });
  it('counts nobody twice whose change came between two looks, however far apart these were', () => {
    const a = { who: 'a', after: 0, by: 90 };
    expect(seenAtOnce([a, { who: 'b', after: 5, by: 95 }, { who: 'b', after: 95, by: 150 }])).toBe(1);
    expect(seenAtOnce([
      a, { who: 'a', after: 90, by: 140 }, { who: 'b', after: 5, by: 95 }, { who: 'b', after: 95, by: 145 },
    ])).toBe(1);
    expect(seenAtOnce([
      a, { who: 'a', after: 140, by: 190 }, { who: 'b', after: 5, by: 95 }, { who: 'b', after: 95, by: 145 },
    ])).toBe(2);
  });
});

describe('isExiting', () => {
  it('tells a process that has ended from one that runs', async () => {
    // Its first child ends at once, and the program that it becomes never asks for it.
    const parent = spawn('sh', ['-c', 'true & exec sleep 60'], { stdio: 'ignore' });
    const statOf = (pid: string | number): string => readFileSync(`/proc/${pid}/stat`, 'utf8');
    try {
      const child = await vi.waitUntil(() => readFileSync(
        `/proc/${parent.pid}/task/${parent.pid}/children`, 'utf8').trim(), { timeout: 10_000 });
      await vi.waitUntil(() => isExiting(statOf(child)), { timeout: 10_000 });
      expect(isExiting(statOf(parent.pid ?? 0))).toBe(false);
    } finally {
      parent.kill('SIGKILL');
    }
  });
});

it.each([
  [0, 1_900_000, 0], [0, 19_000_000, 1], [900_000_000, 900_100_000, 0], [900_000_000, 902_500_000, 1],
])('counts vCPU time that goes from %d to %d ns as %d sighting(s)', (before, after, count) => {
  const samples = [before, after];
  const observer = new VcpuSightings(() => samples.shift()!);
  while (samples.length > 0) observer.look('a', 1);
  expect(observer.sightings).toHaveLength(count);
});

describe('portOfLine', () => {
  const mac = '52:4e:43:00:03:0b';
  it.each([
    [`${mac} dev h1-v master br-vm `, 'h1-v'], ['02:4e:43:00:02:0b dev h1-v master br-vm', null],
    [`Deleted ${mac} dev h1-v master br-vm`, null], ['', null],
  ])('%s', (line, port) => {
    expect(portOfLine(line, mac)).toBe(port);
  });
});

const good: Evidence = {
  cell: { victim: 'ledger', phase: 'memory', fault: 'sigkill' }, reached: true, ended: true,
  onTarget: true, bootId: 'b', bootIdBefore: 'b', vcpuRunningMax: 1, effectiveMax: 1,
  selfCheckFailures: 0, counterWentBack: false, torn: null, lostWrites: 0, orphans: [],
  contradiction: null, toldCompleted: false,
};

describe('judge', () => {
  it('finds nothing wrong with a good run', () => {
    expect(judge(good)).toEqual({ outcome: 'completed', guestVerified: true, violations: [] });
    expect(judge({ ...good, onTarget: false }).outcome).toBe('stayed');
  });
  it.each<[string, Partial<Evidence>, RegExp]>([
    ['two that ran', { vcpuRunningMax: 2 }, /2 copies ran/],
    ['a boot told as a move', {
      cell: { victim: 'target-vmm', phase: 'target/cont/after', fault: 'sigkill' }, bootId: 'c',
      toldCompleted: true }, /told as completed/],
    ['two that spoke', { effectiveMax: 2 }, /2 copies were effective/],
    ['lost writes', { lostWrites: 3 }, /3 acknowledged/],
    ['writes that nobody could read', { lostWrites: Number.NaN }, /could not be read back/],
    ['damaged pages', { selfCheckFailures: 1 }, /1 damaged/],
    ['pages that nobody checked', { selfCheckFailures: Number.NaN }, /did not check its pages/],
    ['a counter that went back', { counterWentBack: true }, /went back/],
    ['two that answer in turns', { torn: 'boot a answered again after boot b' }, /answered again/],
    ['a move without end', { ended: false }, /does not end/],
    ['silence', { bootId: null }, /does not answer/],
    ['a needless boot', { bootId: 'c' }, /lost without need/],
    ['remains', { orphans: ['h1: its card'] }, /left behind: h1/],
    ['two tales', { contradiction: 'Temporal says a, the ledger says b' }, /Temporal says/],
  ])('tells %s', (_name, change, wanted) => {
    const { violations } = judge({ ...good, ...change });
    expect(violations).toHaveLength(1);
    expect(violations[0]).toMatch(wanted);
  });
  it('takes no guest for verified that did not check its pages', () => {
    expect(judge({ ...good, selfCheckFailures: Number.NaN }).guestVerified).toBe(false);
  });
  it('lets a host that has outlasted its lease run a copy that is not effective', () => {
    const cell = { victim: 'source-host', phase: 'memory', fault: 'sigstop-20s' } as const;
    const away = { ...good, cell, bootId: 'c', vcpuRunningMax: 2 };
    expect(judge(away)).toMatchObject({ outcome: 'booted-anew', violations: [] });
    expect(judge({ ...away, effectiveMax: 2 }).violations).toEqual(['2 copies were effective at once']);
    expect(judge({ ...away, cell: { ...cell, fault: 'sigstop-3s' } }).violations).toHaveLength(2);
    expect(judge({ ...away, cell: { ...cell, fault: 'lease-slow-50%' } }).violations).toEqual([]);
    expect(judge({ ...away, cell: { ...cell, fault: 'lease-slow-1%' } }).violations)
      .toEqual(['2 copies ran at once']);
  });
  it('takes a boot for right where the only image is gone', () => {
    const cell = { victim: 'source-vmm', phase: 'memory', fault: 'sigkill' } as const;
    expect(judge({ ...good, cell, bootId: 'c' }))
      .toMatchObject({ outcome: 'booted-anew', violations: [] });
  });
});

describe('contradictionOf', () => {
  const failed = (code: string, runsOn: string | null) => ({ kind: 'failed', failure: { code }, runsOn });
  it.each([
    [failed('link/lost', 'h1'), 'h1', true, null],
    [failed('link/lost', 'h1'), 'h2', true, 'on h1; the ledger says h2'],
    [failed('vmm/gone', null), 'h1', false, null],
    [failed('vmm/gone', null), 'h1', true, 'the same boot answers'],
    [failed('vm/memory-lost', 'h2'), 'h2', false, null],
    [failed('vm/memory-lost', 'h2'), 'h2', true, 'the same boot answers'],
    [{ ...failed('ownership/unreachable', null), source: null }, 'h1', true, null],
    [{ ...failed('ownership/refused', 'h1'), wasRebooted: true }, 'h1', false, null],
    [{ ...failed('ownership/refused', 'h1'), wasRebooted: true }, 'h1', true, 'the same boot answers'],
    [{ kind: 'damaged' }, 'h2', true, 'the same boot answers'],
    [{ kind: 'completed' }, 'h1', true, 'on h2; the ledger says h1'],
    [{ kind: 'cancelled' }, 'h2', true, 'on h1; the ledger says h2'],
    [{ kind: 'cancelled', runsOn: 'h2' }, 'h2', false, null],
  ])('%j with owner %s, same boot %s: %s', (fields, owner, isSameBoot, text) => {
    const outcome = { source: 'h1', target: 'h2', compensationFailures: [], ...fields };
    expect(contradictionOf(outcome as never, { owner, isSameBoot })).toEqual(text && expect.stringContaining(text));
  });
});

describe('cutRules', () => {
  it('swallow one link of one host', () => {
    expect(cutRules({ number: 2 }, 'data')).toContain('iifname "h2-g" drop');
    expect(cutRules({ number: 1 }, 'ledger')).toContain('iifname "h1-m" tcp dport 7300-7319 drop');
    expect(cutRules({ number: 1 }, 'temporal')).not.toContain('7300');
  });
});
