/** A writing guest is protected, migrates to QEMU 10 where that is installed, and stops. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { readQemuProgram, systemQemuProgram } from '../../lab/guest-image.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { ProtectStage } from '../support/protect-stage.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const load = { ...lightLoad, diskBytesPerSecond: 1_000_000 };

describeInLab('a protected VM', () => {
  let stage: MoveStage;

  beforeAll(async () => {
    const other = missingQemuTen().length === 0 ? readQemuProgram() : systemQemuProgram;
    stage = await MoveStage.raise({
      hostCount: 2, programOf: ({ number }) => (number === 1 ? systemQemuProgram : other) });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('has an unbroken chain of points through a live migration and a stop', async () => {
    const site = await ProtectStage.on(stage);
    const guest = await stage.guest({
      name: 'db', octet: 150, commandLine: 'novacron.disk=8M', machineType: 'pc-i440fx-7.2',
      disk: { format: 'qcow2', sizeBytes: 1024 * mib, sourceImage: stage.image.dataQcow2 },
    });
    const before = await guest.begin(load);
    expect(await site.run('protect', 'db', '--to', 'offsite', '--rpo', '2s')).toMatchObject({
      protection: { repository: 'offsite', rpoMs: 2_000, fencing: 'manual' },
      point: { consistency: 'crash' },
    });
    await site.untilNextPoint(guest.vm);

    const [source, target] = [stage.lab.host(1), stage.lab.host(2)];
    const move = await stage.move({ vm: guest.vm, target: target.name });
    expect(await move.outcome).toMatchObject({ kind: 'completed', exactness: { kind: 'exact' } });
    await site.untilNextPoint(guest.vm);
    expect(await askOperator(stage, 'status')).toMatch(/db +offsite +2\S* ?s +\S+ m?s old/);
    await guest.expectAt(target, before, 1);

    await site.stopAndCompare(guest);
    expect([site.fullPasses(source, guest.vm), site.fullPasses(target, guest.vm)])
      .toEqual([['copying'], []]);
  });
});
