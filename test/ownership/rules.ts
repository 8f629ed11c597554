/**
 * The ledger's table, rule by rule, as checks that run on any `decide`: the production one in
 * rules.test.ts, each mutant of it in mutants.test.ts. Signatures and times are real here.
 */
import assert from 'node:assert/strict';
import { firstEpochOf } from '../../contracts/epoch.ts';
import type { HostName, Identity, MigrationId, SiteName } from '../../contracts/identity.ts';
import { hostName, siteVm, vmName } from '../../contracts/identity.ts';
import type { LedgerEvent, Refusal, TransferRecord, VmEntry } from '../../contracts/ownership.ts';
import type { DiskSpec, VmSpec } from '../../contracts/runner.ts';
import type { decide as productionDecide } from '../../runners/ownership/decide.ts';
import { ed25519Checks, signDeclined } from '../../runners/ownership/signing.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import {
  asHost, control, hostA, hostB, hostKey, joinHost, moveId, record, spec, vm, vmm,
} from '../support/ledger-fixtures.ts';

export type Decide = typeof productionDecide;
const operator: Identity = { role: 'operator', name: 'op' };
const ledgerItself: Identity = { role: 'ledger', name: 'ledger' };
const a = asHost(hostA);
const b = asHost(hostB);
const m = moveId('r1');

/** A ledger in memory whose clock the check sets. */
class Bench {
  readonly state = new LedgerState(0);
  wallMs = 10_000;
  steadyMs = 0;
  /** What is left of the site's own lease. */
  siteLeaseMs = 0;
  private readonly decide: Decide;

  constructor(decide: Decide) {
    this.decide = decide;
  }

  ask(event: LedgerEvent, proposer: Identity) {
    const { verdict, change } = this.decide(this.state, event, {
      proposer, now: { wallMs: this.wallMs, steadyMs: this.steadyMs }, checks: ed25519Checks,
      siteLeaseMs: () => this.siteLeaseMs,
    });
    if (change !== null) this.state.apply(change);
    return verdict;
  }
  yes(event: LedgerEvent, proposer: Identity): VmEntry | null {
    const verdict = this.ask(event, proposer);
    assert.ok(verdict.accepted, `${event.kind}: ${JSON.stringify(verdict)}`);
    assert.ok(verdict.changed || event.kind === 'renew', `${event.kind} did nothing`);
    return verdict.entry;
  }
  repeat(event: LedgerEvent, proposer: Identity): void {
    const before = JSON.stringify(this.state.store());
    const verdict = this.ask(event, proposer);
    assert.ok(verdict.accepted && !verdict.changed, `repeat ${event.kind}: ${JSON.stringify(verdict)}`);
    assert.equal(JSON.stringify(this.state.store()), before, `the repeat of ${event.kind} changed it`);
  }
  no(event: LedgerEvent, proposer: Identity, code: Refusal['code'] = 'ownership/refused'): void {
    const before = JSON.stringify(this.state.store());
    const verdict = this.ask(event, proposer);
    assert.ok(!verdict.accepted, `${event.kind} by ${proposer.role}/${proposer.name} was accepted`);
    assert.equal(verdict.code, code, verdict.reason);
    assert.equal(JSON.stringify(this.state.store()), before);
  }
  entry(): VmEntry {
    const entry = this.state.vm(vm)?.entry;
    assert.ok(entry);
    return entry;
  }
}

const sharedDisk: DiskSpec = {
  name: 'data', format: 'raw', sizeBytes: 1 << 20, sourceImage: null,
  volume: {
    kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.3', port: 7500 },
  },
};
const localDisk: DiskSpec = {
  name: 'root', format: 'raw', sizeBytes: 1 << 20, sourceImage: null, volume: 'local',
};

const start = (epoch: number, vmmDigit: number, imageStamp: number | null): LedgerEvent =>
  ({ kind: 'started', vm, epoch, incarnation: vmm(vmmDigit), imageStamp });
const prepare = (
  over: Partial<Extract<LedgerEvent, { kind: 'prepare' }>> = {},
): LedgerEvent => ({
  kind: 'prepare', vm, migration: m, epoch: 1, target: hostB, postCopyAllowed: false,
  commitDelegated: true, ...over,
});
const attest = (
  kind: 'quiesced' | 'ready', host: HostName, over: Partial<TransferRecord> = {}, of: MigrationId = m,
): LedgerEvent => {
  const epoch = over.epoch ?? 1;
  return {
    kind, vm, migration: of, epoch,
    record: record({ migration: of, epoch, ...over }, hostKey(host).privateKey),
  };
};
const move = (epoch: number, migration = m) => ({ vm, migration, epoch });
const commit = { kind: 'commit', ...move(1) } as const;
const abort = { kind: 'abort', ...move(1), reason: 'test' } as const;
const revert = { kind: 'revert', ...move(2), reason: 'test' } as const;
const settle = { kind: 'settle', ...move(2) } as const;
const failover = (epoch: number, to: HostName, fenceProof: string | null): LedgerEvent =>
  ({ kind: 'failover', vm, epoch, to, fenceProof });
const declined = (vmmDigit: number): LedgerEvent => {
  const statement = { ...move(2), incarnation: vmm(vmmDigit) };
  return {
    kind: 'declined', ...statement, signature: signDeclined(statement, hostKey(hostB).privateKey),
  };
};

