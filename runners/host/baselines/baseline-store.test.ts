/** What a host keeps of VMs that left, on real files. */
import { execFileSync } from 'node:child_process';
import {
  chmodSync, chownSync, existsSync, linkSync, mkdirSync, mkdtempSync, readFileSync, readdirSync,
  rmSync, statSync, symlinkSync, truncateSync, utimesSync, writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import { gib, kib, mib } from '../../../contracts/units.ts';
import { missingForImages } from '../../testing/disk-image-needs.ts';
import { diskPath, listVmDirectories, vmPaths } from '../../hypervisor/vm-directory.ts';
import type { VmRemains } from '../../hypervisor/vm-directory.ts';
import type { VmGround } from '../../hypervisor/vm-start.ts';
import { baselinesByVm, BaselineStore } from './baseline-store.ts';
import type { BaselineStoreOptions } from './baseline-store.ts';

const lacking = missingForImages();
if (lacking !== null) console.warn(`tests of baselines are skipped: ${lacking} missing`);

const [uid, vm] = [61_998, vmName('web')];
const running = {
  name: vm, memoryBytes: mib,
  disks: [
    { name: 'root', format: 'qcow2', sizeBytes: 8 * mib },
    { name: 'data', format: 'raw', sizeBytes: 2 * mib },
  ],
} as unknown as RunningVm;

describe.skipIf(lacking !== null)('baselines', () => {
  let directory = '';
  let directories: BaselineStoreOptions['directories'];
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'novacron-baselines-'));
    chmodSync(directory, 0o711);
    directories = { memory: join(directory, 'memory'), disk: join(directory, 'vms') };
    for (const one of Object.values(directories)) mkdirSync(one, { mode: 0o711 });
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  const open = async (changes: Partial<BaselineStoreOptions> = {}): Promise<BaselineStore> => {
    const store = new BaselineStore({
      directories, bytesMax: { memory: 64 * mib, disk: 64 * mib }, ageMsMax: 60_000,
      qemu: { command: [], imgCommand: ['qemu-img'], environment: {}, version: '' },
      log: pino({ level: 'silent' }), ...changes,
    });
    await store.open();
    return store;
  };

  /** Files of a VM, full of `byte`, or empty as a new VMM finds them. */
  function ground(byte: number | null, name = vm): VmGround {
    const paths = vmPaths(directories.disk, name);
    const memoryPath = join(directories.memory, `${name}.${byte ?? 'new'}.ram`);
    mkdirSync(paths.disksDirectory, { recursive: true });
    chownSync(paths.disksDirectory, uid, uid);
    writeFileSync(memoryPath, byte === null ? '' : Buffer.alloc(mib, byte));
    truncateSync(memoryPath, mib);
    writeFileSync(diskPath(paths, 'data'), byte === null ? '' : Buffer.alloc(2 * mib, byte));
    truncateSync(diskPath(paths, 'data'), 2 * mib);
    const root = diskPath(paths, 'root');
    execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', root, '8M']);
    if (byte !== null) execFileSync('qemu-io', ['-c', `write -P ${byte} 1M 64k`, root]);
    return { paths, memoryPath, uid };
  }
  const remains = ({ paths, memoryPath }: VmGround, name = vm): VmRemains => ({
    vm: name, hasRun: true, memoryPath,
    disks: [
      { name: 'root', format: 'qcow2', path: diskPath(paths, 'root') },
      { name: 'data', format: 'raw', path: diskPath(paths, 'data') },
    ],
  });

  it('are root\'s alone, are no VMs, and are found again by the next runner', async () => {
    const old = ground(7);
    await (await open()).keep(remains(old));
    expect(existsSync(old.memoryPath)).toBe(false);
    expect(await listVmDirectories(directories.disk)).toEqual([vm]);
    expect(readdirSync(directories.memory).filter((name) => name.endsWith('.ram'))).toEqual([]);
    const store = await open();
    const files = await store.list();
    expect(files.map(({ part }) => part).toSorted()).toEqual(['data.raw', 'memory', 'root.qcow2']);
    for (const { path } of files) {
      const { mode, uid: owner } = statSync(path);
      expect([mode & 0o777, owner]).toEqual([0o600, 0]);
      expect(statSync(join(path, '..')).mode & 0o777).toBe(0o700);
    }
    expect(baselinesByVm(files)).toMatchObject([{ vm, memoryBytes: mib }]);
    expect((await store.heldBytes()).memory).toBe(mib);
  });

  it('take the place of what a new VMM would find empty, once', async () => {
    const store = await open();
    await store.keep(remains(ground(7)));
    const fresh = ground(null);
    expect(await store.restore(fresh, running)).toBe(true);
    expect(readFileSync(fresh.memoryPath)).toEqual(Buffer.alloc(mib, 7));
    expect(readFileSync(diskPath(fresh.paths, 'data'))).toEqual(Buffer.alloc(2 * mib, 7));
    execFileSync('qemu-io', ['-r', '-c', 'read -P 7 1M 64k', diskPath(fresh.paths, 'root')]);
    for (const path of [fresh.memoryPath, diskPath(fresh.paths, 'root')]) {
      expect(statSync(path)).toMatchObject({ uid, gid: uid });
    }
    expect(await store.list()).toEqual([]);
    expect(await store.restore(ground(null), running)).toBe(false);
    expect([store.hitCount, store.missCount]).toEqual([1, 1]);
  });

  it('of a move to here that came to nothing wait for its next try, whatever is configured', async () => {
    const store = await open({ bytesMax: { memory: 0, disk: 0 }, ageMsMax: 0 });
    const old = ground(7);
    // Its VMM is killed first, and its disks may still be needed then.
    await store.setAside({ ...remains(old), hasRun: false, disks: [] });
    expect(existsSync(diskPath(old.paths, 'data'))).toBe(true);
    await store.setAside({ ...remains(old), hasRun: false });
    await store.tidy();
    const fresh = ground(null);
    expect(await store.restore(fresh, running)).toBe(true);
    expect(readFileSync(fresh.memoryPath)).toEqual(Buffer.alloc(mib, 7));
    expect(readFileSync(diskPath(fresh.paths, 'data'))).toEqual(Buffer.alloc(2 * mib, 7));
    expect(await store.list()).toEqual([]);

    await store.setAside(remains(fresh));
    const [first] = await store.list();
    utimesSync(first!.path, 1, 1);
    await store.tidy();
    expect(await store.list()).toHaveLength(2);
    await store.forgetTry(vmName('other'));
    expect(await store.list()).toHaveLength(2);
    await store.forgetTry(vm);
    expect(await store.list()).toEqual([]);
  });

  it('of a long copy outlive its migration, without its memory', async () => {
    const store = await open({ bytesMax: { memory: gib, disk: 2 * gib }, ageMsMax: 3_600_000 });
    const old = ground(7);
    execFileSync('fallocate', ['-l', '1G', diskPath(old.paths, 'data')]);
    await store.setAside({ ...remains(old), hasRun: false });
    await store.forgetTry(vm);
    const halfAnHourAgo = Date.now() / 1000 - 1_800;
    for (const { path } of await store.list()) utimesSync(path, halfAnHourAgo, halfAnHourAgo);
    await store.tidy();
    expect((await store.list()).map(({ part }) => part).toSorted())
      .toEqual(['data.raw', 'root.qcow2']);
  });

  it('that do not fit the VM as it is now are left out, the others are not', async () => {
    const store = await open();
    const old = ground(7);
    // A qcow2 image whose tables are spoilt would let one block change with another.
    const root = Buffer.from(readFileSync(diskPath(old.paths, 'root')));
    root.fill(0xa5, 0x30000, 0x30010);
    writeFileSync(diskPath(old.paths, 'root'), root);
    await store.keep(remains(old));
    const fresh = ground(null);
    const grown = { ...running, memoryBytes: 2 * mib };
    expect(await store.restore(fresh, grown)).toBe(true);
    expect(readFileSync(fresh.memoryPath)).toEqual(Buffer.alloc(mib));
    execFileSync('qemu-io', ['-r', '-c', 'read -P 0 1M 64k', diskPath(fresh.paths, 'root')]);
    expect(readFileSync(diskPath(fresh.paths, 'data'))).toEqual(Buffer.alloc(2 * mib, 7));
    expect(readdirSync(fresh.paths.disksDirectory).toSorted()).toEqual(['data.img', 'root.img']);
    expect(await store.list()).toEqual([]);
  });

  it('never follow what a VMM has put in the place of its disk', async () => {
    const secret = join(directory, 'secret');
    writeFileSync(secret, 'root only', { mode: 0o600 });
    const old = ground(7);
    const [root, data] = [diskPath(old.paths, 'root'), diskPath(old.paths, 'data')];
    rmSync(root);
    symlinkSync(secret, root);
    rmSync(data);
    linkSync(secret, data);
    const store = await open();
    await store.keep(remains(old));
    expect((await store.list()).map(({ part }) => part)).toEqual(['memory']);
    expect(readFileSync(secret, 'utf8')).toBe('root only');
    expect(statSync(secret)).toMatchObject({ uid: 0, nlink: 1 });
  });

  it('yield to a VM that is to be made, but not to their own', async () => {
    const store = await open();
    const other = vmName('other');
    await store.keep(remains(ground(7)));
    await store.keep(remains(ground(8, other), other));
    const kept = async (): Promise<string[]> =>
      [...new Set((await store.list()).map((file) => file.vm))];
    await store.makeRoom(vm, { memoryBytes: mib, diskBytes: mib });
    expect(await kept()).toEqual([other, vm]);
    const all = Number.MAX_SAFE_INTEGER;
    await store.makeRoom(vm, { memoryBytes: all, diskBytes: all });
    expect(await kept()).toEqual([vm]);
  });

  it('go when they are old, are switched off, or are of no use', async () => {
    const keepOne = async (changes: Partial<BaselineStoreOptions> = {}): Promise<BaselineStore> => {
      const store = await open(changes);
      await store.keep(remains(ground(7)));
      return store;
    };
    expect(await (await keepOne({ bytesMax: { memory: 0, disk: 0 } })).list()).toEqual([]);

    const store = await keepOne({ bytesMax: { memory: 64 * mib, disk: 0 } });
    expect((await store.list()).map(({ part }) => part)).toEqual(['memory']);
    for (const { path } of await store.list()) utimesSync(path, 1, 1);
    await store.tidy();
    expect(await store.list()).toEqual([]);

    const useless = await keepOne();
    await useless.forgetUseless(async () => true);
    expect(await useless.list()).toEqual([]);
    const cleared = await keepOne();
    await cleared.forgetUseless(async () => false);
    expect(await cleared.list()).toHaveLength(3);
    expect(await cleared.clear(vm)).toBeGreaterThan(3 * mib - kib);
    expect(await cleared.list()).toEqual([]);
  });
});
