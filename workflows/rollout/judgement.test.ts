import { describe, expect, it } from 'vitest';
import { failureReport } from '../../contracts/failures.ts';
import { hostName } from '../../contracts/identity.ts';
import type { LedgerMemberView } from '../../contracts/ledger-group.ts';
import type { ProbeResult, RolloutHost } from '../../contracts/rollout/rollout.ts';
import { judgeProbe, judgeSamples, majorityObstacle, missingBaseline, planProbe } from './judgement.ts';

const host = hostName('h1');
const probe = { host, partner: hostName('h2'), probe: {}, roundTrips: 1 };
/** With these downtimes inbound, and a steady one outbound. */
const result = (...downtimes: number[]): ProbeResult => ({ failure: null, migrations: downtimes.flatMap((downtimeMs) => [
  { target: host, downtimeMs, bytesOnWire: 1_000 }, { target: probe.partner, downtimeMs: 5, bytesOnWire: 1_000 }]) });
const failed: ProbeResult = { failure: failureReport('link/refused', 'h2'), migrations: [] };
const verdicts = (after: ProbeResult): string[] => judgeProbe(probe, result(10, 20, 30), after, { downtimeMargin: 50 })
  .map(({ figure, verdict }) => `${figure} ${verdict}`);

describe('a gate', () => {
  it('allows twice the median downtime plus the margin, in each direction', () => {
    expect(verdicts(result(90, 90, 900))).toEqual(['errors pass', 'downtime pass']);
    expect(verdicts(result(10, 91, 91))).toEqual(['errors pass', 'downtime fail']);
  });

  it('fails on any error', () => {
    expect(verdicts({ ...result(1), failure: failed.failure })).toEqual(['errors fail']);
  });

  it('never passes without data', () => {
    expect(verdicts(result())).toEqual(['errors no-data']);
    expect(missingBaseline(probe, result())?.verdict).toBe('no-data');
    expect(missingBaseline({ ...probe, roundTrips: 0 }, failed)?.verdict).toBe('no-data');
    expect([[], [0], [0.1]].map((samples) => judgeSamples(samples, 0).verdict)).toEqual(['no-data', 'pass', 'fail']);
  });

  it('migrates to a usable host of the old cohort, and only boots on an edge host', () => {
    const cluster = Object.entries({ h1: {}, h2: {}, h3: { isCordoned: true }, e1: { isEdge: true }, h4: {} })
      .map(([name, more]): RolloutHost => ({
        host: hostName(name), isEdge: false, isSilent: false, isCordoned: false, isOutdated: false, value: null, ...more }));
    expect(planProbe(probe, host, cluster, (one) => one === 'h2').partner).toBe('h4');
    expect(planProbe(probe, host, cluster, () => true).partner).toBe('h2');
    expect(planProbe(probe, hostName('e1'), cluster, () => false)).toMatchObject({ partner: null, roundTrips: 0 });
  });
});

describe("the ledger's majority", () => {
  const group = (...members: Partial<LedgerMemberView>[]) => ({ wanted: null, members: members.map(
    (more, id): LedgerMemberView =>
      ({ id, name: `l${id}`, address: `a${id}`, role: 'voter', decides: id === 0, behind: 0, silentForMs: 0, ...more })) });

  it('can spare one of three voters, even the leader', () => {
    expect(majorityObstacle(group({}, {}, {}), ['a0'])).toBeNull();
    expect(majorityObstacle(group({}, {}, { silentForMs: 9_000 }), ['a2'])).toBeNull();
    expect(majorityObstacle(null, [])).toBeNull();
  });

  it.each([
    ['silent', { silentForMs: 9_000 }], ['far behind', { behind: 5_000 }], ['on the same host', { address: 'a1' }],
    ['a learner', { role: 'learner' }],
  ] as const)('cannot while another is %s', (_, third) => {
    expect(majorityObstacle(group({}, {}, third), ['a1'])).toMatch(/^only 1 of the ledger's \d voters/);
  });

  it('cannot spare a single ledger, or any member during a change of members', () => {
    expect(majorityObstacle(null, ['127.0.0.1'])).toBe('it runs the only ledger process');
    expect(majorityObstacle({ ...group({}, {}, {}), wanted: [0, 1] }, ['a1'])).toContain('being changed');
  });
});
