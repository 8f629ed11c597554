import { expect, it } from 'vitest';
import { vmName } from '../identity.ts';
import { checkInput } from '../input/problems.ts';
import { judgeSiteDrill } from './drill.ts';
import { bootGroups, mappedSegment, recoveryPlan } from './plan.ts';

const read = (more: object) => checkInput({
  schema: recoveryPlan, source: 'plan',
  value: { name: 'shop', repository: 'offsite', vms: [{ name: 'db' }], ...more },
});
const withCheck = (check: unknown) => ({ vms: [{ name: 'db', checks: [check] }] });

it('reads its own result again, and boots groups in numeric order', () => {
  const plan = read({ rpo: '30s', vms: [
    { name: 'web', order: 10, checks: [{ http: {} }] }, { name: 'db', order: 9 }, { name: 'mq', order: 9 }] });
  expect(read(plan)).toEqual(plan);
  expect(bootGroups(plan).map((group) => group.map(({ name }) => name))).toEqual([['db', 'mq'], ['web']]);
  expect(mappedSegment(plan, 'constructor')).toBe('constructor');
});

it.each([
  [{ vms: [{ name: 'db' }, { name: 'db' }] }, 'vms.1.name: db is listed twice'],
  [{ vms: ['db'] }, 'expected a VM, e.g. {name: db}'],
  [{ rto: 60 }, 'rto: found 60, expected a time'],
  [withCheck({}), 'exactly one of'],
  [withCheck({ tcp: 80, agent: true }), 'exactly one of'],
  [withCheck({ console: 'up', address: '192.0.2.1' }), 'only tcp and http'],
  [withCheck({ http: 'http://web/healthz' }), 'e.g. {port: 8080, path: /healthz}'],
])('refuses %j', (more, problem) => {
  expect(() => read(more)).toThrow(problem);
});

it.each([
  [{ rpo: 5_000, rto: 9_000 }, [], null],
  [{ rpo: 4_999 }, [], 'drill/objective'],
  [{ rto: 8_999 }, [], 'drill/objective'],
  [{}, ['a disk'], 'drill/leftovers'],
])('judges a drill by its worst VM: %j, %j left', (objectives, leftovers, code) => {
  const row = { vm: vmName('db'), passed: true, point: null, checks: [], verified: true, failure: null };
  const vms = [{ ...row, achievedRpoMs: 5_000, achievedRtoMs: 1 }, { ...row, achievedRpoMs: 1, achievedRtoMs: 9_000 }];
  const { passed, failure } = judgeSiteDrill(
    objectives, { site: 'h1', vms, timeline: [], notes: {}, leftovers, failure: null });
  expect([passed, failure?.code ?? null]).toEqual([code === null, code]);
});
