/** Policies, soft rules, the solver and the model. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { rankWithModel, solvingEvacuations } from '../../activities/placement-activities.ts';
import { scheduleMigration, scheduleRebalance } from '../../client/operations/schedules.ts';
import { loadSolver } from '../../client/placement/highs.ts';
import { TemporalSchedules } from '../../client/temporal/schedules.ts';
import { defaultEvacuationPolicy, type EvacuationActivities } from '../../contracts/evacuation.ts';
import { hostName, requestId, vmName } from '../../contracts/identity.ts';
import { limits } from '../../contracts/limits.ts';
import type { PlacementHost, PlacementVm } from '../../contracts/placement.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { placementPolicies } from '../../contracts/placement/rules.ts';
import type { SiteMemberView } from '../../contracts/sites/group.ts';
import { gib } from '../../contracts/units.ts';
import { parseMigrateVmInput, parseRebalanceInput } from '../../contracts/workflow-input.ts';
import { countViolations } from '../../lab/bench/placement/fleets.ts';
import { measureRules } from '../../lab/bench/placement/measures.ts';
import { randomOf } from '../../lab/faults/cells.ts';
import { hostWith } from '../../placement/fleet.ts';
import { describeMisses, placeVms, rankHosts } from '../../placement/place.ts';
import { planRebalance } from '../../placement/rebalance.ts';
import { rankSites } from '../../placement/sites.ts';
import { solveRebalance } from '../../placement/solver.ts';
import { placementTools } from '../../runners/control/placement-tools.ts';
import { planWave, rowsAfterInventory } from '../../workflows/policy/evacuation-plan.ts';

const host = (name: string, freeGib: number, more: Partial<PlacementHost> = {}): PlacementHost => ({
  host: hostName(name), cordoned: false, silent: false, segments: [], machineTypes: ['pc'], cpuFlags: [],
  tracks: true, memoryBytes: 16 * gib, memoryFreeBytes: freeGib * gib, diskFreeBytes: 0, ...more,
});
const vm = (name: string, needGib: number, more: Partial<PlacementVm> = {}): PlacementVm => ({
  vm: vmName(name), host: hostName('home'), memoryBytes: needGib * gib - limits.vmmOverheadBytes, diskBytes: 0,
  machineType: 'pc', segments: [], ...more,
});
const best = (one: PlacementVm, hosts: PlacementHost[]) => rankHosts(one, hosts).candidates[0]?.host.host;

describe('policies', () => {
  const db = vm('db', 1, { labels: { app: 'db' } });
  const hosts = [
    host('home', 8),
    host('empty', 15, { labels: { zone: 'a', price: '2' } }),
    host('full', 3, { labels: { zone: 'a', price: '2' } }),
    host('cheap', 8, { labels: { zone: 'a', price: '1' } }),
    host('rack', 8, { labels: { zone: 'a', rack: 'x', price: '2' } }),
    host('far', 8, { labels: { zone: 'b', price: '2' } }),
    hostWith(host('peer', 1, { labels: { zone: 'a', rack: 'x' } }), db),
  ];

  it.each([
    ['balanced', [], 'empty'], ['pack', [], 'full'], ['cost', [], 'cheap'],
    ['latency', ['prefer together app=db'], 'rack'], ['reliability', ['prefer apart app=db'], 'far'],
    ['balanced', ['prefer on zone=b'], 'far'], ['balanced', ['prefer on zone=c'], 'empty'],
    ['cost', ['on zone!=a'], 'far'],
  ] as const)('%s with %j chooses %s', (policy, rules, expected) => {
    expect(best(vm('v', 2, { policy, rules }), hosts)).toBe(expected);
  });

  it('are all balanced while the flag is off', () => {
    expect(best(vm('v', 2, { policy: 'pack' }), [...hosts, host('off', 0, { ignoresPolicies: true })])).toBe('empty');
  });

  it('count a baseline as an advantage, but a small one', () => {
    const one = vm('v', 2, { baselineHosts: [hostName('b')] });
    expect(best(one, [host('a', 8.2), host('b', 8)])).toBe('b');
    expect(best(one, [host('a', 12), host('b', 8)])).toBe('a');
  });

  it.each(placementPolicies)('%s breaks no hard rule, and its second rebalancing moves nothing', async (policy) => {
    const measured = await measureRules(policy, randomOf(7));
    expect(measured).toMatchObject({ hardRuleViolations: 0, secondRunMoves: 0 });
    expect(measured.firstRunMoves).toBeGreaterThan(0);
  });

  it('are judged by a count that sees a broken rule', () => {
    const twin = (name: string) => vm(name, 1, { labels: { app: 'a' }, rules: ['apart app=a'] });
    expect(countViolations({ hosts: [host('home', 8)], vms: [twin('a'), twin('b')] })).toBe(2);
  });
});

it('names the nearest miss first', async () => {
  const hosts = [host('ruled', 16, { labels: { disk: 'hdd' } }),
    ...[1, 3].map((free) => host(`has${free}`, free, { labels: { disk: 'ssd' } }))];
  const { refusals } = await rankWithModel(undefined, vm('v', 4, { rules: ['on disk=ssd'] }), hosts);
  expect(describeMisses(refusals)).toMatch(/^nearest miss has3: .* left; has1: .*; ruled: "on disk=ssd"/);
});

it('sends a group that leaves a host to where all of it fits', () => {
  const group = ['a', 'b'].map((name) =>
    vm(name, 4, { policy: 'pack', labels: { app: 'x' }, rules: ['together app=x'] }));
  const hosts = [group.reduce(hostWith, host('home', 16, { cordoned: true })), host('one', 5), host('both', 9)];
  expect(placeVms({ vms: group, hosts, targets: null }).moves.map(({ target }) => target)).toEqual(['both', 'both']);
});

it('leaves a VM where it is if the gain is below the cost of copying it', () => {
  const moves = (diskBytes: number) => planRebalance({ moveCountMax: 9, vms: [vm('v', 1, { diskBytes })],
    hosts: [host('home', 8), host('other', 12, { diskFreeBytes: 1_000 * gib })] });
  expect([moves(gib).length, moves(400 * gib).length]).toEqual([1, 0]);
});

describe('HiGHS', () => {
  it('empties a host whose VMs do not fit one after another', async () => {
    const vms = [vm('a', 4), vm('b', 3), vm('c', 3)];
    const hosts = [host('home', 0), host('six', 6), host('four', 4)];
    expect(placeVms({ vms, hosts, targets: null }).unplaced).toHaveLength(1);
    const steps = { surveyHost: async () => ({ vms, hosts }) } as unknown as EvacuationActivities;
    const survey = await solvingEvacuations(steps, placementTools()).surveyHost({ host: hostName('home') });
    expect(placeVms({ ...survey, targets: null }).moves.map(({ target }) => target)).toEqual(['four', 'six', 'six']);
  });

  it('fills the cheap host better than the greedy plan, and keeps an apart rule', async () => {
    const twin = { policy: 'cost', labels: { app: 'x' }, rules: ['apart app=x'] } as const;
    const vms = [vm('a', 4, twin), vm('b', 3, twin), vm('c', 3, { policy: 'cost' })];
    const hosts = [vms.slice(1).reduce(hostWith, host('home', 16, { labels: { price: '9' } })),
      hostWith(host('dear', 16, { labels: { price: '9' } }), vms[0]!), host('cheap', 6, { labels: { price: '1' } })];
    const request = { hosts, vms: vms.with(0, { ...vms[0]!, host: hostName('dear') }), moveCountMax: 9 };
    const planned = solveRebalance(request, await loadSolver({ seconds: 15 }));
    expect(planned?.map((move) => `${move.vm} ${move.target}`).toSorted()).toEqual(['b cheap', 'c cheap']);
  });
});

describe('the policy learned', () => {
  const hosts = [host('tight', 1), host('some', 4), host('much', 12)];
  const learned = vm('v', 2, { policy: 'learned' });

  it('scores only the hosts that passed the filters', async () => {
    const { candidates, warnings } = await rankWithModel(placementTools().model, learned, hosts);
    expect([candidates.map((one) => one.host.host).toSorted(), warnings]).toEqual([['much', 'some'], []]);
    expect(candidates[0]?.score).not.toBe(rankHosts(learned, hosts).candidates[0]?.score);
  });

  it.each(['/no/such.onnx', import.meta.filename])('falls back to pack with the model %s, and says so', async (path) => {
    const { candidates, warnings } = await rankWithModel(placementTools(path).model, learned, hosts);
    expect(candidates[0]?.host.host).toBe('some');
    expect(warnings).toEqual([expect.stringContaining('learned falls back to pack')]);
  });
});

it('ranks the sites with room by reputation', () => {
  const member = (name: string, score: number, more = {}) =>
    ({ name, score, isLiar: false, standing: 'trusted', ...more }) as SiteMemberView;
  const members = [member('self', 1), member('fair', 0.6), member('good', 0.9), member('full', 1),
    member('bad', 0.1, { standing: 'quarantined' })];
  const standby = members.map(({ name }) => ({ site: name, is: name === 'full' ? 'no-room' : 'ready' }) as const);
  expect(rankSites({ self: 'self', members } as never, { standby }).map(({ name, score }) => [name, score]))
    .toEqual([['full', null], ['good', 0.9], ['fair', 0.6], ['bad', null]]);
});

it('schedules a rebalancing and a migration without a target with inputs that the workflows accept', async () => {
  const context = { runId: requestId('run'), isScheduled: true };
  const create = vi.spyOn(TemporalSchedules.prototype, 'create').mockImplementation(async (one) => one as never);
  onTestFinished(() => create.mockRestore());
  // The ledger has no `listHosts`, so naming a host would fail.
  const client = { optionName: String, backend: {
    temporal: async () => ({}), config: async () => ({ temporal: {} }), ledger: async () => ({ readVm: async () => ({}) }),
  } } as never;
  const { input } = await scheduleRebalance.run(client, { every: '1h', limit: '5', bandwidth: '1MB' });
  expect(parseRebalanceInput(input, context))
    .toMatchObject({ limit: 5, cooldownMs: 1_800_000, move: { bandwidthBytesPerSecond: 1e6 } });
  const migration = await scheduleMigration.run(client, { every: '1h', vm: 'db' });
  expect(parseMigrateVmInput(migration.input, context).target).toBe(anyHost);
});

it('lets a VM burst from a drained host only after the others have left', () => {
  const policy = defaultEvacuationPolicy;
  const waveOf = (...vms: PlacementVm[]) => {
    const survey = { hosts: [host('other', 4)], vms: vms.map((one) => ({ ...one, desired: 'running', migration: null }) as const) };
    const rows = rowsAfterInventory([], survey, () => true);
    return planWave({ rows, survey, policy, nowMs: 0 }, () => true);
  };
  const big = vm('big', 8, { burst: { clouds: ['aws:eu-west-1'] } });
  expect(waveOf(big, vm('small', 4))).toMatchObject({ moves: [{ vm: 'small' }], rows: [{ state: 'waiting' }, {}] });
  expect(waveOf(big).moves).toMatchObject([{ vm: 'big', target: anyHost }]);
});
