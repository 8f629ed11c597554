/** A name passes to another VM while a host has the earlier one's files. Real ledger and files. */
import { chmodSync, existsSync, globSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { edgeFeature } from '../../contracts/edge/host.ts';
import type { LedgerEvent, VmEntry } from '../../contracts/ownership.ts';
import { PendingCommands, type VmCommands } from '../../runners/edge/pending-commands.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { OfflineMigrations } from '../../runners/host/offline/offline-migrations.ts';
import { markFiles } from '../../runners/host/vm/unmarked-files.ts';
import { readLogs } from '../../runners/host/vm/vm-console.ts';
import { VmMutex } from '../../runners/host/vm/vm-mutex.ts';
import { VmOperations } from '../../runners/host/vm/vm-operations.ts';
import type { HypervisorConfig } from '../../runners/hypervisor/hypervisor-config.ts';
import { Hypervisor } from '../../runners/hypervisor/hypervisor.ts';
import { diskPath } from '../../runners/hypervisor/vm-directory.ts';
import {
  asHost, control, facts, hostA, hostB, hostKey, joinHost, must, servedLedger, silent, spec, vm, vmm, type ServedLedger,
} from '../support/ledger-fixtures.ts';

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.warn('skipped: namesakes need root to give files to a VM\'s user');

describe.skipIf(!isRoot)('a VM with the name of an earlier one', () => {
  const bios = spec({ boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null } });
  let served: ServedLedger;
  let context: HostContext;
  let vms: VmOperations;
  let disk: string;
  let entry: VmEntry;

  const propose = async (event: LedgerEvent) => await must(served.as(control).propose([event])) as VmEntry;
  const deleteEntry = () => propose({ kind: 'delete', vm, epoch: entry.epoch });
  const hasSecret = (path: string) => readFileSync(path).includes('secret');
  const keptDisks = () => globSync(join(served.dir, 'vms/.unclaimed/*/disks/root.img'));
  async function createEntry(host = hostA) {
    entry = await propose({ kind: 'create', vm, host, spec: bios });
    return { version: 1, vm, epoch: entry.epoch, createdAtMs: entry.createdAtMs, spec: bios } as const;
  }
  async function leaveFiles() {
    const step = await createEntry();
    await vms.createVmFiles(step);
    writeFileSync(disk, 'secret');
    await deleteEntry();
    return step;
  }

  beforeEach(async () => {
    served = await servedLedger([control, asHost(hostA)]);
    await must(served.as(control).propose([joinHost(hostA), joinHost(hostB)]));
    chmodSync(served.dir, 0o711);
    const hypervisor = new Hypervisor({
      host: hostA, logger: silent, vmsDirectory: join(served.dir, 'vms'), memoryDirectory: join(served.dir, 'memory'),
      uids: { first: 61_003, count: 1 }, imageDirectories: [], bridges: {},
    } as unknown as HypervisorConfig);
    await hypervisor.open();
    const nothing = async () => null;
    context = {
      host: hostA, hypervisor, log: silent, config: {}, world: { ledger: served.as(asHost(hostA)), sleep, note: nothing },
      baselines: { clear: nothing }, baseImages: { find: nothing }, replication: { lastEntry: () => entry },
      events: { emit: nothing }, readNote: nothing, forgetGates: nothing, noteEnded: nothing,
      seen: { of: () => undefined, isOverruled: () => false, forgetFiles: async () => {} },
    } as unknown as HostContext;
    vms = new VmOperations(context, new VmMutex());
    disk = diskPath(hypervisor.paths(vm), 'root');
  });
  afterEach(() => served.close());

  it('gets new disks, which a retry keeps and its deletion removes', async () => {
    await leaveFiles();
    const step = await createEntry();
    const { warnings } = await vms.createVmFiles(step);
    expect(hasSecret(disk)).toBe(false);
    expect(warnings).toMatchObject([{ code: 'vm/namesake', detail: expect.stringContaining('.unclaimed/vm-1.') }]);
    writeFileSync(disk, 'own');
    expect(await vms.createVmFiles(step)).toEqual({ warnings: [] });
    expect(readFileSync(disk, 'utf8')).toBe('own');
    await deleteEntry();
    await vms.destroyVmFiles(step);
    expect(existsSync(disk)).toBe(false);
    expect(keptDisks().map(hasSecret)).toEqual([true]);
    expect(statSync(join(served.dir, 'vms/.unclaimed')).mode & 0o777).toBe(0o700);
  });

  it('cannot use or delete the files before it has its own', async () => {
    await leaveFiles();
    const step = await createEntry();
    const refusal = { code: 'vm/namesake' };
    await expect(vms.start(entry)).rejects.toMatchObject(refusal);
    await expect(readLogs(context, vm)).rejects.toMatchObject(refusal);
    await expect(new OfflineMigrations(context, new VmMutex(), vms).inspect(vm)).rejects.toMatchObject(refusal);
    await deleteEntry();
    await vms.destroyVmFiles(step);
    expect(hasSecret(disk)).toBe(true);
  });

  it('is not made or deleted by late steps of the earlier VM', async () => {
    const late = await leaveFiles();
    const step = await createEntry();
    expect(await Promise.allSettled([vms.createVmFiles(late), vms.createVmFiles(step)]))
      .toMatchObject([{ reason: { code: 'ownership/refused' } }, { status: 'fulfilled' }]);
    await expect(vms.destroyVmFiles(late)).rejects.toMatchObject({ code: 'ownership/refused' });
    await deleteEntry();
    await vms.destroyVmFiles(late);
    expect(existsSync(disk)).toBe(true);
  });

  it('does not cost the files when it is on another host', async () => {
    await leaveFiles();
    await createEntry(hostB);
    await vms.retire(vm);
    expect(keptDisks().map(hasSecret)).toEqual([true]);
  });

  it('gets new disks on an edge host', async () => {
    await leaveFiles();
    await propose({ kind: 'join-host', publicKeyPem: hostKey(hostA).publicKeyPem, facts: { ...facts(hostA), features: [edgeFeature] } });
    await createEntry();
    const commands = { createVmFiles: vms.createVmFiles.bind(vms), stopVm: async () => undefined };
    new PendingCommands(context, commands as unknown as VmCommands)
      .take([await propose({ kind: 'defer', vm, host: hostA, command: 'create', desired: 'stopped' })]);
    await expect.poll(async () => (await served.as(control).readVm(vm))?.pending, { timeout: 20_000 }).toBeUndefined();
    expect(hasSecret(disk)).toBe(false);
  });

  describe('and a directory of an older runner', () => {
    beforeEach(async () => {
      await context.hypervisor.createVm(bios);
      await context.hypervisor.stampImage({ vm, epoch: 1 });
      writeFileSync(disk, 'secret');
    });

    it.each(['before', 'after'])('gets new disks if the runner was upgraded %s the request', async (when) => {
      if (when === 'before') await markFiles(context, vm);
      const step = await createEntry();
      await markFiles(context, vm);
      await vms.createVmFiles(step);
      expect([disk, ...keptDisks()].map(hasSecret)).toEqual([false, true]);
    });

    it.each([[1, false], [2, true]])('corrects a wrong mark only if the VM has run from it: start %i', async (start, isRefused) => {
      await markFiles(context, vm);
      await createEntry();
      await propose({ kind: 'desire', vm, epoch: 1, desired: 'running' });
      await must(context.world.ledger.propose([{ kind: 'started', vm, epoch: 1, incarnation: vmm(start), imageStamp: null }]));
      const identity = { ...await context.hypervisor.identity(vm), incarnation: vmm(1) };
      vi.spyOn(context.hypervisor, 'identity').mockResolvedValue(identity);
      await markFiles(context, vm);
      expect(await vms.ownEntry(vm).then(() => null, ({ code }) => code)).toBe(isRefused ? 'vm/namesake' : null);
    });

    it('keeps its own, which an older workflow can delete', async () => {
      const step = await createEntry();
      await propose({ kind: 'desire', vm, epoch: 1, desired: 'running' });
      await must(context.world.ledger.propose([
        { kind: 'started', vm, epoch: 1, incarnation: vmm(1), imageStamp: null },
        { kind: 'desire', vm, epoch: 1, desired: 'stopped' },
      ]));
      await markFiles(context, vm);
      await vms.createVmFiles(step);
      expect(hasSecret(disk)).toBe(true);
      await deleteEntry();
      await vms.destroyVmFiles({ version: 1, vm, epoch: 1 });
      expect(existsSync(disk)).toBe(false);
    });
  });
});
