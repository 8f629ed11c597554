/** Single files from crash-consistent points of real file systems, through the helper guest. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync, globSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import type { Point, RepositoryAccess } from '../../../contracts/recovery/repository.ts';
import { describeFile, listNames, resolvePath } from '../../../lib/guest-files/entries.ts';
import { disksOf, withHelperGuest } from '../../../lib/guest-files/helper-guest.ts';
import { mountTree } from '../../../lib/guest-files/mounts.ts';
import { parseGuestPath, textOf } from '../../../lib/guest-files/names.ts';
import { copyPointFiles, listPointFiles, type FilesQuery } from '../../../lib/guest-files/point-files.ts';
import { listVolumes } from '../../../lib/guest-files/volumes.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { probeUncached } from '../../../lib/kvm/accelerator.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import { mib, noise, sha256 } from '../../repository/fixtures.ts';
import { buildDisks, large, manyCount, storeDisks } from '../../support/guest-disks.ts';
import { describeWith, missingPrograms, missingRoot } from '../../support/lab-needs.ts';

const failure = (code: string, detail: RegExp) => ({ code, detail: expect.stringMatching(detail) as unknown });

describeWith('single files', [...missingRoot(), ...missingPrograms('guestfish')], () => {
  let [folder, work, output] = ['', '', ''];
  let access: RepositoryAccess;
  let repository: Repository;
  let linux: Point;
  let windows: Point;
  const query = (point: Point, path = '/', more: Partial<FilesQuery> = {}): FilesQuery => ({
    repository, point, ...parseGuestPath(path), volume: undefined, accelerator: 'tcg',
    signal: new AbortController().signal, onProgress: () => undefined, ...more });
  const helperPids = () => spawnSync('pgrep', ['-f', work], { encoding: 'utf8' }).stdout.split('\n').filter(Boolean);
  const leftovers = () => [
    ...readdirSync(work), ...globSync('.novacron-*', { cwd: folder }), ...helperPids(),
    ...readFileSync('/proc/net/unix', 'utf8').split('\n').filter((line) => line.includes(work))];

  beforeAll(async () => {
    folder = mkdtempSync('/var/tmp/nc-');
    [work, output] = [join(folder, 'work'), join(folder, 'output')];
    const images = join(folder, 'images');
    for (const path of [work, images]) mkdirSync(path);
    for (const path of [folder, work]) chmodSync(path, 0o711);
    await buildDisks(images);
    vi.stubEnv('LIBGUESTFS_TMPDIR', work);
    access = { url: `file://${folder}/store`, key: noise('key', 32).toString('hex'), credentials: {} };
    repository = new Repository(access);
    await repository.check({ create: true });
    linux = await storeDisks(repository, images, 'linux', ['system', 'second', 'pool', 'vault', 'odd']);
    windows = await storeDisks(repository, images, 'windows', ['windows']);
  }, 900_000);
  afterEach(async () => {
    rmSync(output, { recursive: true, force: true });
    await expect.poll(leftovers, { timeout: 60_000 }).toEqual([]);
    for (const { vm } of [linux, windows]) expect(await repository.listPins(vm)).toEqual([]);
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  it('uses KVM by default only where a test guest boots with it', async () => {
    const { accelerator } = await probeUncached();
    const commandLine = await withHelperGuest(query(windows, '/', { accelerator: undefined }),
      async (fish) => readFileSync(`/proc/${await fish.call('get-pid')}/cmdline`, 'utf8'));
    expect(/accel=(\w+)/.exec(commandLine)?.[1]).toBe(accelerator);
  });

  it('replays the journals of ext4, XFS on striped LVM, and Btrfs, in a confined guest', () =>
    withHelperGuest(query(linux), async (fish) => {
      const qemu = await fish.call('get-pid');
      expect.soft(readFileSync(`/proc/${qemu}/status`, 'utf8')).toMatch(/^Uid:(\t60901){4}$.*^CapEff:\t0+$/ms);
      expect.soft(readFileSync(`/proc/${qemu}/cmdline`, 'utf8')).not.toMatch(/netdev|virtio-net/);
      expect.soft(readlinkSync(`/proc/${qemu}/ns/net`)).not.toBe(readlinkSync('/proc/self/ns/net'));
      expect.soft(await repository.listPins('linux')).toMatchObject([{ sequence: linux.sequence }]);
      for (const [option, device, path] of [
        ['noload', '/dev/sda1', '/etc'], ['norecovery', '/dev/vg/srv', '/'], ['rescue=nologreplay', '/dev/sdc', '/@home'],
      ] as const) {
        await fish.call('mount-options', `ro,${option}`, device, '/');
        expect.soft(await fish.lines('ls', path), `${device} without its journal`).not.toContain('last');
        await fish.call('umount-all');
      }

      const volumes = await listVolumes(fish, disksOf(linux));
      expect.soft(volumes.map(({ name, type, state }) => `${name} ${type} ${state}`)).toEqual([
        'odd unknown unknown', 'pool btrfs readable', 'pool/@home btrfs readable', 'system:1 ext4 readable',
        'vault crypto_LUKS encrypted', 'vg/srv xfs readable']);
      const mount = (volume?: string) => mountTree(fish, volumes, { volume, drive: null });
      await expect(mount('vault')).rejects.toMatchObject(failure('files/encrypted', /vault/));
      await expect(mount('odd')).rejects.toMatchObject(failure('files/unreadable', /no known file system: odd/));
      await expect(mount('sdz')).rejects.toMatchObject(failure('files/no-volume', /vg\/srv \(xfs\)/));
      const tree = (await mount())!;
      const resolve = (text: string) => resolvePath(fish, tree, volumes, parseGuestPath(text).path);
      const read = async (text: string) => fish.call('download', await resolve(text), '-');
      for (const name of ['etc', 'srv', 'home']) expect.soft(await read(`/${name}/last`)).toBe(`last in ${name}`);
      for (const name of ['caf\\xe9', 'two\\x0alines', 'grün', '"|!a b\\x5c']) {
        expect.soft(await read(`/../etc/shortcut/${name}`)).toBe('odd');
        expect.soft(await describeFile(fish, await resolve(`/home/odd/${name}`))).toMatchObject({ name, sizeBytes: 4 });
      }
      await expect(read('/mnt/vault/key')).rejects.toMatchObject(failure('files/unreadable', /vault \(encrypted\)/));
      await expect(read('/home/odd/up')).rejects.toMatchObject(failure('files/not-found', /a link to \.\./));
      expect(await listNames(fish, '/srv/many', 2, () => undefined)).toEqual({ names: ['0001', '0002'], count: manyCount });
    }));

  it('copies a folder of a subvolume, with odd names and nothing dangerous', async () => {
    expect(await copyPointFiles(query(linux, '/odd', { volume: 'pool/@home' }), output))
      .toMatchObject({ specialCount: 2, missingCount: 0 });
    expect(readdirSync(output, 'latin1').sort().map(textOf)).toEqual([
      '\\x1b[2J', '"|!a b\\x5c', '0'.repeat(255), 'caf\\xe9', 'empty', 'grün', 'hard', 'setuid', 'sparse', 'two\\x0alines', 'up']);
    expect(lstatSync(join(output, 'setuid'))).toMatchObject({ mode: 0o100755, nlink: 2, mtimeMs: 1e12 });
    expect(lstatSync(join(output, 'sparse'))).toMatchObject({ size: 4 * mib, blocks: 0 });
    expect(readlinkSync(join(output, 'up'))).toBe('../../../outside');
  });

  it('copies a file that lies on two disks', async () => {
    await copyPointFiles(query(linux, '/large', { volume: 'vg/srv' }), output);
    expect(sha256(readFileSync(output))).toBe(sha256(large));
  });

  it('names a mount point whose files it cannot copy', async () => {
    expect(await copyPointFiles(query(linux, '/mnt'), output)).toMatchObject({ missing: [{ path: 'vault' }] });
    expect(readFileSync(join(output, 'open/note'), 'utf8')).toBe('open\n');
  });

  it('copies from hibernated NTFS in any case, and names what only Windows can read', async () => {
    expect(await copyPointFiles(query(windows, 'c:\\users\\ANN'), output)).toMatchObject({
      volume: 'windows:1', path: '/Users/Ann', missing: [{ path: 'Deduplicated' }], warnings: [expect.stringMatching(/hibernated/)] });
    expect(readFileSync(join(output, 'Report.txt'), 'utf8')).toBe('report\n');
  });

  it('lists another drive, and warns of its open journal', async () => {
    expect(await listPointFiles(query(windows, 'D:'), 10)).toMatchObject({
      volume: 'windows:2', entries: [{ name: 'Data.txt', type: 'file', sizeBytes: 5 }], warnings: [expect.stringMatching(/journal/)] });
  });

  it('keeps nothing of a cancelled copy', async () => {
    const stop = new AbortController();
    await expect(copyPointFiles(query(linux, '/endless', {
      volume: 'vg/srv', signal: stop.signal,
      onProgress: (progress) => { if ('bytes' in progress && progress.bytes > mib) stop.abort(); },
    }), output)).rejects.toMatchObject({ code: 'files/cancelled' });
    expect(readdirSync(folder)).not.toContain('output');
  });

  it('leaves only a pin that expires when it is killed', async () => {
    const child = spawn(process.execPath, ['--input-type=module'], { stdio: ['pipe', 'inherit', 'inherit'] });
    child.stdin.end(`import { copyPointFiles } from '${scriptPath('lib/guest-files/point-files.ts')}';
      import { Repository } from '${scriptPath('lib/repository/repository.ts')}';
      await copyPointFiles({ ...${JSON.stringify(query(windows))}, signal: new AbortController().signal,
        repository: new Repository(${JSON.stringify(access)}),
        onProgress: ({ step }) => step === 'mounting' && process.kill(process.pid, 'SIGKILL') }, '${output}');`);
    expect(await once(child, 'exit')).toEqual([null, 'SIGKILL']);
    const [pin] = await repository.listPins('windows');
    await repository.unpin({ vm: 'windows', holder: pin!.holder });
    expect(readdirSync(folder)).not.toContain('output');
  });
});
