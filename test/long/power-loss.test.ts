/**
 * What a host's files hold after a power cut. They lie on ext4 in a loop device, whose backing file
 * has only what was flushed, and no guest runs. The full tier of machines cuts whole hosts.
 */
import { randomBytes } from 'node:crypto';
import {
  chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { pino } from 'pino';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import type { HostConfig } from '../../runners/config.ts';
import { BaselineStore } from '../../runners/host/baselines/baseline-store.ts';
import { recordCleanStop } from '../../runners/host/recovery/replication/vm-files.ts';
import { openStores } from '../../runners/host/startup/stores.ts';
import { targetVmm } from '../../runners/host/vm/vm-ports.ts';
import { Hypervisor } from '../../runners/hypervisor/hypervisor.ts';
import { diskPath } from '../../runners/hypervisor/vm-directory.ts';
import { freshIncarnation, guards, qemu7 } from '../support/hypervisor-bench.ts';
import { describeWith, missingPrograms, missingRoot } from '../support/lab-needs.ts';

const firmware = {
  uefiCode: '/usr/share/OVMF/OVMF_CODE_4M.fd', uefiVars: '/usr/share/OVMF/OVMF_VARS_4M.fd' };
const missing = [
  ...missingRoot(), ...missingPrograms('qemu-system-x86_64', 'mkfs.ext4', 'debugfs'),
  ...existsSync(firmware.uefiCode) ? [] : ['ovmf'],
];
const logger = pino({ level: 'silent' });
const diskBytes = mib;

let [directory, mounted, memory] = ['', '', ''];
let source: Hypervisor;
let target: Hypervisor;

async function openHost(name: string, firstUid: number): Promise<Hypervisor> {
  const host = new Hypervisor({
    host: hostName(name), vmsDirectory: join(mounted, name), memoryDirectory: join(memory, name),
    volumes: null, guardCommand: guards.at(-1)?.command ?? [], qemu: await qemu7(), firmware,
    accelerator: 'tcg', uids: { first: firstUid, count: 100 }, imageDirectories: [directory],
    bridges: {}, logger,
  });
  await host.open();
  return host;
}

const specOf = (name: string, more: Partial<VmSpec> = {}): VmSpec => ({
  version: 1, name: vmName(name), vcpuCount: 1, memoryBytes: 128 * mib, failover: 'none', nics: [],
  machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64',
  boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: '#cloud-config\n' },
  disks: [
    { name: 'root', format: 'raw', sizeBytes: diskBytes, sourceImage: null, volume: 'local' }],
  ...more,
});

/** Those of the files that a power cut now would change, lose or bring back. */
async function changedByCut(...paths: string[]): Promise<string[]> {
  const [copy, dumped] = [join(directory, 'cut.ext4'), join(directory, 'dumped')];
  await runCommand(['cp', '--sparse=always', join(directory, 'disk.ext4'), copy]);
  await runCommand(['e2fsck', '-p', '-E', 'journal_only', copy]);
  const contentOf = (path: string): string | null =>
    (existsSync(path) ? readFileSync(path, 'latin1') : null);
  const changed: string[] = [];
  for (const path of paths) {
    rmSync(dumped, { force: true });
    await runCommand(['debugfs', '-R', `dump /${relative(mounted, path)} ${dumped}`, copy]);
    if (contentOf(dumped) !== contentOf(path)) changed.push(relative(mounted, path));
  }
  return changed;
}

