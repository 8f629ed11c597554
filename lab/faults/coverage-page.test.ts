import { describe, expect, it } from 'vitest';
import { coveragePage, endsOf } from './coverage-page.ts';
import type { ResultLine } from './results.ts';

const line = {
  kind: 'run', commit: 'abc', seed: 1, phase: 'memory', victim: 'ledger', fault: 'sigkill',
  outcome: 'completed', violations: [], guestVerified: true, vcpuRunningMax: 1, effectiveMax: 1,
  runningCopiesMax: 1, lostWrites: 0, recoveredMs: 500, endedMs: 900, bytesSentAgain: 2_000_000,
  bytesSent: 102_000_000, told: 'completed', wholeMs: 9,
} as unknown as ResultLine;
const bad = { ...line, outcome: 'stuck', violations: ['the move does not end'], recoveredMs: null };
const pageOf = (...lines: readonly object[]): string =>
  coveragePage(lines.map((one) => `${JSON.stringify(one)}\n`).join(''), { name: 'x', title: 'X' });
const sectionOf = (page: string, title: string): string =>
  page.split('\n## ').find((text) => text.startsWith(title)) ?? '';

describe('the page of coverage', () => {
  it('counts runs and goals', () => {
    const page = pageOf(line, { ...line, fault: 'late', victim: 'ledger' },
      { ...line, outcome: 'not-reached' }, { ...line, phase: '-', victim: '-', fault: '-' });
    expect(page).toContain('2 runs with a fault on 1 commits, 2 cells; 2 completed.');
    expect(page).toContain('1 runs in which the phase was not reached');
    expect(page).toMatch(/\| victim, fault \| 2 \| \d+ \| \d+ \|/);
    expect(page).toContain(
      '| sigkill | 1 | 1 completed | 0.5 s, 0.5 s | 0.9 s, 0.9 s | 2.0 %, 2.0 % |');
  });
  it('names a cold boot in words, while a summary keeps the released value', () => {
    const booted = { ...line, outcome: 'booted-anew' } as const;
    expect(pageOf(booted)).toContain('| sigkill | 1 | 1 booted cold |');
    expect(pageOf(booted)).not.toContain('booted-anew');
    expect(endsOf([booted, line])).toBe('1 booted-anew, 1 completed');
  });
  it('says in how many runs less was looked at', () => {
    const page = pageOf(line, { ...line, beaconCount: 7 });
    expect(page).toContain('1 runs did not check for orphaned');
    expect(page).toContain('the latest run of 0 cells');
    expect(pageOf({ ...line, beaconCount: 0 })).not.toContain('did not check');
  });
  it('counts what must not be, in all runs and in the last of each cell', () => {
    const page = pageOf({ ...bad, effectiveMax: 2 },
      { ...line, phase: 'post-copy', violations: ['left behind: a VMM on h1'] }, line);
    expect(page).toMatch(/\| copies effective at once, at most \| 1 \| 2 \|/);
    expect(page).toMatch(/\| guests or migrations that did not recover \| 0 \| 1 \|/);
    expect(page).toMatch(/\| runs that left something .* \| 1 \| 1 \|/);
  });
  it('leaves out what can not be tried any more', () => {
    const impossible = { ...line, victim: 'volume-server', phase: 'source/copy-disk/before' };
    expect(sectionOf(pageOf({ ...impossible, wholeMs: 95_000 }), 'Runs longer'))
      .toContain('None.');
  });
  it('names completed moves that sent too much again, and no others', () => {
    const again = { ...line, bytesSentAgain: 36_000_000, bytesSent: 136_000_000 };
    const stayed = { ...again, victim: 'temporal', outcome: 'stayed' };
    const gone = { ...again, victim: 'target-host' };
    const page = pageOf(line, { ...again, commit: 'def' }, stayed, gone);
    expect(sectionOf(page, 'Completed migrations').trim().split('\n').slice(5))
      .toEqual(['- ledger sigkill at memory (def): 36.0 %, 36.0 MB']);
    expect(sectionOf(pageOf(again, line), 'Completed migrations'), 'not again').toContain('None.');
  });
  it('names moves that ended although nothing of them was lost, with their reason', () => {
    const stayed = { ...line, outcome: 'stayed', told: 'failed: migration/deadline' };
    const page = pageOf(stayed, { ...stayed, victim: 'target-vmm' },
      { ...stayed, phase: 'source/undo/before' });
    expect(sectionOf(page, 'Migrations that were aborted').trim().split('\n').slice(2))
      .toEqual(['- ledger sigkill at memory (abc): failed: migration/deadline; 102.0 MB sent']);
  });
  it('says how soon moves go on, and which runs took long', () => {
    const restart = { ...line, victim: 'temporal', goesOnMs: 900 };
    const slow = { ...restart, victim: 'control-worker', goesOnMs: 7_000 };
    const page = pageOf({ ...line, goesOnMs: 9_000 }, restart,
      { ...slow, wholeMs: 95_000, partsMs: { boot: 9_000, fault: 60_000, reach: 5_000 } });
    expect(sectionOf(page, 'Time to resume')).toContain('2 runs measured: 0.9 s, 7.0 s');
    expect(sectionOf(page, 'Time to resume').trim().split('\n').slice(4))
      .toEqual(['- control-worker sigkill at memory (abc): 7.0 s']);
    expect(sectionOf(page, 'Runs longer')).toContain(
      '(abc): 95.0 s, including fault 60.0 s, boot 9.0 s');
  });
  it('tells what went wrong last from what was mended', () => {
    const open = pageOf(line, bad);
    expect(sectionOf(open, 'Violations in the latest')).toContain('ledger sigkill at memory (abc)');
    expect(sectionOf(open, 'Violations that did not')).toContain('None.');
    const mended = pageOf(bad, { ...line, commit: 'def' });
    expect(sectionOf(mended, 'Violations in the latest')).toContain('None.');
    expect(sectionOf(mended, 'Violations that did not')).toContain('(abc): the move does not end');
  });
});
