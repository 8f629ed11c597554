/**
 * The check that local disks arrived exactly, with real guests: it finds nothing wrong while the
 * guest writes, and finds a block that went wrong on its way. The guest goes from the machine's
 * QEMU to QEMU 10 and back, where that is at hand.
 */
import {
  closeSync, existsSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { VerificationReport } from '../../contracts/migration/verification.ts';
import { mib } from '../../contracts/units.ts';
import { faultSocketOf, hostStateDirectory, credentialsOf } from '../../lab/compose.ts';
import { readQemuProgram, systemQemuProgram } from '../../lab/guest-image.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { armFaultPoint } from '../../client/fault-points-client.ts';
import { cacheDirectory } from '../../lib/installation.ts';
import { diskPath, vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { injectedFaultFile } from '../../runners/host/fault-injection/injected-faults.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

const blockBytes = 65_536;
const diskBytes = 1024 * mib;
const qemu10Description = join(cacheDirectory, 'qemu-10/qemu.json');
const busyLoad = { ...lightLoad, diskBytesPerSecond: 20_000_000 };

function readBlock(path: string, block: number): Buffer {
  const [bytes, file] = [Buffer.alloc(blockBytes), openSync(path, 'r')];
  readSync(file, bytes, 0, blockBytes, block * blockBytes);
  closeSync(file);
  return bytes;
}

/**
 * The witness's pattern has few zeros, and the file system's own blocks have many. Those would not
 * do for a fault: an idle guest still appends to its journal, and a written block is not compared.
 */
const isWitnessData = (bytes: Buffer): boolean =>
  bytes[0] !== 0 && bytes.filter((byte) => byte === 0).length < blockBytes / 16;

describeInLab('the check of disks that arrived', () => {
  const holdDirectory = mkdtempSync(join(tmpdir(), 'novacron-disks-'));
  let stage: MoveStage;

  beforeAll(async () => {
    const other = existsSync(qemu10Description)
      ? readQemuProgram(qemu10Description) : systemQemuProgram;
    stage = await MoveStage.raise({
      hostCount: 2, holdDirectory,
      programOf: ({ number }) => (number === 1 ? systemQemuProgram : other),
    });
  }, stageMsMax);
  afterAll(async () => {
    await stage.lower();
    rmSync(holdDirectory, { recursive: true });
  }, stageMsMax);

  const imageOn = (host: LabHost, guest: StageGuest): string => diskPath(
    vmPaths(join(hostStateDirectory(stage.lab, host), 'vms'), guest.vm), 'data');
  const tell = (what: string, report: VerificationReport | undefined): void => {
    console.info(`${what}: ${JSON.stringify(report?.disks)}`);
  };

  describe.each([
    { format: 'raw' as const, octet: 140 }, { format: 'qcow2' as const, octet: 141 },
  ])('$format', ({ format, octet }) => {
    let guest: StageGuest;
    beforeAll(async () => {
      guest = await stage.guest({
        name: `disk-${format}`, octet, dataMib: 16, commandLine: 'novacron.disk=64M',
        machineType: 'pc-i440fx-7.2',
        disk: {
          format, sizeBytes: diskBytes,
          sourceImage: format === 'raw' ? stage.image.dataRaw : stage.image.dataQcow2,
        },
      });
    }, stageMsMax);
    afterAll(() => guest.discard(), stageMsMax);

    it.each(['there', 'back'])('finds nothing while the guest writes 20 MB/s: %s', async (way) => {
      const { exactness } = await guest.moveAndExpect({ load: busyLoad });
      tell(`${format}, ${way}`, exactness);
      expect(exactness).toMatchObject({ kind: 'exact', detail: '' });
      expect(exactness?.disks).toMatchObject({
        blockCount: diskBytes / blockBytes, wrongBlockCount: 0 });
      expect(exactness?.disks?.writtenBlockCount, 'it wrote meanwhile').toBeGreaterThan(0);
    });

    it('compares them before the start where that is asked for', async () => {
      const { exactness } = await guest.moveAndExpect({
        load: busyLoad, policy: { exactness: 'before-resume' } });
      tell(`${format}, before-resume`, exactness);
      expect(exactness).toMatchObject({
        kind: 'exact', disks: { wrongBlockCount: 0, writtenBlockCount: 0 } });
    });
  });

  describe('a block that goes wrong on its way', () => {
    let guest: StageGuest;
    /** Has data, and a guest at rest does not write it: of the file that it wrote at its start. */
    let block: number;
    const plant = (more: { readonly checkAfterMs?: number }): void => writeFileSync(
      injectedFaultFile(holdDirectory, guest.vm),
      JSON.stringify({ side: 'target', fault: 'block', page: block, mark: null, ...more }));
    const expectRight = async (host: LabHost, right: Buffer): Promise<void> => {
      expect(readBlock(imageOn(host, guest), block).equals(right)).toBe(true);
      await stage.untilOwned(guest.vm, 20_000);
      const { diskFailures } = await guest.outside.witness({ op: 'verify' });
      expect(diskFailures).toBe(0);
    };
    beforeAll(async () => {
      guest = await stage.guest({
        name: 'wrong', octet: 142, commandLine: 'novacron.disk=16M', machineType: 'pc-i440fx-7.2',
        disk: { format: 'raw', sizeBytes: diskBytes, sourceImage: stage.image.dataRaw },
      });
      await guest.outside.witness({ op: 'set', diskRateBytesPerSecond: 20_000_000 });
      await guest.outside.witness({ op: 'start' });
      await new Promise((resolve) => { setTimeout(resolve, 3_000); });
      await guest.outside.witness({ op: 'stop' });
      await guest.outside.witness({ op: 'set', diskRateBytesPerSecond: 0 });
      const path = imageOn(await guest.host(), guest);
      const blocks = Array.from({ length: diskBytes / blockBytes }, (_, index) => index);
      block = blocks.find((index) => isWitnessData(readBlock(path, index))) ?? 0;
      expect(block).toBeGreaterThan(0);
      plant({});
    }, stageMsMax);

    it('ends the move before the start', async () => {
      const source = await guest.host();
      const move = await stage.move({
        vm: guest.vm, target: (await guest.otherHost()).name,
        policy: { exactness: 'before-resume' },
      });
      expect(await move.outcome).toMatchObject({
        kind: 'failed', runsOn: source.name, failure: { code: 'migration/digest' } });
    });

    it('is put right after it', async () => {
      const [source, target] = [await guest.host(), await guest.otherHost()];
      const right = readBlock(imageOn(source, guest), block);
      const { outcome } = await stage.move({ vm: guest.vm, target: target.name });
      const ended = await outcome;
      const { exactness } = 'exactness' in ended ? ended : {};
      expect(exactness, JSON.stringify(ended)).toMatchObject({
        kind: 'repaired', disks: { wrongBlockCount: 1 } });
      expect(exactness?.detail).toContain('1 block of the disks arrived wrong');
      await expectRight(target, right);
    });

    it('is put right, and the VM goes on, though its runner ends between the two', async () => {
      const [source, target] = [await guest.host(), await guest.otherHost()];
      const right = readBlock(imageOn(source, guest), block);
      plant({ checkAfterMs: 3_000 });
      const { outcome } = await stage.move({ vm: guest.vm, target: target.name });
      const runner = `host-${target.name}`;
      await until('the target runs', async () => {
        const { owner, epoch, lastStarted } = await stage.entry(guest.vm);
        return owner === target.name && lastStarted === epoch ? true : null;
      }, 120_000);
      // Its first lease is behind it then, the check not begun.
      await new Promise((resolve) => { setTimeout(resolve, 1_000); });
      const point = await armFaultPoint({
        socketPath: faultSocketOf(stage.lab, runner), point: 'target/lease/before', vm: guest.vm,
        ...credentialsOf(stage.lab, { role: 'lab', name: 'faults' }),
      });
      await point.reached;
      await stage.killAndRestart(runner);
      const ended = await outcome;
      expect(ended).toMatchObject({ kind: 'completed', exactness: { kind: 'unverified' } });
      await expectRight(target, right);
    });
  });
});
