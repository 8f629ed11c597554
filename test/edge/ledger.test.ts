/** Edge hosts against a served ledger: pending commands, polls, reports and what a host may see. */
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { edgeFeature } from '../../contracts/edge/host.ts';
import { journalLimits } from '../../contracts/edge/journal.ts';
import type { Identity } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger, LedgerEvent, VmEntry } from '../../contracts/ownership.ts';
import { LedgerLink } from '../../runners/edge/ledger-link.ts';
import { eventsOfBoot } from '../../runners/edge/local-autonomy.ts';
import { Spool } from '../../runners/edge/spool.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { verifyLedger } from '../../runners/group/ledger-log/verify.ts';
import {
  asHost, control, facts, hostA, hostB, hostKey, moveId, must, record, runningVm, servedLedger,
  silent, vm, vmm, type ServedLedger,
} from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ada' };
const secret = '#cloud-config\npassword: hunter2\n';
let served: ServedLedger;
const as = (identity: Identity) => served.as(identity) as Ledger & LedgerKeeping;
const edge = () => as(asHost(hostA));
const propose = async (by: Ledger, event: LedgerEvent) => (await by.propose([event]))[0];
const entry = async (): Promise<VmEntry> => await as(control).readVm(vm) as VmEntry;
const defer = (command: 'start' | 'stop' | 'delete'): LedgerEvent =>
  ({ kind: 'defer', vm, host: hostA, command, desired: command === 'start' ? 'running' : 'stopped' });
const deferred = async (command: 'start' | 'stop' | 'delete'): Promise<number> =>
  (await must(as(control).propose([defer(command)])))?.pending?.index ?? NaN;
const prepare: LedgerEvent = {
  kind: 'prepare', vm, epoch: 1, migration: moveId('m'), target: hostB, postCopyAllowed: false,
  commitDelegated: true,
};

beforeEach(async () => {
  served = await servedLedger([control, operator, asHost(hostA), asHost(hostB)]);
  await runningVm(served, {
    autonomy: 'local', boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: secret } });
  await must(edge().propose([{ kind: 'join-host', publicKeyPem: hostKey(hostA).publicKeyPem,
    facts: { ...facts(hostA), features: [edgeFeature] } }]));
});
afterEach(async () => {
  const { problems } = await verifyLedger(await directoryStorage(join(served.dir, 'state')));
  await served.close();
  expect(problems).toEqual([]);
});

describe('a pending command', () => {
  it('is replaced by a later one, which a late confirmation does not clear', async () => {
    const stop = await deferred('stop');
    const start = await deferred('start');
    await must(edge().propose([{ kind: 'applied', vm, index: stop }]));
    expect(await entry()).toMatchObject({ desired: 'running', pending: { command: 'start' } });
    await must(edge().propose([{ kind: 'applied', vm, index: start }]));
    expect((await entry()).pending).toBeUndefined();
  });

  it('blocks a migration, and outranks a shutdown that the host reports late', async () => {
    await deferred('start');
    expect(await propose(as(control), prepare)).toMatchObject({ accepted: false });
    expect(await propose(edge(), { kind: 'desire', vm, epoch: 1, desired: 'stopped' }))
      .toMatchObject({ accepted: false });
  });

  it('is made only by control and confirmed only by the owner', async () => {
    expect(await propose(edge(), defer('stop'))).toMatchObject({ code: 'ownership/role' });
    const index = await deferred('delete');
    expect(await propose(as(asHost(hostB)), { kind: 'applied', vm, index }))
      .toMatchObject({ code: 'ownership/role' });
  });

  it('keeps its failure', async () => {
    const failure = { code: 'disk/full', detail: 'no room' } as const;
    await must(edge().propose([{ kind: 'applied', vm, index: await deferred('delete'), failure }]));
    expect((await entry()).pending).toMatchObject({ command: 'delete', failure });
  });

  it('to delete is final, and frees the name only when the host confirms it', async () => {
    const index = await deferred('delete');
    const { spec } = await entry();
    const again: LedgerEvent = { kind: 'create', vm, host: hostB, spec };
    for (const event of [
      defer('start'), defer('stop'), { kind: 'desire', vm, epoch: 1, desired: 'running' }, again,
    ] as const) expect(await propose(as(control), event)).toMatchObject({ accepted: false });
    await must(edge().propose([{ kind: 'applied', vm, index }]));
    expect(await must(as(control).propose([again]))).not.toHaveProperty('pending');
  });
});

describe('a boot without the ledger', () => {
  it.each([['nothing', []], ['a migration', [prepare]]])(
    'is recorded once, after %s was begun meanwhile', async (_, meanwhile) => {
      for (const event of meanwhile) await must(as(control).propose([event]));
      await must(edge().propose(eventsOfBoot(await entry(), vmm(2))));
      expect(await entry())
        .toMatchObject({ phase: 'owned', epoch: 2, lastStarted: 2, startedBy: vmm(2) });
      expect(eventsOfBoot(await entry(), vmm(2))).toEqual([]);
    });
});

