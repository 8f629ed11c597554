/** One bootable disk through an OVA, an export, a libvirt domain and a Proxmox configuration. */
import { createHash } from 'node:crypto';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { buildBootDisk } from '../../lab/cloud/guest/disk.ts';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { stageMsMax } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

const sample = (name: string): string => join(import.meta.dirname, '../import/samples', name);
const digest = (path: string): string => createHash('sha256').update(readFileSync(path)).digest('hex');
const address = '198.18.1.10';

describeWith('import and export', [...missingForLab(), ...missingPrograms('swtpm', 'grub-mkimage')], () => {
  let lab: RestoreStage;
  const file = (name: string): string => join(lab.file('foreign'), name);
  const specOf = async (vm: string) => (await lab.stage.entry(vmName(vm))).spec;

  beforeAll(async () => {
    lab = await RestoreStage.raise(1);
    mkdirSync(file(''));
    await buildBootDisk(file('boot.raw'));
  }, stageMsMax);
  afterAll(() => lab?.lower());

  it('boots an OVA, and exports it with what the guest wrote', async () => {
    await runCommand(['qemu-img', 'convert', '-O', 'vmdk', '-o', 'subformat=streamOptimized',
      file('boot.raw'), file('disk1.vmdk')]);
    copyFileSync(sample('appliance.ovf'), file('appliance.ovf'));
    writeFileSync(file('appliance.mf'), `SHA256(disk1.vmdk)= ${digest(file('disk1.vmdk'))}\n`);
    await runCommand(['tar', '-C', file(''), '-cf', file('a.ova'), 'appliance.ovf', 'appliance.mf', 'disk1.vmdk']);
    const images = readdirSync(imageDirectory(lab.stage.lab));
    expect(await lab.ok('vm', 'import', file('a.ova'))).toMatch(/left out: Sound card[^]*appliance is running/);
    expect(readdirSync(imageDirectory(lab.stage.lab))).toEqual(images);
    expect(await lab.untilRedis(address, 'SET from ova')).toBe('+OK');

    await expect(lab.client.vms.export('appliance', file('out'))).rejects.toThrow(/is not stopped/);
    await lab.client.vms.stop('appliance', { grace: 0 });
    await lab.ok('vm', 'export', 'appliance', file('out'));
    expect(readdirSync(file('out'))).toEqual(['appliance.xml', 'disk0.qcow2', 'disk1.raw']);
  });

  it('boots a Proxmox VM whose disk is an overlay on the exported one, with its TPM state', async () => {
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', '-b', 'out/disk0.qcow2', '-F', 'qcow2', file('overlay.qcow2')]);
    await runCommand(['sh', '-c', 'swtpm chardev --tpm2 --fd 3 --flags not-need-init '
      + '--tpmstate "backend-uri=file://$0" 3</dev/null || :', file('vm-100-disk-1')]);
    copyFileSync(sample('100.conf'), file('100.conf'));
    const before = digest(file('out/disk0.qcow2'));
    await lab.ok('vm', 'import', file('100.conf'), '--source', `scsi0=${file('overlay.qcow2')}`, '--name', 'shop');
    expect(await lab.untilRedis(address, 'GET from')).toBe('ova');
    expect(digest(file('out/disk0.qcow2'))).toBe(before);
    expect(await specOf('shop')).toMatchObject({ uuid: '5d6a2f0e-7c1b-4b8e-9f33-2a4c6e8d0b17', tpm: true,
      nics: [{ macAddress: 'bc:24:11:0a:0b:0c' }], machineType: expect.stringContaining('q35') });
    // The TPM's primary seeds lie in this part of its state.
    const seeds = readFileSync(lab.paths('shop').tpmState).subarray(600, 900);
    expect(readFileSync(file('vm-100-disk-1')).includes(seeds)).toBe(true);
    await lab.client.vms.stop('shop', { grace: 0 });
  });

  it('edits that VM, and refuses what would lose data or need a restart', async () => {
    const { vms } = lab.client;
    writeFileSync(join(imageDirectory(lab.stage.lab), 'cd.iso'), Buffer.alloc(2048, 'a CD'));
    await vms.start('shop');
    const before = await specOf('shop');
    for (const [changes, why] of [[{ memory: '256M' }, /memoryBytes needs a restart/],
      [{ 'disks.scsi0.size': '64M' }, /scsi0 would shrink/]] as const) {
      await expect(vms.edit('shop', changes)).rejects.toThrow(why);
    }
    await expect(vms.edit('shop', { cpuModel: 'Z80' }, { restart: true })).rejects.toMatchObject({ code: 'preflight/cpu' });
    expect(await specOf('shop')).toEqual(before);

    await lab.ok('vm', 'edit', 'shop', 'memory=256M', 'disks.scsi0.size=200M', 'disks.data.size=8M', 'nics.eth1={}',
      `disks.cd={cdrom: true, sourceImage: ${imageDirectory(lab.stage.lab)}/cd.iso}`, '--restart', '--grace', '0');
    expect(await lab.untilRedis(address, 'GET from')).toBe('ova');
    expect(await lab.ok('vm', 'logs', 'shop')).toContain('witness ready');
    const { startedBy } = await lab.stage.entry(vmName('shop'));
    expect(await vms.reboot('shop', { grace: 0 })).toMatchObject({ runState: 'running' });
    expect((await lab.stage.entry(vmName('shop'))).startedBy).not.toBe(startedBy);
    await vms.stop('shop', { grace: 0 });
    await vms.edit('shop', { 'disks.cd': null });
    const { disksDirectory, spec } = lab.paths('shop');
    expect(readdirSync(disksDirectory).filter((name) => /img|aside/.test(name))).toEqual(['data.img', 'scsi0.img']);
    expect(await runCommand(['qemu-img', 'info', join(disksDirectory, 'scsi0.img')])).toContain('200 MiB');
    expect(JSON.parse(readFileSync(spec, 'utf8'))).toMatchObject({ memoryBytes: 256 << 20, nics: [{}, { name: 'eth1' }] });
    expect(await lab.stage.entry(vmName('shop'))).toMatchObject({ specVersion: 3 });
  });

  it('imports the exported domain as the same machine, once its MAC address is free', async () => {
    const domain = file('out/appliance.xml');
    await expect(lab.client.vms.import(domain, { name: 'again' })).rejects.toMatchObject({ code: 'preflight/address-taken' });
    const { disks, ...machine } = await specOf('appliance');
    await lab.client.vms.delete('appliance');
    await lab.client.vms.import(domain, { start: false });
    expect(await specOf('appliance')).toMatchObject(
      { ...machine, disks: disks.map(({ bus, format, sizeBytes }) => ({ bus, format, sizeBytes })) });
  });

  it('keeps a snapshot of a stopped VM beyond that VM', async () => {
    await lab.client.protections.protect('appliance', { to: 'offsite', rpo: 'none' });
    await lab.client.vms.edit('appliance', { memory: '320M' });
    await lab.client.snapshots.create('appliance', 'last');
    await lab.client.vms.delete('appliance');
    expect(await lab.ok('vm', 'snapshot', 'list', 'appliance')).toMatch(/^SNAPSHOT.*\nlast .* offsite .*\n$/);
    await lab.client.restores.restore('appliance', { from: 'offsite', point: 'snapshot:last', as: 'old' });
    await lab.client.restores.connect('old');
    expect([await lab.untilRedis(address, 'GET from'), (await specOf('old')).memoryBytes]).toEqual(['ova', 320 << 20]);
  });
});
