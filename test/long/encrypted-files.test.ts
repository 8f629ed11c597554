/** The files of an encrypted VM under a real QEMU whose guest never runs. */
import { randomBytes } from 'node:crypto';
import {
  chownSync, cpSync, existsSync, readdirSync, readFileSync, readlinkSync, renameSync, rmSync, writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import { vmName, type VmName } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { newMarker } from '../../lab/scenarios/plaintext-search.ts';
import { pollUntil } from '../../lib/poll.ts';
import { openExport, withExport, type DiskSource } from '../../lib/repository/disk-source.ts';
import { DiskCapture, newMark } from '../../runners/host/recovery/replication/disk-capture.ts';
import { imageFiles, sideFiles } from '../../runners/host/recovery/replication/vm-files.ts';
import { advanceFill } from '../../runners/hypervisor/disk/fill.ts';
import { pointSocket, restoreRecordPath } from '../../runners/hypervisor/disk/restore-record.ts';
import { dropVault } from '../../runners/hypervisor/encryption/vault.ts';
import { diskBackendPath } from '../../runners/hypervisor/hardware/disk-backends.ts';
import type { Hypervisor } from '../../runners/hypervisor/hypervisor.ts';
import type { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { diskPath } from '../../runners/hypervisor/vm-directory.ts';
import { freshIncarnation, HypervisorBench, missingParts, probeQemu10, qemu7 } from '../support/hypervisor-bench.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const sizeBytes = 4 * mib;
const root = { name: 'root', format: 'qcow2', sizeBytes, sourceImage: null, volume: 'local' } as const;
const needs = [missingParts() ?? [], missingPrograms('swtpm')].flat();

for (const [version, probe, missing] of [
  ["the system's QEMU", qemu7, []], ['QEMU 10', probeQemu10, missingQemuTen()],
] as const) describeWith(`encrypted files on ${version}`, [...needs, ...missing], () => {
  let bench: HypervisorBench, host: Hypervisor;
  let key = randomBytes(32).toString('hex');
  beforeAll(async () => {
    bench = new HypervisorBench();
    host = await bench.host('h1', { qemu: (await probe())! });
    host.keys.useSource(async () => ({ key, id: '1-0' }));
  });
  afterAll(() => bench?.dispose());

  async function create(name: string, fields: Partial<VmSpec>): Promise<VmName> {
    await host.createVm(bench.spec(name, { memoryBytes: 64 * mib, disks: [root], ...fields }));
    return vmName(name);
  }
  const start = async (vm: VmName) => (await host.startCold({ vm, incarnation: freshIncarnation(), epoch: 1 })).qmp;
  const textFile = (text: string): string => {
    const path = join(bench.images, newMarker());
    writeFileSync(path, Buffer.alloc(sizeBytes, text));
    return path;
  };
  async function write(qmp: QmpClient, text: string, bytes = sizeBytes): Promise<void> {
    const command = `qemu-io -d ${await diskBackendPath(qmp, 'root')} "write -q -s ${textFile(text)} 0 ${bytes}"`;
    expect(await qmp.execute('human-monitor-command', { arguments: { 'command-line': command }, reply: z.string() })).toBe('');
  }
  const read = (disk: DiskSource) => withExport(disk, 'read', async ({ socketPath, exportName }) => {
    const copy = join(bench.directory, 'copy');
    await runCommand(['qemu-img', 'convert', '-f', 'raw', `nbd+unix:///${exportName}?socket=${socketPath}`, copy]);
    return readFileSync(copy);
  });
  const readStopped = async (vm: VmName) =>
    read(imageFiles(host.paths(vm), await host.spec(vm), (await host.identity(vm)).uid).get('root')!);
  /** grep follows no link. */
  const filesWith = async (vm: VmName, ...markers: string[]) => (await runCommand(['sh', '-c',
    'grep -rlF "$0" "$1"; [ $? -le 1 ]', markers.join('\n'), host.paths(vm).directory])).split('\n').filter(Boolean);

  it.for([true, undefined] as const)('has the old blocks of a snapshot in a scratch file; encrypted: %s', async (encrypted) => {
    const [old, next] = [newMarker(), newMarker()];
    const vm = await create(`scratch-${encrypted}`, encrypted ? { encrypted } : {});
    const qmp = await start(vm);
    await write(qmp, old);
    const capture = new DiskCapture({ qmp, disks: ['root'], paths: host.paths(vm), uid: (await host.identity(vm)).uid });
    const descriptors = `/proc/${await host.vmmPid(vm)}/fd`;
    await capture.read({
      mark: newMark(), recording: [], changes: [], excluded: [], snapshot: true, around: (cut) => cut(),
      signal: new AbortController().signal,
    }, async (_disk, source) => {
      await write(qmp, next);
      const [scratch] = readdirSync(descriptors).map((fd) => join(descriptors, fd))
        .filter((path) => readlinkSync(path).endsWith('/scratch (deleted)'));
      expect(readFileSync(scratch!).includes(old)).toBe(encrypted !== true);
      expect((await read(source)).equals(Buffer.alloc(sizeBytes, old))).toBe(true);
    });
    await host.killVm(vm);
  });

  it('fills a restored disk from its point', async () => {
    const [inPoint, own] = [newMarker(), newMarker()];
    const vm = await create('restored', { encrypted: true });
    const [paths, { uid }] = [host.paths(vm), await host.identity(vm)];
    const source = { repository: 'offsite', vm, branch: 'main', sequence: 1 };
    writeFileSync(restoreRecordPath(paths), JSON.stringify({ version: 1, source, key: '', isDrill: false }));
    const server = await runCommand(['qemu-nbd', '--fork', '-r', '-f', 'raw', '-x', 'root', '-k', pointSocket(paths), textFile(inPoint)]);
    expect(server).toBe('');
    chownSync(pointSocket(paths), uid, uid);
    const qmp = await start(vm);
    await write(qmp, own, 4096);
    await pollUntil(async () => await advanceFill(qmp, paths, ['root']) === 100, { timeoutMs: 60_000, intervalMs: 50 });
    await host.killVm(vm);
    rmSync(restoreRecordPath(paths));
    expect((await readStopped(vm)).equals(Buffer.alloc(sizeBytes, inPoint).fill(own, 0, 4096))).toBe(true);
    expect(await filesWith(vm, inPoint, own)).toEqual([]);
  });

  it('converts every file, also when the runner dies while it moves them into place', async () => {
    const [data, userData] = [newMarker(), newMarker()];
    const vm = await create('old', {
      tpm: true, disks: [{ ...root, format: 'raw', sourceImage: textFile(data) }],
      boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: userData } });
    await start(vm);
    await host.killVm(vm);
    const [paths, { uid }, before] = [host.paths(vm), await host.identity(vm), await host.spec(vm)];
    const pointFiles = async () => Object.entries(await sideFiles(paths)).sort()
      .map(([name, path]) => `${name} ${readFileSync(path).toString('base64')}`).join();
    const files = await pointFiles();
    expect(await filesWith(vm, data, userData)).toHaveLength(3);
    const old = join(bench.directory, 'old');
    await runCommand(['cp', '-a', paths.directory, old]);
    await host.conversions.run({ config: host.config, paths, uid, before }, await host.keys.fetch(vm));
    const expectConverted = async (): Promise<void> => {
      expect(await host.spec(vm)).toMatchObject({ encrypted: true, boot: { cloudInitUserData: userData } });
      expect((await readStopped(vm)).equals(Buffer.alloc(sizeBytes, data))).toBe(true);
      expect(await pointFiles() === files, 'a point has the same files').toBe(true);
      expect(await filesWith(vm, data, userData, key, '_FVH')).toEqual([paths.firmware]);
    };
    await expectConverted();

    // The disk has been moved, and the spec still calls it raw.
    renameSync(diskPath(paths, 'root'), join(old, 'disks/root.img'));
    renameSync(paths.directory, join(old, 'encrypted'));
    renameSync(old, paths.directory);
    await host.open();
    await expectConverted();
    await start(vm);
    expect(await host.describe(vm)).toMatchObject({ exactnessObstacles: [], cpuFlags: expect.arrayContaining(['encryption']) });
    await host.killVm(vm);
  });

  it('opens nothing without its key, with another key, or in place of an encrypted image', async () => {
    const vm = await create('locked', { encrypted: true });
    const [paths, ownKey, { uid }] = [host.paths(vm), key, await host.identity(vm)];
    const vault = readlinkSync(paths.vault);
    await dropVault(paths);
    await expect(readStopped(vm)).rejects.toMatchObject({ code: 'vm/locked' });
    key = randomBytes(32).toString('hex');
    await expect(start(vm)).rejects.toMatchObject({ detail: expect.stringContaining('Invalid password') });
    await dropVault(paths);
    key = ownKey;
    await start(vm);
    await host.killVm(vm);
    cpSync(diskPath(host.paths(await create('plain', {})), 'root'), diskPath(paths, 'root'));
    chownSync(diskPath(paths, 'root'), uid, uid);
    await expect(start(vm)).rejects.toMatchObject({ detail: expect.stringContaining('No encryption in image header') });
    await expect(openExport({ path: diskPath(paths, 'root'), format: 'qcow2', keyPath: paths.key }, 'write')).rejects.toThrow('No encryption');
    await host.deleteVm(vm);
    expect(existsSync(vault)).toBe(false);
  });
});
