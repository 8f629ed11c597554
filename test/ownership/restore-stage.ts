/** A served ledger that can go back in time, and hosts with the runner's own connection to it. */
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { hostName, migrationId, requestId, vmName } from '../../contracts/identity.ts';
import type { HostName, Identity, VmName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { ReconcileRequest, VmFiles } from '../../contracts/ledger/restore.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { localDisks, type VmSpec } from '../../contracts/runner.ts';
import { backupLedger, restoreEmptyLedger, restoreLedger } from '../../runners/group/ledger-log/backup.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { verifyLedger } from '../../runners/group/ledger-log/verify.ts';
import { HostLedger } from '../../runners/host/ledger/host-ledger.ts';
import { SeenEntries } from '../../runners/host/ledger/seen-entries.ts';
import { proposeUntilAnswered } from '../../runners/host/migration/ledger-steps.ts';
import {
  asHost, control, hostKey, joinHost, record, servedLedger, silent, spec, vmm,
} from '../support/ledger-fixtures.ts';

export const [h1, h2, h3] = [hostName('h1'), hostName('h2'), hostName('h3')];
export const [db, web, old] = [vmName('db'), vmName('web'), vmName('old')];
export const sharedDisk: Partial<VmSpec> = { disks: [{ name: 'root', format: 'raw', sizeBytes: 1 << 20,
  sourceImage: null, volume: { kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.9', port: 7450 } } }] };
const operator: Identity = { role: 'operator', name: 'ada' };
const sleep = (ms: number) => new Promise<void>((done) => { setTimeout(done, ms); });

export type Way = 'unannounced' | 'rolled-back' | 'complete' | 'empty';

export async function restoreStage() {
  const served = await servedLedger([control, operator, ...[h1, h2, h3].map(asHost)]);
  const [stateDir, copy, backup] = ['state', 'copy', 'backup'].map((name) => join(served.dir, name)) as [string, string, string];
  const files = new Map([h1, h2, h3].map((host) => [host, new Map<VmName, VmFiles>()]));
  const runners = new Map<HostName, { joined: HostLedger; seen: SeenEntries }>();
  onTestFinished(async () => {
    for (const { joined } of runners.values()) await joined.ledger.close();
    await served.close();
  });
  let count = 0;
  const ledgerOf = (host: HostName) => runners.get(host)!.joined.ledger;
  const propose = async (ledger: Ledger, ...events: LedgerEvent[]) => {
    const verdict = await proposeUntilAnswered({ ledger, sleep }, events);
    expect(verdict).toMatchObject({ accepted: true });
    return verdict.entry!;
  };
  const stage = {
    served, ledgerOf,
    filesOf: (host: HostName) => files.get(host)!,
    seenBy: (host: HostName) => runners.get(host)!.seen,
    entry: (vm: VmName) => served.core.readVm(vm),
    held: () => [...served.core.state.history.held].sort(),
    byControl: (...events: LedgerEvent[]) => propose(served.as(control), ...events),
    byHost: (host: HostName, ...events: LedgerEvent[]) => propose(ledgerOf(host), ...events),
    reconcile: (request: Partial<ReconcileRequest> = {}) => (served.as(operator) as Ledger & LedgerKeeping)
      .reconcile({ without: [], keep: [], forget: [], ...request }),
    problems: async () => (await verifyLedger(await directoryStorage(stateDir))).problems,

    /** Starts the runners one after another; each has joined when this returns. */
    async up(...hosts: HostName[]) {
      for (const host of hosts) {
        const seen = await SeenEntries.open(join(served.dir, host), host, silent);
        const joined = new HostLedger({
          connection: { address: '127.0.0.1', port: served.server.port, tls: served.files(asHost(host)), revoked: served.revoked },
          files: {
            names: async () => [...stage.filesOf(host).keys()],
            of: async (vm, wantsSpec) => {
              const found = stage.filesOf(host).get(vm);
              return found === undefined ? null : { ...found, spec: wantsSpec ? found.spec : undefined };
            },
          },
          seen, log: silent,
        });
        runners.set(host, { joined, seen });
        await stage.byHost(host, joinHost(host));
      }
    },
    async down(...hosts: HostName[]) {
      for (const host of hosts) await ledgerOf(host).close();
    },

    /** Boots it cold on its owner, as a runner does. */
    async boot(vm: VmName) {
      const { owner, startedBy, lastStarted, epoch: before } = stage.entry(vm)!;
      const { epoch } = lastStarted === before && startedBy !== null
        ? await stage.byHost(owner!, { kind: 'restart', vm, epoch: before, incarnation: startedBy }) : { epoch: before };
      return stage.start(vm, epoch, null);
    },
    async start(vm: VmName, epoch: number, imageStamp: number | null) {
      const [owner, incarnation] = [stage.entry(vm)!.owner!, vmm(count += 1)];
      const entry = await stage.byHost(owner, { kind: 'started', vm, epoch, incarnation, imageStamp });
      stage.filesOf(owner).set(vm, { imageStamp: epoch, incarnation, isRunning: true, createdAtMs: entry.createdAtMs!, spec: entry.spec });
      return entry;
    },
    halt(host: HostName, vm: VmName) {
      stage.filesOf(host).set(vm, { ...stage.filesOf(host).get(vm)!, isRunning: false });
    },
    async create(vm: VmName, host: HostName, over: Partial<VmSpec> = {}) {
      const { epoch } = await stage.byControl({ kind: 'create', vm, host, spec: spec({ name: vm, ...over }) });
      await stage.byControl({ kind: 'desire', vm, epoch, desired: 'running' });
      return stage.boot(vm);
    },
    async remove(vm: VmName) {
      const { owner, epoch } = stage.entry(vm)!;
      await stage.byControl({ kind: 'desire', vm, epoch, desired: 'stopped' }, { kind: 'delete', vm, epoch });
      await ledgerOf(owner!).readVm(vm);
      stage.filesOf(owner!).delete(vm);
    },
    /** Migrates up to the target's start, and returns the rest. */
    async switchOver(vm: VmName, target: HostName, { starts = true } = {}) {
      const { owner, epoch, lastStarted, spec: of } = stage.entry(vm)!;
      const [source, migration] = [owner!, migrationId(vm, requestId(`r${count += 1}`))];
      const step = { vm, migration, epoch };
      const signed = (host: HostName) => record({ migration, epoch, ioSequence: localDisks(of).map(() => 7) }, hostKey(host).privateKey);
      await stage.byControl({ kind: 'prepare', ...step, target, postCopyAllowed: false, commitDelegated: true });
      for (const host of [source, target]) await ledgerOf(host).readVm(vm);
      await stage.byHost(source, { kind: 'quiesced', ...step, record: signed(source) });
      await stage.byHost(target, { kind: 'ready', ...step, record: signed(target) }, { kind: 'commit', ...step });
      if (starts) await stage.start(vm, epoch + 1, lastStarted);
      else await ledgerOf(source).readVm(vm);
      return async () => {
        await stage.byControl({ kind: 'settle', ...step, epoch: epoch + 1 });
        for (const host of [source, target]) await ledgerOf(host).readVm(vm);
        stage.filesOf(source).delete(vm);
        return migration;
      };
    },
    migrate: async (vm: VmName, target: HostName) => (await stage.switchOver(vm, target))(),

    async backUp() {
      for (const path of [copy, backup]) await rm(path, { recursive: true, force: true });
      await cp(stateDir, copy, { recursive: true });
      await backupLedger({ stateDir, to: backup, nowMs: Date.now() });
    },
    goBack: (way: Way) => served.restart(async () => {
      await rm(stateDir, { recursive: true });
      if (way === 'unannounced') await cp(copy, stateDir, { recursive: true });
      else if (way === 'empty') await restoreEmptyLedger({ stateDir, nowMs: Date.now() });
      else await restoreLedger({ from: backup, stateDir, kind: way, nowMs: Date.now() });
    }),
    /** Waits until these hosts have reported and exactly these VMs are held. */
    async settled(hosts: HostName[], held: VmName[] = []) {
      const state = () => ({ held: stage.held(), heard: hosts.filter((host) => served.core.state.history.hosts.get(host) === 'heard') });
      await expect.poll(state, { timeout: 15_000 }).toEqual({ held, heard: hosts });
    },
  };
  return stage;
}
