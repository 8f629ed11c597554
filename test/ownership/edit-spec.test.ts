/** The ledger takes a new spec one edit at a time, without loss, and live only if it can be. */
import { expect, test } from 'vitest';
import type { EditMode } from '../../contracts/guest/edit.ts';
import { hostName, migrationId, requestId, vmName } from '../../contracts/identity.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { lineProblem } from '../../runners/group/ledger-log/verify.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { parseEvents } from '../../runners/ownership/event-schema.ts';
import { ed25519Checks } from '../../runners/ownership/signing.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { asHost, control, joinHost, spec } from '../support/ledger-fixtures.ts';

test('edit-spec', () => {
  const [state, vm, h1, h2] = [new LedgerState(0), vmName('web'), hostName('h1'), hostName('h2')];
  const ask = (event: LedgerEvent, proposer = control): string => {
    expect(parseEvents([event])).toEqual([event]);
    const { verdict, change } = decide(state, event, { proposer, now: { wallMs: 1, steadyMs: 1 }, checks: ed25519Checks });
    if (change !== null) {
      expect(lineProblem({ version: 1, index: 0, atMs: 1, proposer, event, change }, state)).toBeNull();
      state.apply(change);
    }
    return verdict.accepted ? 'ok' : `${verdict.code}: ${verdict.reason}`;
  };
  const disk = { name: 'root', format: 'raw', sizeBytes: 2 * mib, sourceImage: null, volume: 'local' } as const;
  const first = spec({ name: vm, disks: [disk], failover: 'none' });
  const edit = (specVersion: number, change: Partial<VmSpec>, proposer = control, mode?: EditMode): string =>
    ask({ kind: 'edit-spec', vm, epoch: 1, specVersion, spec: { ...first, ...change }, ...(mode && { mode }) }, proposer);
  for (const host of [h1, h2]) ask(joinHost(host));
  ask({ kind: 'create', vm, host: h1, spec: first });

  ask({ kind: 'desire', vm, epoch: 1, desired: 'running' });
  expect(edit(1, { rng: true })).toMatch(/edited or started meanwhile/);
  expect(edit(1, { rng: true }, control, 'live')).toMatch(/edited or started meanwhile/);
  ask({ kind: 'desire', vm, epoch: 1, desired: 'stopped' });
  expect(edit(1, { disks: [] }, control, 'restore')).toMatch(/lose its data/);
  expect(edit(1, { rng: true }, asHost(h1))).toMatch(/ownership\/role/);
  expect(edit(1, { disks: [{ ...disk, sizeBytes: mib }] })).toMatch(/would shrink/);
  expect(edit(1, { failover: 'automatic' })).toMatch(/change its failover/);
  ask({ kind: 'label-vm', vm, labels: { app: 'shop' } });
  expect([edit(1, { rng: true }), edit(1, { rng: true })]).toEqual(['ok', 'ok']);
  expect(edit(1, { screen: true })).toMatch(/edited or started meanwhile/);
  expect(state.vm(vm)?.entry).toMatchObject({ specVersion: 2, spec: { rng: true, labels: { app: 'shop' } },
    specVersions: [{ version: 2, atMs: 1, changes: [{ field: 'rng', from: null, to: true }] }] });

  ask({ kind: 'desire', vm, epoch: 1, desired: 'running' });
  for (let version = 2; version < 30; version += 1) {
    expect(edit(version, { rng: true, disks: [{ ...disk, sizeBytes: (version + 1) * mib }] }, control, 'live')).toBe('ok');
  }
  expect(state.vm(vm)?.entry.specVersions?.map(({ version }) => version)).toEqual(Array.from({ length: 20 }, (_, at) => 11 + at));
  ask({ kind: 'desire', vm, epoch: 1, desired: 'stopped' });

  expect(ask({ kind: 'prepare', vm, epoch: 1, migration: migrationId(vm, requestId('r')), target: h2,
    postCopyAllowed: false, commitDelegated: true, offline: true })).toBe('ok');
  expect(edit(30, { screen: true })).toMatch(/migration\/open/);
});
