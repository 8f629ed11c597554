/** What tells a guest which machine it is, and that it was taken back in time. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName, type MigrationId } from '../../contracts/identity.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { readIdentity } from '../../runners/hypervisor/vm-directory.ts';
import { buildDeviceGuest, inGuest } from '../support/device-guest.ts';
import { describeWith, missingForLab } from '../support/lab-needs.ts';
import { stageMsMax, until } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

const first = '11111111-2222-4333-8444-555555555555';

describeWith("a guest's identity", missingForLab(), () => {
  let lab: RestoreStage;
  beforeAll(async () => { lab = await RestoreStage.raise(2); }, stageMsMax);
  afterAll(() => lab?.lower(), stageMsMax);

  /** Returns the host's ID for the VM, once the firmware has put it into the guest's memory. */
  async function idOf(vm: string): Promise<string> {
    const paths = lab.paths(vm, Number((await lab.stage.entry(vmName(vm))).owner?.slice(1)));
    const [id, identity] = [readFileSync(paths.generationId, 'utf8'), await readIdentity(paths)];
    // The other half has another byte order there.
    const half = Buffer.from(id.replaceAll('-', '').slice(16), 'hex');
    await expect.poll(() => readFileSync(identity?.memoryPath ?? '').includes(half), { timeout: 60_000, interval: 1_000 }).toBe(true);
    return id;
  }

  it('the generation ID stays in migrations and restarts, and changes whenever a point is booted', async () => {
    const { vms } = lab.client;
    await vms.create({ name: 'dc', memory: '64M', nics: [], disks: [{ size: '1M' }], generationId: true,
      sourceState: { generationId: first } }, { host: 'h1' });
    const ids = [await idOf('dc')];
    expect(ids).toEqual([first]);
    await lab.client.protections.protect('dc', { to: 'offsite', rpo: 'none' });
    await lab.client.snapshots.create('dc', 'one');
    const expectNew = async (vm: string, ...command: string[]): Promise<void> => {
      await lab.ok(...command);
      const id = await idOf(vm);
      expect(ids).not.toContain(id);
      ids.push(id);
    };
    await expectNew('twin', 'vm', 'clone', 'dc', 'twin');
    await expectNew('copy', 'restore', 'dc', '--point', 'latest', '--as', 'copy');
    await expectNew('dc', 'vm', 'snapshot', 'revert', 'dc', 'one', '--yes', '--grace', '0', '--wait');

    await lab.client.migrate('dc', { to: 'h2', downtimeBudget: '2s' });
    expect(await idOf('dc')).toBe(ids.at(-1));
    await vms.stop('dc', { grace: 0 });
    await lab.client.migrate('dc', { to: 'h1' });
    await vms.start('dc');
    expect(await idOf('dc')).toBe(ids.at(-1));

    const plan = lab.file('plan.yaml', '{name: dc, repository: offsite, vms: [{name: dc}]}');
    await lab.ok('handover', plan, '--grace', '0');
    await expectNew('dc', 'recover', plan, '--yes');
  }, 2 * stageMsMax);

  it('Linux sees the device, the SMBIOS strings and the names of its disks, also after post-copy', async () => {
    const boot = await buildDeviceGuest(imageDirectory(lab.stage.lab));
    await lab.client.vms.create({
      name: 'linux', memory: '192M', generationId: true, smbios: { serial: 'A,1', product: 'Box' },
      boot: { ...boot, commandLine: `${boot.commandLine} octet=100` },
      disks: [{ size: '1M', bus: 'scsi', serial: 'drive-scsi0' }, { size: '1M', bus: 'sata', identity: { product: 'VBOX HARDDISK' } },
        { size: '1M', bus: 'scsi', serial: first, identity: { wwn: '5000c500a1b2c3d5', vendor: 'ACME' } }],
    }, { host: 'h1' });
    const survey = () => inGuest(lab.stage.lab, 100, `ls /sys/bus/acpi/devices | grep QEMUVGID
      cat /proc/sys/kernel/random/boot_id /sys/class/dmi/id/product_name /sys/class/dmi/id/product_serial
      for disk in /sys/block/sd?/device; do cat $disk/vendor $disk/model $disk/wwid; strings $disk/vpd_pg83; done`);
    await until('the guest has its disks', async () => await inGuest(lab.stage.lab, 100, 'ls /dev/sd? | wc -l') === '3' || null, stageMsMax);
    const [seen, id] = [await survey(), await idOf('linux')];
    for (const part of ['QEMUVGID', 'Box\nA,1', 'drive-scsi0', 'VBOX HARDDISK', first, 'ACME', 'naa.5000c500a1b2c3d5']) {
      expect.soft(seen).toContain(part);
    }
    // QEMU writes the ID as it loads the devices, into a page that may not have arrived.
    const migration = await lab.client.migrations.start('linux', { to: 'h2', postCopy: 'when-needed', bandwidth: '4MB/s' });
    await lab.stage.untilSent(migration.id as MigrationId);
    await migration.postCopy();
    expect(await migration.wait()).toMatchObject({ kind: 'completed', figures: { mode: 'post-copy' } });
    expect([await survey(), await idOf('linux')]).toEqual([seen, id]);
  }, 2 * stageMsMax);
});
