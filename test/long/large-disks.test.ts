/** Disks of real size: holes are not sent, and a long copy outlasts outages without a restart. */
import { randomBytes } from 'node:crypto';
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { gib, mib } from '../../contracts/units.ts';
import { hostStateDirectory, imageDirectory } from '../../lab/compose.ts';
import { cutLink } from '../../lab/faults/inject/power.ts';
import { readQemuProgram } from '../../lab/guest-image.ts';
import { diskPath, vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, lightLoad, MoveStage, stageMsMax, until } from '../support/move-stage.ts';

describeInLab('a large disk', () => {
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({
      hostCount: 2, baselines: true, programOf: () => readQemuProgram(),
      hostSettings: { ioThreads: true },
    });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it.each([['qcow2', 2048, 171], ['raw', 128, 172]] as const)(
    'in %s of %i GiB arrives exact and thin, at a new host and on its return', async (
      format, sizeGib, octet,
    ) => {
      const guest = await stage.guest({
        name: format, octet, commandLine: 'novacron.disk=8M',
        disk: { format, sizeBytes: sizeGib * gib, sourceImage: stage.image.dataQcow2 },
      });
      for (const way of ['there', 'back']) {
        const { exactness, figures } = await guest.moveAndExpect(
          { load: { ...lightLoad, diskBytesPerSecond: mib } });
        console.info(format, way, figures.totalParts);
        expect(exactness?.kind).toBe('exact');
        const vms = join(hostStateDirectory(stage.lab, await guest.host()), 'vms');
        const { blocks } = statSync(diskPath(vmPaths(vms, guest.vm), 'data'));
        expect(blocks * 512).toBeLessThan(128 * mib);
      }
      await guest.discard();
    }, stageMsMax);

  it('is copied in one attempt through a silent link and an outage of Temporal', async () => {
    const sourceImage = join(imageDirectory(stage.lab), 'data.bin');
    writeFileSync(sourceImage, randomBytes(96 * mib));
    const guest = await stage.guest(
      { name: 'long', octet: 173, disk: { format: 'raw', sizeBytes: 96 * mib, sourceImage } });
    const [before, source, target] = [await guest.begin(), await guest.host(), await guest.otherHost()];
    const migration = await stage.begin({ vm: guest.vm, target: target.name,
      policy: { bandwidthBytesPerSecond: 500_000, deadlineMs: 600_000 } });
    await until('the copy has begun', async () =>
      ((await stage.view(migration)).status.progress?.bytesOnWire ?? 0) > mib || null, 60_000);
    const mend = await cutLink(stage.lab, source, 'data');
    await sleep(10_000);
    await mend();
    // A copy waits for Temporal as long as it has run.
    await sleep(45_000);
    const temporal = stage.lab.started('temporal');
    temporal.signal('SIGSTOP');
    await sleep(45_000);
    temporal.signal('SIGCONT');
    await until('a command is taken', () => stage.command(
      migration, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 0 }).catch(() => null), 60_000);
    // Another attempt would have found data at the target.
    expect((await completed(stage.outcome(migration))).figures.bytesHeld ?? 0).toBe(0);
    await guest.expectAt(target, before, 1);
  }, 2 * stageMsMax);
});
