/** Old tombstones are forgotten, and their epochs are never given again (docs/models/VmNames.tla). */
import { expect, it } from 'vitest';
import { firstEpochOf } from '../../contracts/epoch.ts';
import type { LedgerEvent, VmEntry } from '../../contracts/ownership.ts';
import { sampleFacts, sampleHost, sampleProtection, sampleSpec, sampleVm } from '../../lab/bench/scale/samples.ts';
import { lineProblem } from '../../runners/group/ledger-log/verify.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { ed25519Checks } from '../../runners/ownership/signing.ts';
import { LedgerState, ledgerBounds, type VmRecord } from '../../runners/ownership/state.ts';
import { tombstoneRetention } from '../../runners/ownership/tombstones.ts';

const { countMin, ageMsMin } = tombstoneRetention;
const host = sampleHost(0);
const proposer = { role: 'control', name: 'control' } as const;
const create = (number: number): LedgerEvent => ({ kind: 'create', vm: sampleVm(number), host, spec: sampleSpec(number) });

/** Applies an event, which must also pass the check of `novacron-ledger verify`. */
function run(state: LedgerState, event: LedgerEvent, wallMs: number) {
  const { verdict, change } = decide(state, event, { proposer, now: { wallMs, steadyMs: wallMs }, checks: ed25519Checks });
  if (change === null) return verdict;
  expect(lineProblem({ version: 1, index: state.index + 1, atMs: wallMs, proposer, event, change }, state)).toBeNull();
  state.apply(change);
  return verdict;
}

/** Tombstones `vm-0` and up, as 0.2.0 stored them: all deleted at the time 0, in that order. */
function withTombstones(count: number, first: readonly Partial<VmEntry>[] = []): LedgerState {
  const state = new LedgerState(0);
  state.apply({ vm: null, ended: null,
    host: { version: 1, facts: sampleFacts(host), publicKeyPem: '', cordoned: false, joinedAtMs: 0, changedAtMs: 0 } });
  run(state, create(0), 0);
  run(state, { kind: 'delete', vm: sampleVm(0), epoch: 1 }, 0);
  const record = state.vm(sampleVm(0))!;
  const vms = Array.from({ length: count }, (_, at): VmRecord =>
    ({ ...record, entry: { ...record.entry, vm: sampleVm(at), ...first[at] } }));
  return LedgerState.restore({ ...state.store(), vms, provenance: [] }, 0);
}

it('keeps no user data in a tombstone', () => {
  expect(JSON.stringify(withTombstones(1).store())).not.toContain('ssh-rsa');
});

it('keeps tombstones for 30 days, the newest for ever, and those that sites know', () => {
  const state = withTombstones(countMin + 3, [{ epoch: firstEpochOf(2) }]);
  run(state, create(200_000), ageMsMin);
  expect(state.vmCount).toBe(countMin + 4);
  run(state, create(200_010), ageMsMin + 1);
  expect([0, 1, 2, 3].map((number) => state.vm(sampleVm(number)) !== undefined)).toEqual([true, false, false, true]);
  expect(state.store().provenance).toHaveLength(2);
});

it('gives a forgotten name a higher epoch, also after a restart, and refuses its old events', () => {
  const before = withTombstones(countMin + 4, [{ epoch: 9 }, { epoch: 3 }]);
  const nowMs = ageMsMin + 1;
  run(before, create(200_000), nowMs);
  const state = LedgerState.restore(before.store(), 0);
  const vm = sampleVm(0);
  const old: LedgerEvent[] = [{ kind: 'delete', vm, epoch: 9 }, { kind: 'desire', vm, epoch: 9, desired: 'running' },
    { kind: 'failover', vm, epoch: 9, to: host, fenceProof: 'off' }];
  for (const event of old) expect(run(state, event, nowMs)).toMatchObject({ code: 'vm/unknown' });
  expect(run(state, create(0), nowMs)).toMatchObject({ entry: { epoch: 10 } });
  for (const event of old) expect(run(state, event, nowMs)).toMatchObject({ code: 'ownership/refused' });
  const recover = { kind: 'recover', vm: sampleVm(1), host, spec: sampleSpec(1), epoch: 2,
    protection: sampleProtection(sampleVm(1)), point: {}, evidence: { kind: 'planned' } } as unknown as LedgerEvent;
  expect(run(state, recover, nowMs)).toMatchObject({ entry: { epoch: 10 } });
  const of = 'north/vm-2' as never;
  expect(run(state, { kind: 'expect', vm: sampleVm(2), of, spec: sampleSpec(2) }, nowMs)).toMatchObject({ entry: { epoch: 9 } });
});

it('takes new names again once the tombstones of a full ledger are old', () => {
  const state = withTombstones(ledgerBounds.vmCountMax);
  expect(run(state, create(200_000), ageMsMin)).toMatchObject({ reason: expect.stringContaining('last 30 days') });
  expect(run(state, create(200_000), ageMsMin + 1)).toMatchObject({ accepted: true });
  expect(state.vmCount).toBeLessThan(ledgerBounds.vmCountMax);
});