describe('the poll', () => {
  it('returns for a change of the VMs or settings of its host, also after a restart', async () => {
    const first = await edge().pollHost(null);
    expect(first?.entries.map((one) => one.vm)).toEqual([vm]);
    const waiting = edge().pollHost(first?.index ?? null);
    await must(as(control).propose([{ kind: 'cordon-host', host: hostB, cordoned: true }]));
    const index = await deferred('delete');
    expect(await waiting).toMatchObject({ index, entries: [{ pending: { command: 'delete' } }] });
    await must(edge().propose([{ kind: 'applied', vm, index }]));
    await served.restart();
    const last = await edge().pollHost(index);
    expect(last?.entries).toEqual([]);
    const woken = edge().pollHost(last?.index ?? null);
    await must(as(control).propose([{ kind: 'configure-host', host: hostA, set: { a: 'b' } }]));
    expect(await woken).not.toBeNull();
  });
});

describe('the spool', () => {
  const open = (name = 'spool') => Spool.open(join(served.dir, name), silent);
  const report = async (spool: Spool) =>
    must(edge().propose([{ kind: 'report-host', report: await spool.save() }]));
  const journal = () => as(operator).readJournal(hostA);

  it('counts once across repeats, a power cut and a new disk, and counts its overflow', async () => {
    const spool = await open();
    for (let index = 0; index < journalLimits.eventCountMax + 7; index += 1) {
      spool.add({ kind: 'vm-booted', vm, text: 'x'.repeat(1_000) });
    }
    spool.count('uptimeSeconds', 10);
    await report(spool);
    const restarted = await open();
    restarted.count('uptimeSeconds', 5);
    await report(restarted);
    const fresh = await open('other');
    fresh.count('uptimeSeconds', 1);
    fresh.add({ kind: 'runner-started', vm: null, text: '' });
    await report(fresh);
    await report(spool);
    await served.restart();
    const merged = await journal();
    expect(merged?.droppedCount).toBe(7);
    expect(merged?.events.map(({ sequence }) => sequence).slice(-3)).toEqual([206, 207, 1]);
    expect(merged?.usage[0]?.[1].map(([, count]) => count)).toEqual([15, 1]);
    expect(await as(operator).listHosts()).not.toContainEqual(
      expect.objectContaining({ journal: expect.anything() }));
  });

  it('is reported by the link, and emptied', async () => {
    const spool = await open();
    spool.add({ kind: 'vm-booted', vm, text: '' });
    const link = new LedgerLink({ ledger: edge(), spool, log: silent, onEntries: () => undefined });
    void link.run();
    await expect.poll(() => link.isConnected && !spool.hasEvents, { timeout: 20_000 }).toBe(true);
    link.close();
    expect((await journal())?.events.map(({ kind }) => kind)).toEqual(['vm-booted', 'connected']);
  });
});

describe('a host', () => {
  it('gets cloud-init data only while a migration is open', async () => {
    const target = as(asHost(hostB));
    const seenBy = async (host: Ledger) => JSON.stringify(await host.readVm(vm));
    await must(as(control).propose([prepare]));
    expect(await seenBy(target)).toContain('hunter2');
    await must(as(control).propose([{ kind: 'abort', vm, epoch: 1, migration: moveId('m'), reason: 'cancelled' }]));
    expect(await seenBy(target)).not.toContain('hunter2');

    const move = { epoch: 1, migration: moveId('again') };
    await must(as(control).propose([{ ...prepare, ...move }]));
    await must(edge().propose([{ kind: 'quiesced', vm, ...move, record: record(move, hostKey(hostA).privateKey) }]));
    await must(target.propose([
      { kind: 'ready', vm, ...move, record: record(move, hostKey(hostB).privateKey) },
      { kind: 'commit', vm, ...move },
      { kind: 'started', vm, epoch: 2, incarnation: vmm(2), imageStamp: 1 },
    ]));
    expect(await seenBy(edge())).toContain('hunter2');
    await must(as(control).propose([{ kind: 'settle', vm, ...move, epoch: 2 }]));
    expect(await seenBy(edge())).not.toContain('hunter2');
    expect(await seenBy(target)).toContain('hunter2');
  });

  it("gets no cloud-init data of another host's VM, nor any journal", async () => {
    const other = as(asHost(hostB));
    const watch = other.watchVm(vm, new AbortController().signal)[Symbol.asyncIterator]();
    const seen = await Promise.all([other.readVm(vm), other.listVms(), watch.next(),
      propose(other, { kind: 'renew', vm, epoch: 1 })]);
    expect(JSON.stringify(seen).match(/"cloudInitUserData":null/g)).toHaveLength(4);
    expect(JSON.stringify(await edge().readVm(vm))).toContain('hunter2');
    await expect(other.readJournal(hostA)).rejects.toMatchObject({ code: 'ownership/role' });
  });
});
