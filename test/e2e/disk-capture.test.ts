/** Points of a real VMM's disks, without a guest, against a model of what was written. */
import { spawn, type ChildProcess } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import type { CaptureDetails } from '../../contracts/recovery/protection.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { readQemuProgram, systemQemuProgram } from '../../lab/guest-image.ts';
import { Random } from '../../lab/sim/random.ts';
import { pollUntil, retryOnError } from '../../lib/poll.ts';
import { Repository } from '../../lib/repository/repository.ts';
import { accepted, CaptureSession } from '../../runners/host/recovery/replication/capture-session.ts';
import { DiskCapture } from '../../runners/host/recovery/replication/disk-capture.ts';
import { diskNode, imageNode } from '../../runners/hypervisor/command-line.ts';
import { startMirror } from '../../runners/hypervisor/disk/mirror.ts';
import { busyMirrors } from '../../runners/hypervisor/disk/graph-lock.ts';
import { vaultPaths } from '../../runners/hypervisor/encryption/vault.ts';
import { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { itLong } from '../support/it-long.ts';
import { describeWith, missingPrograms, missingRoot } from '../support/lab-needs.ts';
import { waitMirrorReady } from '../support/mirror-jobs.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const sizeBytes = 4 * mib;
const disks = [{ name: 'a', format: 'raw', sizeBytes }, { name: 'b', format: 'qcow2', sizeBytes }];
const { signal } = new AbortController();

for (const [version, programOf, missing] of [
  ['the system\'s QEMU', () => systemQemuProgram, missingPrograms('qemu-system-x86_64')],
  ['QEMU 10', readQemuProgram, missingQemuTen()],
] as const) describeWith(`capture on ${version}`, [...missingRoot(), ...missing], () => {
  let directory: string, scratch: string, vmm: ChildProcess, qmp: QmpClient, repository: Repository;
  let capture: DiskCapture, session: CaptureSession | undefined, model: Buffer[], passes: string[];
  let uploadedBytes: number;

  /** As a new runner would: nothing of the former one's memory remains. */
  async function takeOver(excludedDisks?: string[]): Promise<CaptureSession> {
    await session?.close();
    capture = new DiskCapture({
      qmp, uid: 0, disks: disks.map(({ name }) => name),
      paths: { ...vaultPaths(scratch), nbdSocket: join(directory, 'nbd') } });
    await capture.tidy();
    const opened = accepted(
      await repository.openWriter({ vm: 'db', branch: 'one', epoch: 1, spoolDirectory: directory }));
    return session = new CaptureSession({
      ...opened, spec: () => ({ disks }) as VmSpec, files: async () => ({}),
      details: { protection: { excludedDisks } } as CaptureDetails,
      onPass: ({ state }) => passes.push(state), onUpload: (bytes) => { uploadedBytes = bytes; },
      snapshotBytesMax: mib });
  }

  /** Pattern 0 punches a hole. */
  async function write(disk: number, offset: number, length: number, pattern: number) {
    const how = pattern === 0 ? '-z -u' : `-P ${pattern}`;
    expect(await qmp.execute('human-monitor-command', { arguments: {
      'command-line': `qemu-io ${diskNode(disks[disk]?.name ?? '')} "write -q ${how} ${offset} ${length}"`,
    } })).toBe('');
    model[disk]?.fill(pattern, offset, Math.min(sizeBytes, offset + length));
  }

  async function expectContent(point: Point, wanted: readonly Buffer[]): Promise<void> {
    const reader = await repository.openPoint(point);
    const found = await Promise.all(disks.map(({ name }) =>
      reader.read({ disk: name, offset: 0, length: sizeBytes }))).finally(() => reader.close());
    expect(found.map((bytes, disk) => wanted[disk]?.equals(bytes)), `point ${point.sequence}`)
      .toEqual([true, true]);
  }

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'novacron-capture-'));
    mkdirSync(scratch = join(directory, 'scratch'));
    [model, passes, session] = [disks.map(() => Buffer.alloc(sizeBytes)), [], undefined];
    repository = new Repository(
      { url: `file://${directory}/repository`, key: '7'.repeat(64), credentials: {} });
    await repository.check({ create: true });
    const nodes = await Promise.all(disks.map(async ({ name, format }) => {
      const filename = join(directory, name);
      await runCommand(['qemu-img', 'create', '-q', '-f', format, filename, String(sizeBytes)]);
      return ['-blockdev', JSON.stringify({
        driver: 'raw', 'node-name': diskNode(name), discard: 'unmap', file: {
          driver: format, 'node-name': imageNode(name), file: { driver: 'file', filename } } })];
    }));
    const { command: [program = '', ...before], environment } = programOf();
    const socketPath = join(directory, 'qmp');
    vmm = spawn(program, [...before, '-nodefaults', '-display', 'none', '-machine', 'none',
      ...nodes.flat(), '-qmp', `unix:${socketPath},server=on,wait=on`,
    ], { stdio: 'ignore', env: { ...process.env, ...environment } });
    qmp = await retryOnError(() => QmpClient.connect({ socketPath }), { timeoutMs: 30_000 });
  });
  afterEach(async () => {
    await session?.close();
    vmm.kill('SIGKILL');
    await runCommand(['umount', '--lazy', scratch]).catch(() => undefined);
    rmSync(directory, { recursive: true });
  });

  it('equals the disks at each snapshot, through abandoned cycles and new runners', async () => {
    const seed = Number(process.env['SEED'] ?? randomInt(2 ** 31));
    console.info(`SEED=${seed}`);
    const random = new Random(seed);
    const scribble = async (): Promise<void> => {
      for (let count = random.below(6); count > 0; count -= 1) {
        const length = 512 * (1 + random.below(random.below(8) === 0 ? 3_000 : 300));
        await write(random.below(2), 512 * random.below((sizeBytes - length) / 512), length,
          random.below(4) === 0 ? 0 : 1 + random.below(255));
      }
    };
    const stored: [Point, Buffer[]][] = [];
    let writer = await takeOver();
    for (let cycle = 0; cycle < 20; cycle += 1) {
      await scribble();
      const [abort, fault] = [new AbortController(), cycle === 0 ? 9 : random.below(8)];
      let atCut: Buffer[] = [];
      const point = writer.pointOfVmm(capture, {
        snapshot: true, signal: abort.signal,
        quiescer: async (cut) => {
          await cut();
          atCut = model.map((bytes) => Buffer.from(bytes));
          await scribble();
          if (fault <= 1) abort.abort(new Error('abandoned'));
          return {};
        },
      });
      if (fault <= 1) await expect(point).rejects.toThrow('abandoned');
      else stored.push([await point, atCut]);
      if (fault === 0) writer = await takeOver();
    }
    stored.push([await writer.pointOfVmm(capture, { snapshot: false, signal }), model]);
    for (const [point, wanted] of stored) await expectContent(point, wanted);
    expect(passes.filter((state) => state !== 'catching-up')).toEqual(['copying']);
    expect(await capture.bitmaps()).toMatchObject([{ dirtyBytes: 0, isRecording: true }]);
  });

  itLong('erases an excluded disk, ignores its writes, and copies it whole once it is included', async () => {
    const request = { snapshot: true, signal, onlyIfChanged: true };
    for (const disk of [0, 1]) await write(disk, 0, mib, 1);
    const first = await (await takeOver(['b'])).pointOfVmm(capture, request);
    expect(first).toMatchObject({ changedBytes: mib, excludedDisks: ['b'], disks: { b: sizeBytes } });
    await expectContent(await (await takeOver()).pointOfVmm(capture, request), model);
    const writer = await takeOver(['b']);
    await write(0, 0, 4096, 2);
    const erased = await writer.pointOfVmm(capture, request);
    await expectContent(erased, model.with(1, Buffer.alloc(sizeBytes)));
    await write(1, mib, 2 * mib, 3);
    expect((await writer.pointOfVmm(capture, request)).sequence).toBe(erased.sequence);
    await expectContent(await (await takeOver()).pointOfVmm(capture, request), model);
    expect(passes).toEqual(['copying', 'comparing', 'comparing']);
  });

  it('keeps the data in and around a trimmed range', async () => {
    const writer = await takeOver();
    for (const disk of [0, 1]) await write(disk, 0, sizeBytes, 1);
    await writer.pointOfVmm(capture, { snapshot: true, signal });
    for (const disk of [0, 1]) {
      await write(disk, 70_144, sizeBytes - 140_288, 0);
      await write(disk, mib + 512, 512, 2);
    }
    const point = await writer.pointOfVmm(capture, { snapshot: true, signal });
    await expectContent(point, model);
    expect(point.changedBytes).toBeGreaterThan(7 * mib);
    expect(uploadedBytes).toSatisfy((bytes: number) => bytes > 0 && bytes < 32_768);
  });

  itLong('passes over a trimmed TiB, whose reading would take an hour', async () => {
    const writer = await takeOver();
    await qmp.execute('block_resize', { arguments: { 'node-name': diskNode('a'), size: 2 ** 40 } });
    await write(0, 0, mib, 1);
    await writer.pointOfVmm(capture, { snapshot: true, signal });
    for (let at = 0; at < 1_024; at += 1) {
      await qmp.execute('human-monitor-command',
        { arguments: { 'command-line': `qemu-io ${diskNode('a')} "discard -q ${at}G 1G"` } });
    }
    model[0]?.fill(0);
    expect(await capture.bitmaps()).toMatchObject([{ dirtyBytes: 2 ** 40 }]);
    await expectContent(await writer.pointOfVmm(capture, { snapshot: true, signal }), model);
  });

  it('continues after a runner that died with a snapshot open', async () => {
    const writer = await takeOver();
    await writer.pointOfVmm(capture, { snapshot: true, signal });
    await write(1, 0, 4096, 1);
    await new Promise<void>((died) => void writer.pointOfVmm(capture, {
      snapshot: true, signal, quiescer: (cut) => cut().then(() => new Promise(() => died())) }));
    await write(1, 4096, 4096, 2);
    qmp.close();
    qmp = await QmpClient.connect({ socketPath: join(directory, 'qmp') });
    const point = await (await takeOver()).pointOfVmm(capture, { snapshot: true, signal });
    expect([passes, await qmp.execute('query-block-jobs')]).toEqual([['copying'], []]);
    await expectContent(point, model);
  });

  it('never changes the block graph beside a mirror that is starting or copying', async () => {
    const socketPath = join(directory, 'target');
    const target = spawn('qemu-nbd', ['--socket', socketPath, '--export-name', 'a', '--image-opts',
      `driver=null-co,size=${sizeBytes},latency-ns=300000000`], { stdio: 'ignore' });
    onTestFinished(() => void target.kill('SIGKILL'));
    await pollUntil(() => existsSync(socketPath), { timeoutMs: 30_000 });
    const writer = await takeOver();
    await write(0, 0, sizeBytes, 1);
    const busyAtCuts: string[][] = [];
    const point = (atCut: () => Promise<unknown>) => writer.pointOfVmm(capture, {
      snapshot: true, signal,
      quiescer: async (cut) => {
        await atCut();
        await cut();
        busyAtCuts.push(await busyMirrors(qmp));
        return {};
      },
    });
    let started: Promise<void> = Promise.resolve();
    await point(async () => {
      started = startMirror(
        qmp, { disk: 'a', socketPath, bandwidthBytesPerSecond: 0, mode: 'write-blocking' });
    });
    await started;
    await expectContent(await point(() => write(1, 0, 4096, 2)), model);
    expect(busyAtCuts).toEqual([[], []]);
    await waitMirrorReady(qmp, { disk: 'a', timeoutMs: 60_000 });
  });

  it('compares the disks when the bitmaps are lost, and sends only what differs', async () => {
    await write(0, 0, 2 * mib, 1);
    await (await takeOver()).pointOfVmm(capture, { snapshot: true, signal });
    await capture.forget((await capture.bitmaps()).map(({ mark }) => mark));
    await write(0, 8192, 4096, 2);
    await write(0, mib, 65_536, 0);
    const point = await (await takeOver()).pointOfVmm(capture, { snapshot: true, signal });
    expect([passes, point.changedBytes]).toEqual([['copying', 'comparing'], 4096 + 65_536]);
    await expectContent(point, model);
  });

  it('lets writes succeed when the scratch disk is full, and discards that snapshot', async () => {
    await runCommand(['mount', '-t', 'tmpfs', '-o', 'size=64k', 'none', scratch]);
    const writer = await takeOver();
    const first = await writer.pointOfVmm(capture, { snapshot: true, signal });
    // QEMU holds back an event that repeats within a second.
    for (const pattern of [1, 2]) {
      await write(0, 0, mib / 2, pattern);
      await expect(writer.pointOfVmm(capture, {
        snapshot: true, signal,
        async quiescer(cut) {
          await cut();
          for (const offset of [0, mib / 4]) await write(0, offset, mib / 4, pattern + 10);
          return {};
        },
      })).rejects.toMatchObject({ code: 'repository/spool-full' });
    }
    expect(writer.newest).toEqual(first);
    // The last of those events arrives during this snapshot, which it does not concern.
    await expectContent(await writer.pointOfVmm(capture, {
      snapshot: true, signal, quiescer: (cut) => cut().then(() => sleep(1_200, {})) }), model);
  });
});
