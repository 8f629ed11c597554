/** What crashes leave of VMs, on real files. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { hostName, incarnation, vmName } from '../../contracts/identity.ts';
import type { Incarnation, VmName } from '../../contracts/identity.ts';
import { vmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { adoptVms, findOrphans } from './adoption.ts';
import { VmKeys } from './encryption/vm-keys.ts';
import type { HypervisorConfig } from './hypervisor-config.ts';
import { VmCreation } from './vm-creation.ts';
import { readIdentity, vmPaths, writeIdentity } from './vm-directory.ts';
import type { VmPaths } from './vm-directory.ts';
import { endVmm } from './vmm-processes.ts';

/** Of the first, second, … start of a VM. */
const started = (count: number): Incarnation => incarnation(String(count).repeat(32));

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.warn('making a VM anew is skipped: only root may give files away');

describe('what a crash has left', () => {
  let root = '';
  let directories: Pick<HypervisorConfig, 'vmsDirectory' | 'memoryDirectory'>;
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'novacron-orphans-'));
    directories = { vmsDirectory: join(root, 'vms'), memoryDirectory: join(root, 'memory') };
    for (const path of Object.values(directories)) mkdirSync(path);
  });
  afterEach(() => rmSync(root, { recursive: true }));

  const memoryFile = (name: string): string => {
    const path = join(directories.memoryDirectory, name);
    writeFileSync(path, '');
    return path;
  };
  const directory = (vm: VmName): VmPaths => {
    const paths = vmPaths(directories.vmsDirectory, vm);
    mkdirSync(paths.disksDirectory, { recursive: true });
    return paths;
  };
  const real = async (name: string, memoryPath: string | null): Promise<VmPaths> => {
    const paths = directory(vmName(name));
    await writeIdentity(paths, {
      version: 1, vm: vmName(name), uid: 7, gid: 7, incarnation: null, imageStamp: null,
      memoryPath, role: null,
    });
    return paths;
  };

  it('is nothing of a VM that has its identity, and the memory that it names', async () => {
    await real('web', memoryFile(`web.${started(2)}.ram`));
    memoryFile(`web.${started(2)}.ram.arrived`);
    expect(await findOrphans(directories)).toEqual([]);
  });

  it('is asked for its state all at once, because each silent VMM costs a timeout', async () => {
    await Promise.all([real('a', null), real('b', null)]);
    const asked: string[] = [];
    const { running } = await adoptVms(directories as HypervisorConfig, async (vm) => {
      asked.push(vm);
      await expect.poll(() => asked).toHaveLength(2);
      return { vm, runState: 'failed', incarnation: null, vmmPid: null };
    });
    expect(running).toHaveLength(2);
  });

  it('is told with its VM, and whether that may have run', async () => {
    await real('web', memoryFile(`web.${started(2)}.ram`));
    const old = memoryFile(`web.${started(1)}.ram`);
    const foreign = memoryFile('.not ours.ram');
    const half = directory(vmName('half')).directory;
    const going = directory(vmName('going'));
    writeFileSync(going.vmmLog, 'a VMM is started');
    const found = await findOrphans(directories);
    expect(found.toSorted((a, b) => a.what.localeCompare(b.what))).toMatchObject([
      { kind: 'memory-file', vm: null, what: foreign },
      { kind: 'memory-file', vm: 'web', what: old, hasRun: true },
      { kind: 'directory', vm: 'going', what: going.directory, hasRun: true },
      { kind: 'directory', vm: 'half', what: half, hasRun: false },
    ]);
  });

  it('is a VMM that no identity names, and it can be ended', async () => {
    const vmmWith = (memoryPath: string): ChildProcess => spawn(process.execPath, [
      '-e', 'setInterval(() => {}, 1e3)', '--', JSON.stringify({ 'mem-path': memoryPath })]);
    const memoryPath = memoryFile(`web.${started(2)}.ram`);
    await real('web', memoryPath);
    const [known, older, lost, foreign] = [
      memoryPath, join(directories.memoryDirectory, `web.${started(1)}.ram`),
      join(directories.memoryDirectory, `gone.${started(3)}.ram`), `/elsewhere/web.${started(1)}.ram`,
    ].map(vmmWith);
    const all = [known, older, lost, foreign];
    try {
      await expect.poll(() => findOrphans(directories)).toMatchObject([
        { kind: 'process', vm: 'web', incarnation: started(1), what: String(older?.pid) },
        { kind: 'process', vm: 'gone', incarnation: started(3), what: String(lost?.pid) },
      ]);
      for (const orphan of await findOrphans(directories)) {
        if (orphan.process !== undefined) await endVmm(orphan.process);
      }
      await expect.poll(() => all.map((child) => child?.signalCode ?? null))
        .toEqual([null, 'SIGKILL', 'SIGKILL', null]);
      // A pid that has a new owner is nobody's VMM.
      await endVmm({ pid: known?.pid ?? 0, startTime: 1, vm: vmName('web'), incarnation: started(2) });
      expect(known?.signalCode).toBeNull();
    } finally {
      for (const child of all) child?.kill('SIGKILL');
    }
  });

  it('is not concluded from an identity that can\'t be read', async () => {
    const paths = await real('web', null);
    writeFileSync(paths.identity, '{"version":1,');
    memoryFile(`web.${started(1)}.ram`);
    expect(await findOrphans(directories)).toMatchObject([{ kind: 'damaged', vm: 'web' }]);
  });

  it.runIf(isRoot)('is in nobody\'s way when the VM is made again', async () => {
    const config = {
      ...directories, host: hostName('h1'), bridges: {}, uids: { first: 61_000, count: 9 },
      imageDirectories: [],
    } as unknown as HypervisorConfig;
    const creation = new VmCreation(config, new VmKeys(config));
    const spec = vmSpec.parse({
      version: 1, name: 'web', machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64', vcpuCount: 1,
      memoryBytes: 64 * mib, nics: [], failover: 'none',
      boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null },
      disks: [{ name: 'root', format: 'raw', sizeBytes: mib, sourceImage: null, volume: 'local' }],
    });
    const paths = directory(vmName('web'));
    const torn = join(paths.disksDirectory, 'root.img');
    writeFileSync(torn, 'half of an image');
    await creation.make(spec);
    expect(await readIdentity(paths)).toMatchObject({ vm: 'web', uid: 61_000 });
    expect(existsSync(torn)).toBe(true);
    // One that is real stays, whatever becomes of its identity.
    await expect(creation.make(spec)).rejects.toMatchObject({ code: 'vm/exists' });
    writeFileSync(paths.identity, 'damaged');
    await expect(creation.make(spec)).rejects.toMatchObject({ code: 'vm/exists' });
    expect(existsSync(torn)).toBe(true);
  });
});
