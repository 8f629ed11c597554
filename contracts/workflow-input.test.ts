import { describe, expect, it } from 'vitest';
import { defaultEvacuationPolicy } from './evacuation.ts';
import { defaultHostFailoverPolicy } from './host-failover.ts';
import { requestId } from './identity.ts';
import { defaultPolicy } from './migration.ts';
import * as input from './workflow-input.ts';

const runId = requestId('0192b6c8-7d1e-7c3a-9f00-5b8e2a4c6d71');
const run = { runId, isScheduled: false };
const complete = { version: 1, vm: 'db', target: 'h2', request: 'r1', policy: defaultPolicy };
const parsers = { ...input };
const common = { version: 1, throwOnFailure: true };

describe('a short input', () => {
  it.each<[Exclude<keyof typeof input, 'parser'>, object, object]>([
    ['parseMigrateVmInput', { vm: 'db', target: 'h2' },
      { request: runId, policy: defaultPolicy, sameHost: 'succeed' }],
    ['parseMigrateVmInput', { ...complete, policy: {} }, { policy: defaultPolicy, sameHost: 'succeed' }],
    ['parsePlanMoveInput', { vm: 'db', target: 'h2' }, { request: runId, policy: defaultPolicy }],
    ['parseEvacuateHostInput', { host: 'h1' }, { request: runId, policy: defaultEvacuationPolicy }],
    ['parseStartVmInput', { vm: 'db' }, { request: runId }],
    ['parseDeleteVmInput', { vm: 'db' }, { request: runId }],
    ['parseStopVmInput', { vm: 'db' }, { request: runId, graceMs: 60_000 }],
    ['parseResolveVmInput', { vm: 'db', choice: 'cold' }, { request: runId }],
    ['parseFailoverVmInput', { vm: 'db' }, { request: runId, to: null, fenceProof: null }],
    ['parseFailoverHostInput', { host: 'h1' }, { policy: defaultHostFailoverPolicy }],
    ['parseFailoverSiteInput', { site: 'west' }, { offeredOnly: false, policy: defaultHostFailoverPolicy }],
    ['parseFailbackSiteInput', { site: 'west' }, { graceMs: 60_000 }],
    ['parseReprotectVmInput', { vm: 'db' }, { recovery: null, waitMs: 60_000 }],
  ])('gets its defaults from %s: %j', (parser, raw, defaults) => {
    expect(parsers[parser](raw, run)).toEqual({ ...common, ...raw, ...defaults });
  });

  it('takes times and rates as text', () => {
    const policy = { deadline: '2h', bandwidth: '1Gbit', downtimeBudgetMs: '50ms' };
    expect(input.parseMigrateVmInput({ vm: 'db', target: 'h2', policy }, run).policy).toEqual({
      ...defaultPolicy, deadlineMs: 7_200_000, bandwidthBytesPerSecond: 125e6, downtimeBudgetMs: 50 });
  });

  it.each<[unknown, RegExp]>([
    [undefined, /input of migrateVm: missing/],
    ['db', /found "db", expected a group of keys/],
    [{ vm: 'db', target: '' }, /target: found "", expected a host name .* e\.g\. "h2"/],
    [{ vm: 'DB', target: 'h2' }, /vm: found "DB", expected a VM name/],
    [{ vm: 'db', target: 'h2', to: 'h2' }, /unknown field to/],
    [{ vm: 'db', target: 'h2', request: 'a:b' }, /request: found "a:b"/],
    [{ vm: 'db', target: 'h2', policy: { deadline: 'soon' } }, /policy\.deadline: found "soon"/],
    [{ ...complete, policy: { ...defaultPolicy, laneCount: 99 } }, /policy\.laneCount: found 99/],
  ])('is refused with the field named: %j', (raw, message) => {
    expect(() => input.parseMigrateVmInput(raw, run)).toThrow(message);
  });
});

it('a complete input keeps its fields, its result object and migration/same-host', () => {
  const raw = { ...complete, fromNewerClient: 1 };
  expect(input.parseMigrateVmInput(raw, run))
    .toEqual({ ...raw, throwOnFailure: false, sameHost: 'refuse' });
});

it('each firing of a Schedule is a new request, even with a named one', () => {
  const scheduled = { runId, isScheduled: true };
  expect(input.parseMigrateVmInput(complete, scheduled).request).toBe(`r1.${runId}`);
  expect(input.parseEvacuateHostInput({ host: 'h1', request: 'x'.repeat(56) }, scheduled).request)
    .toHaveLength(56);
});