function created(decide: Decide, over: Partial<VmSpec> = {}): Bench {
  const bench = new Bench(decide);
  bench.yes(joinHost(hostA), a);
  bench.yes(joinHost(hostB), operator);
  bench.yes({ kind: 'create', vm, host: hostA, spec: spec(over) }, control);
  bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'running' }, control);
  return bench;
}
function running(decide: Decide, over: Partial<VmSpec> = {}): Bench {
  const bench = created(decide, over);
  bench.yes(start(1, 1, null), a);
  return bench;
}
function prepared(decide: Decide, over: Partial<Extract<LedgerEvent, { kind: 'prepare' }>> = {}): Bench {
  const bench = running(decide);
  bench.yes(prepare(over), control);
  return bench;
}
function attested(decide: Decide, over: Partial<Extract<LedgerEvent, { kind: 'prepare' }>> = {}): Bench {
  const bench = prepared(decide, over);
  bench.yes(attest('quiesced', hostA), a);
  bench.yes(attest('ready', hostB), b);
  return bench;
}
function committed(decide: Decide): Bench {
  const bench = attested(decide);
  bench.yes(commit, b);
  return bench;
}

/** Each check throws when `decide` breaks its rule. */
export const rules: Readonly<Record<string, (decide: Decide) => void>> = {
  'create: control only, name free, spec of that name, host known and not cordoned': (decide) => {
    const bench = created(decide);
    const event: LedgerEvent = { kind: 'create', vm, host: hostA, spec: spec() };
    bench.repeat(event, control);
    bench.no(event, a, 'ownership/role');
    bench.no({ ...event, host: hostB }, control, 'vm/exists');
    const other = vmName('vm-2');
    bench.no({ ...event, vm: other }, control, 'input/invalid');
    const of = { kind: 'create' as const, vm: other, spec: spec({ name: other }) };
    bench.no({ ...of, host: hostName('nowhere') }, control, 'host/unknown');
    bench.yes({ kind: 'cordon-host', host: hostB, cordoned: true }, operator);
    bench.no({ ...of, host: hostB }, control, 'host/cordoned');
  },
  'delete: stopped, owned, at its epoch; the tombstone keeps the epoch': (decide) => {
    const bench = created(decide);
    const event: LedgerEvent = { kind: 'delete', vm, epoch: 1 };
    bench.no(event, control);
    bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'stopped' }, control);
    bench.no({ ...event, epoch: 2 }, control);
    bench.no(event, a, 'ownership/role');
    bench.yes(event, control);
    bench.repeat(event, control);
    bench.no(start(1, 1, null), a, 'vm/unknown');
    assert.equal(bench.yes({ kind: 'create', vm, host: hostB, spec: spec() }, control)?.epoch, 2);
    bench.no(event, control);
  },
  'started: owner, epoch, desired, and one incarnation an epoch': (decide) => {
    const bench = created(decide);
    bench.no(start(1, 1, null), b, 'ownership/role');
    bench.no(start(1, 1, null), control, 'ownership/role');
    bench.no(start(2, 1, null), a);
    bench.no(start(1, 1, 1), a);
    bench.no(start(1, 1, 0), a);
    bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'stopped' }, a);
    bench.no(start(1, 1, null), a);
    bench.no({ kind: 'desire', vm, epoch: 1, desired: 'running' }, a, 'ownership/role');
    bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'running' }, control);
    bench.yes(start(1, 1, null), a);
    bench.repeat(start(1, 1, null), a);
    bench.repeat(start(1, 1, 1), a);
    bench.no(start(1, 2, null), a);
  },
  'started: not while preparing, and again after an abort': (decide) => {
    const bench = prepared(decide);
    bench.no(start(1, 1, 1), a);
    bench.yes(abort, control);
    bench.repeat(start(1, 1, 1), a);
  },
  'started: only an image of the last start, a cold start only at the disk': (decide) => {
    const bench = committed(decide);
    bench.no(start(2, 2, 0), b);
    bench.no(start(2, 2, 2), b);
    bench.no(start(2, 2, null), b);
    bench.no(start(1, 2, 1), b);
    bench.no(start(2, 1, 1), a, 'ownership/role');
    const entry = bench.yes(start(2, 2, 1), b);
    assert.deepEqual(
      [entry?.lastStarted, entry?.startedBefore, entry?.diskHolder, entry?.phase],
      [2, 1, hostB, 'unsettled']);
  },
  'prepare: control, epoch, another known host that is not cordoned, one at a time': (decide) => {
    const bench = running(decide);
    bench.no(prepare(), a, 'ownership/role');
    bench.no(prepare(), operator, 'ownership/role');
    bench.no(prepare({ epoch: 2 }), control);
    bench.no(prepare({ target: hostA }), control, 'migration/same-host');
    bench.no(prepare({ target: hostName('nowhere') }), control, 'host/unknown');
    bench.no({ ...prepare(), vm: vmName('nobody') } as LedgerEvent, control, 'vm/unknown');
    bench.no(prepare({ migration: 'migrate/other/r1' as MigrationId }), control, 'input/invalid');
    bench.yes({ kind: 'cordon-host', host: hostB, cordoned: true }, control);
    bench.no(prepare(), control, 'host/cordoned');
    bench.yes({ kind: 'cordon-host', host: hostB, cordoned: false }, control);
    bench.yes(prepare(), control);
    bench.repeat(prepare(), control);
    bench.no(prepare({ migration: moveId('r2') }), control, 'migration/open');
  },
  'an ended migration id never opens again': (decide) => {
    const bench = prepared(decide);
    bench.yes(abort, control);
    bench.repeat(abort, control);
    bench.no(prepare(), control);
    bench.no(commit, control);
    bench.yes(prepare({ migration: moveId('r2') }), control);
    bench.no(prepare(), control);
    bench.no(commit, control);
    bench.repeat(abort, control);
    assert.equal(bench.entry().phase, 'preparing');
    assert.equal(bench.state.ended(m)?.end, 'aborted');
  },
  'quiesced and ready: by source and target, signed by them, about this move': (decide) => {
    const bench = prepared(decide);
    bench.no(attest('quiesced', hostA), b, 'ownership/role');
    bench.no(attest('quiesced', hostA), control, 'ownership/role');
    bench.no(attest('ready', hostB), a, 'ownership/role');
    bench.no(attest('quiesced', hostB), a);
    bench.no(attest('ready', hostA), b);
    const good = attest('quiesced', hostA) as Extract<LedgerEvent, { kind: 'quiesced' }>;
    bench.no({ ...good, record: { ...good.record, digest: 'd2' } }, a);
    bench.no({ ...good, record: { ...good.record, signature: '' } }, a);
    bench.no({ ...good, epoch: 2 }, a);
    bench.no(attest('quiesced', hostA, { epoch: 2 }), a);
    bench.no({ ...good, record: record({ migration: moveId('r9'), epoch: 1 }, hostKey(hostA).privateKey) }, a);
    bench.no(attest('quiesced', hostA, { ioSequence: [] }), a);
    bench.yes(good, a);
    bench.repeat(good, a);
    bench.no(attest('quiesced', hostA, { digest: 'd2' }), a);
  },
  'ready equals quiesced in everything, whichever comes first': (decide) => {
    const different: Partial<TransferRecord>[] = [
      { digest: 'd2' }, { ioSequence: [8] }, { missingPageCount: 1, missingDigest: 'x' },
    ];
    for (const over of different) {
      const bench = prepared(decide, { postCopyAllowed: true });
      bench.yes(attest('quiesced', hostA), a);
      bench.no(attest('ready', hostB, over), b);
      bench.no(commit, control);
      const reversed = prepared(decide, { postCopyAllowed: true });
      reversed.yes(attest('ready', hostB), b);
      reversed.no(attest('quiesced', hostA, over), a);
      reversed.no(commit, control);
    }
  },
  'missing pages need the consent given with prepare': (decide) => {
    const missing = { missingPageCount: 3, missingDigest: 'x' };
    prepared(decide).no(attest('quiesced', hostA, missing), a);
    const bench = prepared(decide, { postCopyAllowed: true });
    bench.no(attest('quiesced', hostA, { missingPageCount: 3 }), a);
    bench.no(attest('quiesced', hostA, { missingDigest: 'x' }), a);
    bench.yes(attest('quiesced', hostA, missing), a);
  },
  'commit: both records, right epoch, control or target': (decide) => {
    const bench = prepared(decide);
    bench.no(commit, control);
    bench.yes(attest('quiesced', hostA), a);
    bench.no(commit, control);
    bench.yes(attest('ready', hostB), b);
    bench.no({ ...commit, epoch: 2 }, control);
    bench.no(commit, a, 'ownership/role');
    bench.no(commit, operator, 'ownership/role');
    const entry = bench.yes(commit, control);
    assert.deepEqual(
      [entry?.phase, entry?.epoch, entry?.owner, entry?.previous, entry?.lastStarted],
      ['unsettled', 2, hostB, hostA, 1]);
    bench.repeat(commit, control);
    bench.repeat(commit, b);
    bench.no(abort, control);
    bench.no(abort, a);
  },
  'commit by the target: at once when delegated, else after its patience': (decide) => {
    attested(decide).yes(commit, b);
    const bench = attested(decide, { commitDelegated: false });
    bench.no(commit, b, 'ownership/role');
    bench.wallMs += 1_999;
    bench.no(commit, b, 'ownership/role');
    bench.wallMs += 1;
    bench.yes(commit, b);
  },
  'abort: control any time, the source before quiesced or after its patience': (decide) => {
    attested(decide).yes(abort, control);
    prepared(decide).yes(abort, a);
    prepared(decide).no(abort, b, 'ownership/role');
    prepared(decide).no({ ...abort, epoch: 2 }, control);
    const bench = prepared(decide);
    bench.yes(attest('quiesced', hostA), a);
    bench.no(abort, a, 'ownership/role');
    bench.wallMs += 1_999;
    bench.no(abort, a, 'ownership/role');
    bench.wallMs += 1;
    bench.yes(abort, a);
    assert.deepEqual([bench.entry().phase, bench.entry().epoch], ['owned', 1]);
    const ready = attested(decide);
    ready.no(abort, a, 'ownership/role');
    ready.wallMs += 2_000;
    ready.yes(abort, a);
  },
  'revert: only before the start; the source gets a new epoch and its image': (decide) => {
    const bench = committed(decide);
    bench.no(revert, b, 'ownership/role');
    bench.no({ ...revert, epoch: 1 }, control);
    const entry = bench.yes(revert, a);
    assert.deepEqual([entry?.phase, entry?.epoch, entry?.owner, entry?.previous], ['owned', 3, hostA, hostB]);
    bench.repeat(revert, control);
    bench.no(start(2, 2, 1), b, 'ownership/role');
    bench.no(commit, control);
    bench.yes(start(3, 1, 1), a);
    const started = committed(decide);
    started.yes(start(2, 2, 1), b);
    started.no(revert, control);
    started.no(revert, a);
  },
  'declined: signed by the target, for its incarnation; then as if never started': (decide) => {
    const bench = committed(decide);
    bench.no(declined(2), b);
    bench.yes(start(2, 2, 1), b);
    bench.no(declined(2), a, 'ownership/role');
    bench.no(declined(2), control, 'ownership/role');
    bench.no(declined(3), b);
    bench.no({ ...declined(2), signature: 'AAAA' } as LedgerEvent, b);
    const entry = bench.yes(declined(2), b);
    assert.deepEqual([entry?.lastStarted, entry?.diskHolder, entry?.startedBy], [1, hostA, null]);
    bench.repeat(declined(2), b);
    bench.no(settle, control);
    // A start that was on its way when the VMM died.
    bench.no(start(2, 2, 1), b);
    bench.yes(revert, control);
    bench.repeat(declined(2), b);
    bench.yes(start(3, 1, 1), a);
  },
  'settle: started, control; the target after a limit; nothing takes it back': (decide) => {
    const bench = committed(decide);
    bench.no(settle, control);
    bench.yes(start(2, 2, 1), b);
    bench.no(settle, a, 'ownership/role');
    bench.no(settle, b, 'ownership/role');
    bench.no({ ...settle, epoch: 1 }, control);
    bench.wallMs += 30_000;
    bench.yes(settle, b);
    bench.repeat(settle, control);
    bench.no(revert, control);
    bench.no(declined(2), b);
    bench.no(abort, control);
    assert.equal(bench.state.ended(m)?.end, 'committed');
  },
  'settle: with missing pages only when none is missing any more': (decide) => {
    const bench = prepared(decide, { postCopyAllowed: true });
    const missing = { missingPageCount: 3, missingDigest: 'x' };
    bench.yes(attest('quiesced', hostA, missing), a);
    bench.yes(attest('ready', hostB, missing), b);
    bench.yes(commit, b);
    bench.yes(start(2, 2, 1), b);
    bench.no(settle, control);
    bench.no({ ...settle, missingPageCount: 1 }, control);
    bench.yes({ ...settle, missingPageCount: 0 }, control);
  },
  'restart: the owner, for the incarnation that started; a cold start under a new epoch': (decide) => {
    const bench = running(decide);
    const restart: LedgerEvent = { kind: 'restart', vm, epoch: 1, incarnation: vmm(1) };
    bench.no(restart, b, 'ownership/role');
    bench.no({ ...restart, epoch: 2 }, a);
    bench.no({ ...restart, incarnation: vmm(2) }, a);
    const entry = bench.yes(restart, a);
    assert.deepEqual([entry?.phase, entry?.epoch, entry?.owner], ['owned', 2, hostA]);
    bench.repeat(restart, a);
    bench.yes(start(2, 2, null), a);
    prepared(decide).no(restart, a, 'migration/open');
    const moved = committed(decide);
    moved.no({ ...restart, epoch: 2, incarnation: vmm(2) }, b);
    moved.yes(start(2, 2, 1), b);
    moved.yes({ ...restart, epoch: 2, incarnation: vmm(2) }, b);
    assert.equal(moved.state.ended(m)?.end, 'committed');
    moved.yes(start(3, 3, null), b);
  },
  'failover: only to the disk, only after the lease or with a fence proof': (decide) => {
    const bench = running(decide, { failover: 'automatic' });
    bench.no(failover(1, hostA, null), a, 'ownership/role');
    bench.no(failover(1, hostA, null), control, 'ownership/lease');
    bench.no(failover(1, hostA, ' '), control, 'ownership/lease');
    bench.steadyMs += 13_120;
    bench.no(failover(1, hostA, null), control, 'ownership/lease');
    bench.steadyMs += 1;
    bench.no(failover(2, hostA, null), control);
    bench.no(failover(1, hostB, null), control);
    bench.no(failover(1, hostB, 'power is off'), operator);
    bench.yes(failover(1, hostA, null), control);
    bench.repeat(failover(1, hostA, null), control);
    bench.no(failover(2, hostA, null), control, 'ownership/lease');
    assert.deepEqual([bench.entry().phase, bench.entry().epoch], ['owned', 2]);
  },
  'renew: a frozen source has a lease in the epoch of its commit, which delays no failover': (decide) => {
    const frozen = { kind: 'renew', vm, epoch: 1, frozen: true } as const;
    const bench = running(decide, { failover: 'automatic' });
    bench.yes(prepare(), control);
    bench.yes(attest('quiesced', hostA), a);
    bench.yes(attest('ready', hostB), b);
    bench.no(frozen, a);
    bench.yes(commit, b);
    bench.no({ kind: 'renew', vm, epoch: 1 }, a, 'ownership/role');
    bench.no(frozen, b, 'ownership/role');
    bench.no({ ...frozen, epoch: 2 }, a);
    bench.yes(frozen, a);
    bench.yes(start(2, 2, 1), b);
    bench.yes(settle, control);
    bench.steadyMs += 14_000;
    bench.yes(frozen, a);
    bench.yes(failover(2, hostB, null), control);
    bench.no(frozen, a);

    const reverted = committed(decide);
    reverted.yes(revert, control);
    reverted.no(frozen, a);
    // A failover also raises the epoch by one, but the old VMM may still be running.
    const failedOver = prepared(decide);
    failedOver.yes(failover(1, hostA, 'power is off'), operator);
    failedOver.no(frozen, a);
  },
  'failover: a renewed lease protects, the silence of others never counts': (decide) => {
    const bench = running(decide, { failover: 'automatic' });
    bench.steadyMs += 13_000;
    bench.no({ kind: 'renew', vm, epoch: 2 }, a);
    bench.no({ kind: 'renew', vm, epoch: 1 }, b, 'ownership/role');
    bench.yes({ kind: 'renew', vm, epoch: 1 }, a);
    bench.steadyMs += 13_000;
    bench.no(failover(1, hostA, null), control, 'ownership/lease');
    const unbound = running(decide);
    unbound.steadyMs += 1e9;
    unbound.no(failover(1, hostA, null), control);
    unbound.yes(failover(1, hostA, 'power is off'), operator);
  },
  'failover: on shared volumes to any host, where only a cold start is taken': (decide) => {
    const bench = running(decide, { failover: 'automatic', disks: [sharedDisk] });
    bench.no(failover(1, hostB, null), control, 'ownership/lease');
    bench.steadyMs += 13_121;
    bench.no(failover(1, hostName('nowhere'), null), control, 'host/unknown');
    bench.yes(failover(1, hostB, null), control);
    bench.repeat(failover(1, hostB, null), control);
    bench.no(failover(1, hostA, null), control);
    assert.deepEqual([bench.entry().owner, bench.entry().previous], [hostB, hostA]);
    bench.no(start(1, 1, 1), a, 'ownership/role');
    bench.no(start(2, 2, 1), b);
    bench.yes(start(2, 2, null), b);
    assert.equal(bench.entry().diskHolder, hostB);
    const mixed = running(decide, { failover: 'automatic', disks: [sharedDisk, localDisk] });
    mixed.steadyMs += 13_121;
    mixed.no(failover(1, hostB, null), control);
    const firmware = running(decide, {
      failover: 'automatic', disks: [sharedDisk],
      boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: null },
    });
    firmware.steadyMs += 13_121;
    firmware.no(failover(1, hostB, null), control);
  },
  'sites: only what another site can start is known to it, under epochs above all before': (decide) => {
    const bench = created(decide);
    const toSites = (epoch: number, over: Partial<VmSpec> = {}): LedgerEvent => ({
      kind: 'create', vm: vmName('web'), host: hostA, site: { vm: siteVm('a' as SiteName, vmName('web')), epoch },
      spec: spec({ name: vmName('web'), failover: 'automatic', disks: [sharedDisk], ...over }),
    });
    bench.no(toSites(3, { disks: [localDisk] }), control);
    bench.no(toSites(3, { failover: 'none' }), control);
    const entry = bench.yes(toSites(3), control);
    assert.deepEqual([entry?.epoch, entry?.owner], [firstEpochOf(3), hostA]);
    bench.repeat(toSites(3), control);
    bench.no(toSites(4), control, 'vm/exists');
  },
  "sites: no host's lease outlives its site's, and what the site has lost is no host's": (decide) => {
    const bench = created(decide);
    const web = vmName('web');
    const tenure = (epoch: number): LedgerEvent => ({
      kind: 'create', vm: web, host: hostA, site: { vm: siteVm('a' as SiteName, web), epoch },
      spec: spec({ name: vmName('web'), failover: 'automatic', disks: [sharedDisk] }),
    });
    const epoch = firstEpochOf(1);
    bench.yes(tenure(1), control);
    const renew = { kind: 'renew', vm: web, epoch } as const;
    bench.no(renew, a, 'ownership/lease');
    for (const [siteLeaseMs, leaseMs] of [[30_000, 12_000], [700.9, 700]] as const) {
      bench.siteLeaseMs = siteLeaseMs;
      const verdict = bench.ask(renew, a);
      assert.equal(verdict.accepted ? verdict.leaseTtlMs : null, leaseMs);
    }
    const cede = { kind: 'cede', vm: web, epoch } as const;
    bench.no(cede, operator, 'ownership/role');
    bench.no({ ...cede, vm, epoch: 1 }, ledgerItself);
    assert.equal(bench.yes(cede, ledgerItself)?.owner, null);
    bench.no(renew, a, 'vm/unknown');
    bench.no({ kind: 'started', vm: web, epoch, incarnation: vmm(1), imageStamp: null }, a, 'vm/unknown');
    // Its last host may not have heard of it.
    bench.no(tenure(2), control, 'ownership/lease');
    bench.steadyMs += 13_121;
    assert.equal(bench.yes(tenure(2), control)?.epoch, firstEpochOf(2));
  },
  'sites: a VM that runs comes under them and leaves them, and who is late undoes nothing': (decide) => {
    const bench = created(decide);
    const web = vmName('web');
    const of = siteVm('a' as SiteName, web);
    const forSites = spec({ name: web, failover: 'automatic', disks: [sharedDisk] });
    const { epoch } = bench.yes({ kind: 'create', vm: web, host: hostA, spec: forSites }, control)!;
    const share = (naming: number, siteEpoch: number | null = 3): LedgerEvent => ({
      kind: 'share', vm: web, epoch, naming, site: siteEpoch === null ? null : { vm: of, epoch: siteEpoch } });
    bench.no(share(1), operator, 'ownership/role');
    bench.no({ ...share(1), vm, epoch: 1 } as LedgerEvent, control);
    assert.deepEqual(bench.yes(share(1), control)?.site, { vm: of, epoch: 3 });
    bench.repeat(share(1), control);
    bench.no(share(2, 4), control);
    // From now on its host's lease ends with the site's, which has none.
    bench.no({ kind: 'renew', vm: web, epoch }, a, 'ownership/lease');
    bench.yes(share(3), control);
    // Recovery sites are being named for the third time.
    bench.no(share(2, null), control);
    const alone = bench.yes(share(3, null), control);
    assert.deepEqual([alone?.site, alone?.naming, alone?.knownAs, alone?.epoch], [undefined, undefined, of, epoch]);
    bench.repeat(share(3, null), control);
    bench.yes({ kind: 'renew', vm: web, epoch }, a);
  },
  'sites: a VM of another site is expected, taken over, and let go of when no host may run it': (decide) => {
    const bench = created(decide);
    const web = vmName('web');
    const of = siteVm('b' as SiteName, web);
    const forSites = spec({ name: web, failover: 'automatic', disks: [sharedDisk] });
    const expected = { kind: 'expect', vm: web, of, spec: forSites } as const;
    const begun = (epoch: number, more: object = {}): LedgerEvent =>
      ({ kind: 'create', vm: web, host: hostA, spec: forSites, site: { vm: of, epoch }, ...more });
    bench.no(expected, a, 'ownership/role');
    bench.no({ ...expected, vm }, operator, 'vm/exists');
    bench.no({ ...expected, spec: spec({ name: web }) }, operator);
    assert.equal(bench.yes(expected, operator)?.owner, null);
    bench.repeat(expected, control);
    bench.no({ ...expected, of: siteVm('c' as SiteName, web) }, operator, 'vm/exists');
    bench.steadyMs += 13_121;
    bench.no({ kind: 'create', vm: web, host: hostA, spec: forSites }, control, 'vm/exists');
    const { epoch, desired } = bench.yes(begun(2), control)!;
    assert.equal(desired, 'running');
    bench.no({ kind: 'delete', vm: web, epoch }, operator, 'ownership/role');
    const letGo = { kind: 'cede', vm: web, epoch } as const;
    bench.no(letGo, control);
    bench.yes({ kind: 'desire', vm: web, epoch, desired: 'stopped' }, control);
    bench.no(letGo, control, 'ownership/lease');
    bench.steadyMs += 13_121;
    assert.deepEqual([bench.yes(letGo, control)].map((entry) => [entry?.owner, entry?.desired]), [[null, 'running']]);
    bench.no(begun(2), control);
    bench.yes({ kind: 'delete', vm: web, epoch }, operator);
    const next = { vm: web, epoch: bench.yes(begun(3), control)!.epoch };
    bench.yes({ kind: 'desire', ...next, desired: 'running' }, control);
    bench.yes({ kind: 'started', ...next, incarnation: vmm(1), imageStamp: null }, a);
    bench.yes({ kind: 'desire', ...next, desired: 'stopped' }, control);
    bench.yes({ kind: 'delete', ...next }, control);
    // Its host may not have heard of that, and what is expected may be offered to other sites.
    bench.no(expected, control, 'ownership/lease');
    bench.steadyMs += 13_121;
    bench.yes(expected, control);
  },
  'sites: a VM that leaves alive is given to nobody until the group has said whose it is': (decide) => {
    const of = siteVm('a' as SiteName, vm);
    const [epoch, later] = [firstEpochOf(1), firstEpochOf(2)];
    const far = { site: 'b' as SiteName, address: '192.0.2.9', port: 7401 };
    const leaving = (migration = m) => prepare({ migration, epoch, far, target: hostName('far') });
    const alone = running(decide, { failover: 'automatic', disks: [sharedDisk] });
    alone.no(prepare({ far, target: hostName('far') }), control);
    const begun = (): Bench => {
      const bench = new Bench(decide);
      bench.yes(joinHost(hostA), a);
      bench.yes(joinHost(hostB), b);
      bench.yes({ kind: 'create', vm, host: hostA, site: { vm: of, epoch: 1 },
        spec: spec({ failover: 'automatic', disks: [sharedDisk] }) }, control);
      bench.yes({ kind: 'desire', vm, epoch, desired: 'running' }, control);
      bench.yes(start(epoch, 1, null), a);
      bench.no(prepare({ epoch, far, target: hostName('far'), postCopyAllowed: true }), control);
      // No lease would stop a copy in a cloud when another site takes the VM over.
      bench.no({ kind: 'cloud-open', vm, epoch, migration: m, run: 'r1', to: 'aws:us-east-1', repository: 'hub' }, control);
      bench.yes(leaving(), control);
      return bench;
    };
    const back = { kind: 'given', vm, epoch, site: { vm: of, epoch: 2 } } as const;
    const kept = begun();
    // Nothing was signed for the other site.
    assert.equal(kept.yes({ ...abort, epoch }, a)?.phase, 'owned');
    const bench = begun();
    bench.no(back, ledgerItself);
    bench.yes(attest('quiesced', hostA, { epoch, ioSequence: [] }), a);
    bench.steadyMs += 13_121;
    bench.no(failover(epoch, hostB, null), control, 'migration/open');
    bench.no(failover(epoch, hostB, 'fenced'), control, 'migration/open');
    assert.equal(bench.yes({ ...abort, epoch }, control)?.phase, 'preparing');
    bench.repeat({ ...abort, epoch }, control);
    bench.no(start(epoch, 1, epoch), a);
    bench.no(back, control, 'ownership/role');
    const entry = bench.yes(back, ledgerItself);
    assert.deepEqual([entry?.owner, entry?.phase, entry?.epoch], [hostA, 'owned', later]);
    assert.equal(bench.state.ended(m)?.end, 'aborted');
    bench.yes(start(later, 1, epoch), a);
    const gone = begun();
    gone.yes(attest('quiesced', hostA, { epoch, ioSequence: [] }), a);
    assert.equal(gone.yes({ kind: 'cede', vm, epoch }, ledgerItself)?.owner, null);
    assert.equal(gone.state.ended(m)?.end, 'committed');
  },
  'sites: a VM that comes alive starts by the word of the group, in the VMM that has it': (decide) => {
    const bench = new Bench(decide);
    bench.yes(joinHost(hostA), a);
    bench.yes(joinHost(hostB), b);
    const of = siteVm('a' as SiteName, vm);
    const forSites = spec({ failover: 'automatic', disks: [sharedDisk] });
    bench.yes({ kind: 'expect', vm, of, spec: forSites }, operator);
    const arrival = { incarnation: vmm(2), quiesced: 'signed' };
    const come = prepare({ epoch: 0, siteEpoch: 4 });
    const ready = { ...attest('ready', hostB, { epoch: firstEpochOf(4), ioSequence: [] }), arrival } as LedgerEvent;
    const given = { kind: 'given', vm, epoch: 0, site: { vm: of, epoch: 5 } } as const;
    bench.no(come, control, 'ownership/role');
    bench.no(come, a, 'ownership/role');
    bench.no(ready, b, 'ownership/role');
    bench.no(prepare({ epoch: 0 }), b, 'input/invalid');
    bench.yes(come, b);
    bench.repeat(come, b);
    bench.no(given, ledgerItself);
    bench.yes({ ...abort, epoch: 0 }, b);
    bench.no(come, b);
    const next = moveId('r2');
    const again = prepare({ epoch: 0, siteEpoch: 4, migration: next });
    bench.yes(again, b);
    // Whoever was to bring it may be gone.
    bench.yes({ kind: 'delete', vm, epoch: 0 }, operator);
    bench.yes({ kind: 'expect', vm, of, spec: forSites }, operator);
    bench.yes(again, b);
    bench.no(attest('ready', hostB, { ioSequence: [] }, next), b);
    const whole = { ...attest('ready', hostB, { epoch: firstEpochOf(4), ioSequence: [] }, next), arrival } as LedgerEvent;
    bench.yes(whole, b);
    bench.repeat(whole, b);
    bench.no(prepare({ epoch: 0, siteEpoch: 4, migration: moveId('r3') }), b, 'migration/open');
    bench.no({ ...abort, epoch: 0, migration: next }, b, 'ownership/role');
    bench.no({ ...given, site: { ...given.site, vm: siteVm('c' as SiteName, vm) } }, ledgerItself);
    const epoch = firstEpochOf(5);
    const entry = bench.yes(given, ledgerItself);
    assert.deepEqual([entry?.owner, entry?.phase, entry?.epoch, entry?.lastStarted, entry?.startedBy],
      [hostB, 'unsettled', epoch, epoch, vmm(2)]);
    bench.repeat(given, ledgerItself);
    bench.no(start(epoch, 3, null), b);
    bench.repeat(start(epoch, 2, epoch - 1), b);
    bench.no({ kind: 'revert', vm, migration: next, epoch, reason: 'test' }, control);
    bench.yes({ kind: 'settle', vm, migration: next, epoch }, b);
  },
  'a move counts the disks that it copies, and no shared one': (decide) => {
    const bench = running(decide, { disks: [sharedDisk, localDisk] });
    bench.yes(prepare(), control);
    bench.no(attest('quiesced', hostA, { ioSequence: [0, 0] }), a);
    bench.yes(attest('quiesced', hostA, { ioSequence: [4] }), a);
  },
  'failover: an open move ends as its phase says': (decide) => {
    const preparing = attested(decide);
    preparing.yes(failover(1, hostA, 'fenced'), control);
    assert.equal(preparing.state.ended(m)?.end, 'aborted');
    preparing.no(commit, control);
    const unstarted = committed(decide);
    unstarted.no(failover(2, hostB, 'fenced'), control);
    unstarted.yes(failover(2, hostA, 'fenced'), control);
    assert.equal(unstarted.state.ended(m)?.end, 'reverted');
    const started = committed(decide);
    started.yes(start(2, 2, 1), b);
    started.no(failover(2, hostA, 'fenced'), control);
    started.yes(failover(2, hostB, 'fenced'), control);
    assert.equal(started.state.ended(m)?.end, 'committed');
    assert.equal(started.entry().epoch, 3);
  },
  'offline: only a stopped VM, no start meanwhile, and one Commit moves owner and disk': (decide) => {
    const bench = running(decide);
    const desire = (desired: 'running' | 'stopped', epoch = 1): LedgerEvent => ({ kind: 'desire', vm, epoch, desired });
    const offlineCommit = { ...commit, offline: true } as const;
    bench.no(prepare({ offline: true }), control);
    bench.yes(desire('stopped'), control);
    bench.no(prepare({ offline: true, far: { site: 'b' as SiteName, address: '198.18.0.9', port: 1 } }), control);
    bench.yes(prepare({ offline: true }), control);
    bench.no(desire('running'), control, 'migration/open');
    bench.yes(attest('quiesced', hostA), a);
    bench.no(offlineCommit, b);
    bench.no(attest('ready', hostB, { digest: 'other' }), b);
    bench.yes(attest('ready', hostB), b);
    bench.no(commit, b);
    const { phase, epoch, owner, diskHolder, desired, lastStarted } = bench.yes(offlineCommit, b)!;
    assert.deepEqual({ phase, epoch, owner, diskHolder, desired, lastStarted },
      { phase: 'owned', epoch: 2, owner: hostB, diskHolder: hostB, desired: 'stopped', lastStarted: 1 });
    assert.equal(bench.state.ended(m)?.end, 'committed');
    bench.repeat(offlineCommit, b);
    bench.no(abort, control);
    bench.no(revert, control);
    bench.yes(desire('running', 2), control);
    bench.no(start(2, 2, null), a, 'ownership/role');
    bench.yes(start(2, 2, null), b);
    assert.equal(bench.yes(prepare({ migration: moveId('r2'), epoch: 2, target: hostA }), control)?.offline, undefined);
  },
  'offline: an abort leaves the VM startable on its source, and a live migration has no offline Commit': (decide) => {
    const bench = created(decide);
    bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'stopped' }, control);
    bench.yes(prepare({ offline: true }), control);
    bench.yes(attest('quiesced', hostA), a);
    bench.yes(attest('ready', hostB), b);
    assert.equal(bench.yes(abort, control)?.diskHolder, hostA);
    bench.no({ ...commit, offline: true }, b);
    bench.yes({ kind: 'desire', vm, epoch: 1, desired: 'running' }, control);
    bench.yes(start(1, 1, null), a);
    attested(decide).no({ ...commit, offline: true }, b);
  },
  'hosts: none is removed while it owns a VM, holds its disks or takes part in a migration': (decide) => {
    const remove = (host: HostName): LedgerEvent => ({ kind: 'remove-host', host });
    running(decide).no(remove(hostA), operator, 'host/in-use');
    for (const host of [hostA, hostB]) {
      prepared(decide).no(remove(host), operator, 'host/in-use');
      committed(decide).no(remove(host), operator, 'host/in-use');
    }
    const bench = committed(decide);
    bench.yes(start(2, 2, 1), b);
    bench.no(remove(hostA), operator, 'host/in-use');
    bench.yes(settle, control);
    bench.no(remove(hostA), a, 'ownership/role');
    bench.no(remove(hostName('nowhere')), operator, 'host/unknown');
    bench.yes(remove(hostA), operator);
    bench.repeat(remove(hostA), operator);
    const shared = running(decide, { disks: [sharedDisk] });
    shared.yes(failover(1, hostB, 'fenced'), control);
    shared.yes(remove(hostA), operator);
    shared.no(failover(2, hostA, 'fenced'), control, 'host/unknown');
  },
  'hosts: a removed one gets no VM and cannot join, with any key, until it is readmitted': (decide) => {
    const bench = running(decide);
    bench.yes({ kind: 'remove-host', host: hostB }, operator);
    const restored = LedgerState.restore(JSON.parse(JSON.stringify(bench.state.store())), 0);
    assert.deepEqual(restored.activeHosts().map(({ facts }) => facts.name), [hostA]);
    bench.no(joinHost(hostB), b, 'host/removed');
    bench.no({ ...joinHost(hostB), publicKeyPem: hostKey('other').publicKeyPem } as LedgerEvent, b, 'host/removed');
    bench.no(prepare(), control, 'host/unknown');
    bench.no({ kind: 'cordon-host', host: hostB, cordoned: false }, operator, 'host/unknown');
    bench.no({ kind: 'readmit-host', host: hostB }, b, 'ownership/role');
    bench.yes({ kind: 'readmit-host', host: hostB }, operator);
    bench.repeat({ kind: 'readmit-host', host: hostB }, operator);
    bench.repeat(joinHost(hostB), b);
    bench.no(prepare(), control, 'host/cordoned');
  },
  'hosts: settings change by compare-and-set, and a new host gets the flags that all share': (decide) => {
    const bench = created(decide);
    const configure = (host: typeof hostA, set: Record<string, string | null>, expect = {}): LedgerEvent =>
      ({ kind: 'configure-host', host, set, expect });
    const settings = { 'flag.quic': 'off', 'flag.filler': 'off', 'rollout': 'one' };
    bench.no(configure(hostA, settings), a, 'ownership/role');
    bench.no(configure(hostName('nowhere'), settings), operator, 'host/unknown');
    bench.yes(configure(hostA, settings, { rollout: null }), control);
    bench.repeat(configure(hostA, settings, { rollout: null }), control);
    bench.no(configure(hostA, { rollout: 'two' }, { rollout: null }), control, 'ownership/refused');
    bench.yes({ ...joinHost(hostA), publicKeyPem: hostKey('other').publicKeyPem } as LedgerEvent, a);
    assert.deepEqual(bench.state.host(hostA)?.settings, settings);
    for (const { facts } of bench.state.activeHosts().slice(1)) {
      bench.yes(configure(hostName(facts.name), { 'flag.quic': 'off', 'rollout': 'one' }), operator);
    }
    bench.yes(joinHost(hostName('late')), operator);
    assert.deepEqual(bench.state.host(hostName('late'))?.settings, { 'flag.quic': 'off' });
  },
  'hosts: a host joins as itself, with an Ed25519 key': (decide) => {
    const bench = created(decide);
    bench.repeat(joinHost(hostA), a);
    bench.no(joinHost(hostA), b, 'ownership/role');
    bench.no({ ...joinHost(hostA), publicKeyPem: 'x' } as LedgerEvent, a, 'input/invalid');
    bench.no({ kind: 'cordon-host', host: hostA, cordoned: true }, a, 'ownership/role');
    bench.no({ kind: 'cordon-host', host: hostName('nowhere'), cordoned: true }, operator, 'host/unknown');
    bench.yes({ kind: 'cordon-host', host: hostA, cordoned: true }, operator);
    bench.repeat({ kind: 'cordon-host', host: hostA, cordoned: true }, control);
    bench.yes({ ...joinHost(hostA), publicKeyPem: hostKey('other').publicKeyPem } as LedgerEvent, a);
    assert.equal(bench.state.host(hostA)?.cordoned, true);
  },
};