describeWith('a power cut', missing, () => {
  beforeAll(async () => {
    directory = mkdtempSync('/var/tmp/novacron-power-');
    memory = mkdtempSync('/dev/shm/novacron-power-');
    for (const folder of [directory, memory]) chmodSync(folder, 0o711);
    mounted = join(directory, 'mounted');
    mkdirSync(mounted);
    await runCommand(['mkfs.ext4', '-q', '-b', '4096', join(directory, 'disk.ext4'), '64M']);
    await runCommand(
      ['mount', '-o', 'loop,commit=600,noauto_da_alloc', join(directory, 'disk.ext4'), mounted]);
    [source, target] = [await openHost('h1', 61_000), await openHost('h2', 61_100)];
  });

  afterAll(async () => {
    for (const host of [source, target]) {
      for (const vm of await host.names()) await host.deleteVm(vm);
      host.close();
    }
    await runCommand(['umount', mounted]);
    for (const folder of [directory, memory]) rmSync(folder, { recursive: true });
  });

  it('leaves a new VM its kernel, initrd, seed and disk', async () => {
    const kernel = join(directory, 'kernel');
    writeFileSync(kernel, randomBytes(100_000));
    const boot = { kind: 'kernel', kernel, initrd: kernel, commandLine: '' } as const;
    await source.createVm(specOf('direct', { boot }));
    await source.createVm(specOf('seeded'));
    const [direct, seeded] = [source.paths(vmName('direct')), source.paths(vmName('seeded'))];
    expect(statSync(seeded.seed).size).toBeGreaterThan(0);
    expect(await changedByCut(direct.identity, direct.kernel, direct.initrd, seeded.identity,
      seeded.seed, diskPath(seeded, 'root'))).toEqual([]);
  });

  it('leaves a target that is ready the UEFI variables of the source', async () => {
    const { name: vm } = specOf('uefi');
    await source.createVm(specOf(vm));
    const variables = randomBytes(statSync(firmware.uefiVars).size);
    writeFileSync(source.paths(vm).firmwareVars, variables);
    const from = await source.startCold({ vm, incarnation: freshIncarnation(), epoch: 1 });
    const [paths, incarnation] = [target.paths(vm), freshIncarnation()];
    const running = await source.describe(vm);
    const monitor = await target.createTarget({ running, incarnation, epoch: 2 });
    const vmm = targetVmm({
      hypervisor: target, monitor, vm, incarnation, vmmPid: await target.vmmPid(vm) ?? 0,
      holdDirectory: null, hasDisks: false, trackWrites: async () => {}, heir: async () => {}, log: console,
    });
    await Promise.all([from.prepareMigration(), monitor.armIncoming(paths.incomingSocket)]);
    for (const folder of [paths.directory, paths.runDirectory]) chmodSync(folder, 0o711);
    chmodSync(paths.incomingSocket, 0o777);
    await Promise.all([vmm.loaded(), from.migrateDeviceState(paths.incomingSocket)]);
    vmm.moveOver();
    expect(readFileSync(paths.firmwareVars).equals(variables)).toBe(true);
    expect(await changedByCut(paths.firmwareVars, paths.firmware)).toEqual([]);
  });

  it('leaves a target the baseline that became its disk', async () => {
    const spec = specOf('back');
    const { name: vm } = spec;
    await source.createVm(spec);
    await source.startCold({ vm, incarnation: freshIncarnation(), epoch: 1 });
    const { vmsDirectory, memoryDirectory, qemu } = target.config;
    const baselines = new BaselineStore({
      directories: { disk: vmsDirectory, memory: memoryDirectory }, qemu, log: logger,
      bytesMax: { disk: diskBytes, memory: 0 }, ageMsMax: 60_000,
    });
    const [received, path] = [randomBytes(diskBytes), join(mounted, 'received')];
    writeFileSync(path, received);
    await baselines.setAside(
      { vm, hasRun: false, memoryPath: null, disks: [{ name: 'root', format: 'raw', path }] });
    const running = await source.describe(vm);
    await target.createTarget({
      running, incarnation: freshIncarnation(), epoch: 2,
      fill: async (ground) => void await baselines.restore(ground, running),
    });
    const disk = diskPath(target.paths(vm), 'root');
    expect(readFileSync(disk).equals(received)).toBe(true);
    expect(await changedByCut(disk)).toEqual([]);
  });

  it('leaves disks as they were when they were recorded to equal a point', async () => {
    const spec = specOf('killed');
    await source.createVm(spec);
    const paths = source.paths(spec.name);
    writeFileSync(diskPath(paths, 'root'), randomBytes(diskBytes), { flag: 'r+' });
    await recordCleanStop(
      paths, spec, { vm: spec.name, branch: 'b', sequence: 1 } as unknown as Point);
    expect(await changedByCut(diskPath(paths, 'root'))).toEqual([]);
  });

  it('does not bring back the record that a VM was stopped on purpose', async () => {
    const stores = await openStores({ stateDir: mounted } as HostConfig);
    await stores.noteEnded(vmName('again'), true);
    await stores.noteEnded(vmName('again'), false);
    expect(await changedByCut(join(mounted, 'ended/again.json'))).toEqual([]);
  });
});
