/** One OVA is imported, grown while it runs, and exported. test/long/import.test.ts has the rest. */
import { copyFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { buildBootDisk } from '../../lab/cloud/guest/disk.ts';
import { runCommand } from '../../lab/command.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { stageMsMax } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

describeWith('import and export', [...missingForLab(), ...missingPrograms('grub-mkimage')], () => {
  let lab: RestoreStage;
  beforeAll(async () => { lab = await RestoreStage.raise(1); }, stageMsMax);
  afterAll(() => lab?.lower());

  it('boots an OVA, and exports it', async () => {
    await buildBootDisk(lab.file('boot.raw'));
    await runCommand(['qemu-img', 'convert', '-O', 'vmdk', lab.file('boot.raw'), lab.file('disk1.vmdk')]);
    copyFileSync(join(import.meta.dirname, '../import/samples/appliance.ovf'), lab.file('appliance.ovf'));
    await runCommand(['tar', '-C', lab.file(''), '-cf', lab.file('a.ova'), 'appliance.ovf', 'disk1.vmdk']);
    expect(await lab.ok('vm', 'import', lab.file('a.ova'))).toContain('appliance is running');
    expect(await lab.untilRedis('198.18.1.10', 'PING')).toBe('+PONG');

    await lab.client.vms.edit('appliance', { 'disks.disk0.size': '200M' });
    expect(await lab.ok('vm', 'stop', 'appliance', '--grace', '1ms')).toContain('warning: vm/power-cut');
    await lab.client.vms.export('appliance', lab.file('out'));
    expect(readdirSync(lab.file('out'))).toEqual(['appliance.xml', 'disk0.qcow2', 'disk1.raw']);
    expect(await runCommand(['qemu-img', 'info', lab.file('out/disk0.qcow2')])).toContain('200 MiB');
  });
});
