/** A writing guest is protected, migrates to QEMU 10 where that is installed, and stops. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { VmName } from '../../contracts/identity.ts';
import { mib } from '../../contracts/units.ts';
import { readQemuProgram, systemQemuProgram } from '../../lab/guest-image.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { ProtectStage } from '../support/protect-stage.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const load = { ...lightLoad, diskBytesPerSecond: 1_000_000 };

/** The reads need no Temporal, and show a point that was taken while it was frozen. */
async function expectReadsWithoutTemporal(site: ProtectStage, vm: VmName): Promise<void> {
  const temporal = site.stage.lab.started('temporal');
  temporal.signalGroup('SIGSTOP');
  try {
    const frozenAtMs = Date.now();
    await site.untilNextPoint(vm);
    expect(await site.ask('status')).toMatchObject({
      exitCode: 6,
      parts: [
        { name: 'temporal', problem: expect.stringContaining('no answer') },
        { name: 'ledger', problem: null },
        { name: 'control', problem: 'unknown while Temporal is down' },
      ],
      replication: [{
        vm, state: 'replicating', newestPoint: { capturedAtMs: expect.toSatisfy((atMs: number) => atMs > frozenAtMs) },
      }],
    });
    const heard = { memoryFreeBytes: expect.any(Number) };
    expect(await site.run('host', 'list')).toMatchObject({ hosts: [heard, heard] });
    expect(await site.run('vm', 'list')).toMatchObject({ vms: [{ vm, state: 'running' }] });
    expect(await site.run('vm', 'logs', vm)).toMatchObject({ console: expect.any(String) });
    expect(await site.run('function', 'list')).toMatchObject({ hosts: [{ functions: [] }, { functions: [] }] });
    expect(await site.run('report', 'capacity')).toMatchObject({ rows: [{ hostCount: 2 }, { hostCount: 2 }] });
  } finally {
    temporal.signalGroup('SIGCONT');
  }
}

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
    expect(await stage.ledger.readReports('worker')).toHaveLength(1);
    await expectReadsWithoutTemporal(site, guest.vm);

    await site.stopAndCompare(guest);
    expect([site.fullPasses(source, guest.vm), site.fullPasses(target, guest.vm)])
      .toEqual([['copying'], []]);
  });
});
