/** The control worker's steps on the ledger's own rules, when the target declines between two. */
import { expect, it, vi } from 'vitest';
import { migrationSteps } from '../../activities/migration-activities.ts';
import type { Identity } from '../../contracts/identity.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { ed25519Checks, signDeclined } from '../../runners/ownership/signing.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import {
  asHost, control, hostA, hostB, hostKey, joinHost, moveId, record, spec, vm, vmm,
} from '../support/ledger-fixtures.ts';

const migration = moveId('r1');
const step = { version: 1, migration, vm, source: hostA, target: hostB, epoch: 1 } as const;

function startedOnTarget() {
  const state = new LedgerState(0);
  const propose = (event: LedgerEvent, proposer: Identity) => {
    const { verdict, change } = decide(state, event, {
      proposer, now: { wallMs: 10_000, steadyMs: 0 }, checks: ed25519Checks, siteLeaseMs: () => 0,
    });
    if (change !== null) state.apply(change);
    return verdict;
  };
  const accept = (event: LedgerEvent, proposer: Identity) =>
    expect(propose(event, proposer)).toMatchObject({ accepted: true, changed: true });
  const move = { vm, migration, epoch: 1 };
  for (const host of [hostA, hostB]) accept(joinHost(host), asHost(host));
  accept({ kind: 'create', vm, host: hostA, spec: spec() }, control);
  accept({ kind: 'desire', vm, epoch: 1, desired: 'running' }, control);
  accept({ kind: 'started', vm, epoch: 1, incarnation: vmm(1), imageStamp: null }, asHost(hostA));
  accept({ kind: 'prepare', ...move, target: hostB, postCopyAllowed: false, commitDelegated: true }, control);
  for (const [kind, host] of [['quiesced', hostA], ['ready', hostB]] as const) {
    accept({ kind, ...move, record: record({ migration, epoch: 1 }, hostKey(host).privateKey) }, asHost(host));
  }
  accept({ kind: 'commit', ...move }, asHost(hostB));
  accept({ kind: 'started', vm, epoch: 2, incarnation: vmm(2), imageStamp: 1 }, asHost(hostB));

  const entry = () => state.vm(vm)!.entry;
  const ledger = {
    readVm: async () => entry(),
    migrationEnd: async () => state.ended(migration)?.end ?? null,
    propose: async (events: LedgerEvent[]) => events.map((event) => propose(event, control)),
  } as unknown as Ledger;
  const start = { ...move, epoch: 2, incarnation: vmm(2) };
  const signature = signDeclined(start, hostKey(hostB).privateKey);
  return {
    entry, ledger,
    steps: migrationSteps({ ledger, isWorkflowRunning: async () => true }),
    decline: () => accept({ kind: 'declined', ...start, signature }, asHost(hostB)),
  };
}

it('reverts a start that is declined after the abort came too late', async () => {
  const { steps, decline, entry } = startedOnTarget();
  expect(await steps.abortMigration({ ...step, reason: 'test' })).toEqual({ end: 'committed' });
  decline();

  const verified = await steps.verifyMigration(step);
  expect(verified).toMatchObject({ settled: true, since: { code: 'migration/taken-back' } });
  expect(entry()).toMatchObject({ phase: 'owned', owner: hostA, epoch: 3 });
  expect(await steps.verifyMigration(step)).toEqual(verified);
  expect(await steps.abortMigration({ ...step, reason: 'test' })).toEqual({ end: 'reverted' });
});

it('reports the commit of a migration that ends between the two reads of an abort', async () => {
  const { steps, ledger } = startedOnTarget();
  await steps.settleMigration(step);
  vi.spyOn(ledger, 'migrationEnd').mockResolvedValueOnce(null);
  expect(await steps.abortMigration({ ...step, reason: 'test' })).toEqual({ end: 'committed' });
});

it('leaves a start that stands', async () => {
  const { steps, entry } = startedOnTarget();
  expect(await steps.verifyMigration(step)).toMatchObject({ settled: false, epochAfter: 2 });
  expect(entry()).toMatchObject({ phase: 'unsettled', owner: hostB });
});
