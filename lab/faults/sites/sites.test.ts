import { describe, expect, it } from 'vitest';
import { portsOfSite, siteCutRules } from '../../network/far-networks.ts';
import {
  allowedIn, nameOfSiteCell, obstacleOfSite, siteCellsInBreadth, siteCellsOf, siteFaults, siteVictims,
} from './cells.ts';
import type { SiteCell } from './cells.ts';
import { siteLineOf, sitesPage } from './results.ts';
import type { SiteRunRecord } from './run.ts';

const all = siteCellsOf({ victims: [], phases: [], faults: [] });
const possible = all.filter((cell) => obstacleOfSite(cell) === null);

describe('cells between sites', () => {
  it('hit every victim and use every fault', () => {
    expect(new Set(possible.map(({ victim }) => victim))).toEqual(new Set(siteVictims));
    expect(new Set(possible.map(({ fault }) => fault))).toEqual(new Set(siteFaults));
  });
  it('come in an order in which none of the first repeats victim and fault', () => {
    const first = siteCellsInBreadth(possible, { seed: 3, tried: [], count: 20 });
    expect(new Set(first.map(({ victim, fault }) => `${victim} ${fault}`)).size).toBe(20);
    const next = siteCellsInBreadth(possible, { seed: 3, tried: first, count: 20 });
    const seen = new Set(first.map(({ victim, fault }) => `${victim} ${fault}`));
    expect(next.filter(({ victim, fault }) => seen.has(`${victim} ${fault}`))).toEqual([]);
  });
  it.each<[SiteCell, boolean]>([
    [{ phase: 'target/commit/before', victim: 'source-site', fault: 'sigkill' }, true],
    [{ phase: 'target/commit/after', victim: 'source-site', fault: 'sigkill' }, false],
    [{ phase: 'target/commit/after', victim: 'source-runner', fault: 'sigkill' }, false],
    [{ phase: 'source/quiesced/before', victim: 'source-ledger', fault: 'sigstop-40s' }, false],
    [{ phase: 'source/quiesced/after', victim: 'target-vmm', fault: 'sigkill' }, false],
    [{ phase: 'target/commit/before', victim: 'target-vmm', fault: 'sigkill' }, true],
    [{ phase: 'target/started/after', victim: 'target-vmm', fault: 'sigkill' }, true],
    [{ phase: 'target/commit/before', victim: 'target-site', fault: 'sigkill' }, false],
    [{ phase: 'target/commit/after', victim: 'target-site', fault: 'sigkill' }, true],
    [{ phase: 'target/commit/after', victim: 'target-runner', fault: 'sigkill' }, false],
    [{ phase: 'target/commit/after', victim: 'target-runner', fault: 'sigstop-20s' }, true],
    [{ phase: 'target/commit/after', victim: 'target-site', fault: 'sigstop-40s' }, false],
    [{ phase: 'target/started/before', victim: 'target-site', fault: 'sigstop-20s' }, false],
    [{ phase: 'target/started/after', victim: 'target-site', fault: 'sigstop-40s' }, false],
    [{ phase: 'target/started/after', victim: 'target-site', fault: 'sigkill' }, true],
    [{ phase: 'target/commit/after', victim: 'target-ledger', fault: 'sigstop-40s' }, false],
    [{ phase: 'lease-end', victim: 'other-voice', fault: 'sigkill' }, false],
    [{ phase: 'lease-end', victim: 'source-vmm', fault: 'sigkill' }, true],
    [{ phase: 'failover-waiting', victim: 'other-voice', fault: 'sigkill' }, true],
  ])('%j may boot the guest anew: %s', (cell, may) => {
    expect(allowedIn(cell).newBoot).toBe(may);
  });
});

describe('a cut between sites', () => {
  it('may be of one way, and leaves volumes alone', () => {
    const { management, migration } = portsOfSite('a');
    const words = `iifname { "${management}", "${migration}" } oifname != "st-m" drop`;
    expect(siteCutRules('a', 'out')).toContain(words);
    expect(siteCutRules('a', 'in')).not.toContain(words);
    expect(siteCutRules('a', 'both').match(/drop/g)).toHaveLength(2);
  });
});

describe('results between sites', () => {
  const record: SiteRunRecord = {
    cell: { phase: 'lease-end', victim: 'other-voice', fault: 'sigkill' }, outcome: 'stayed',
    violations: [], guestVerified: true, vcpuRunningMax: 1, effectiveMax: 1, lostWrites: 0,
    beaconCount: 9, recoveredMs: 4_000, endedMs: 5_000, from: 'a', to: 'a', told: 'nothing',
    wholeMs: 60_000, partsMs: {},
  };
  const textOf = (...changes: Partial<SiteRunRecord>[]): string => changes.map((change, index) =>
    `${JSON.stringify(siteLineOf({ ...record, ...change }, {
      commit: `c${index}`, seed: 1, rttMs: 20, lossShare: 0.001 }))}\n`).join('');
  it('are summed up', () => {
    const page = sitesPage(textOf({}, { outcome: 'lab-failed' }));
    expect(page).toContain('1 run with a fault, of 1 cell and 1 commit: 1 stayed.');
    expect(page).toContain('20 ms and 0.1 % lost (1 run). Not counted: 1 run');
    expect(page).toContain('| lease-end | 1 | 1 stayed | 4.0 s, 4.0 s | 5.0 s, 5.0 s |');
  });
  it('say so when there are none', () => {
    expect(sitesPage(textOf({ outcome: 'not-reached' }))).toMatch(/\n\nNo run yet.\n$/);
  });
  it('name what went wrong until the same cell goes well', () => {
    const bad = { violations: ['2 copies ran at once'] };
    const name = nameOfSiteCell(record.cell);
    const sectionsOf = (text: string): string[] => sitesPage(text).split('\n## ').slice(1, 3);
    expect(sectionsOf(textOf(bad)).map((text) => text.includes(name))).toEqual([true, false]);
    expect(sectionsOf(textOf(bad, {})).map((text) => text.includes(name))).toEqual([false, true]);
  });
});
