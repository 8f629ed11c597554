/** `vm import --from-libvirt` with a real libvirt, and the small guest writing all along. */
import { readdirSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { buildBootDisk } from '../../../lab/cloud/guest/disk.ts';
import { runCommand } from '../../../lab/command.ts';
import { imageDirectory } from '../../../lab/compose.ts';
import { describeWith, missingPrograms } from '../../support/lab-needs.ts';
import { diskXml, interfaceXml, LibvirtStage, missingForLibvirt } from '../../support/libvirt-stage.ts';
import { stageMsMax } from '../../support/move-stage.ts';

const address = '198.18.1.10';

describeWith('importing a libvirt domain', [...missingForLibvirt(), ...missingPrograms('grub-mkimage')], () => {
  let site: LibvirtStage;
  let images: string[];
  const virsh = (...words: string[]) => site.libvirt.virsh(...words);

  async function startDomain(name: string, devices: string): Promise<void> {
    await site.define(`<domain type='qemu'><name>${name}</name><memory unit='MiB'>192</memory>
      <os><type machine='pc'>hvm</type></os><features><acpi/></features><devices><serial type='null'/>${devices}</devices></domain>`);
    await virsh('autostart', name);
    await virsh('start', name);
  }

  async function expectUntouched(name: string): Promise<void> {
    expect(await site.stateAndAutostart(name)).toBe('running enable');
    expect(await virsh('dumpxml', name)).not.toContain('<mirror');
    expect(await site.lab.client.vms.list()).toEqual([]);
    expect(readdirSync(imageDirectory(site.lab.stage.lab))).toEqual(images);
  }

  beforeAll(async () => {
    site = await LibvirtStage.raise(1);
    images = readdirSync(imageDirectory(site.lab.stage.lab));
    await buildBootDisk(site.file('base.raw'));
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', '-b', site.file('base.raw'), '-F', 'raw', site.file('shop.qcow2')]);
    await runCommand(['truncate', '-s', '4G', site.file('thin.raw')]);
    await runCommand(['truncate', '-s', '8M', site.file('blank.raw')]);
  }, stageMsMax);
  afterAll(() => site?.lower());

  it('leaves a domain alone that is paused, or does not shut down', async () => {
    expect((await site.import('nothing')).said).toContain("failed to get domain 'nothing'");
    await startDomain('deaf', diskXml('vda', 'virtio', site.file('blank.raw'), 'raw'));
    await virsh('suspend', 'deaf');
    expect((await site.import('deaf')).said).toContain('it is paused');
    await virsh('resume', 'deaf');
    expect((await site.import('deaf', '--grace', '1s')).said).toContain('has not shut down');
    await expectUntouched('deaf');
    await virsh('destroy', 'deaf');
  }, stageMsMax);

  it('starts the domain again if the VM cannot start', async () => {
    await startDomain('shop', diskXml('vda', 'virtio', site.file('shop.qcow2'), 'qcow2')
      + diskXml('vdb', 'virtio', site.file('thin.raw'), 'raw') + interfaceXml('52:54:00:12:34:56'));
    expect(await site.lab.untilRedis(address, 'SET from libvirt')).toBe('+OK');
    expect(await site.import('shop', '--dry-run')).toEqual({ code: 0, said: expect.stringContaining('52:54:00:12:34:56') });
    const { code, said } = await site.import('shop', '--cpu-model', 'Z80');
    expect([code === 0, said]).toEqual([false, expect.stringMatching(/starting shop in libvirt again[^]*Z80/)]);
    await expectUntouched('shop');
    expect(await site.lab.untilRedis(address, 'GET from')).toBe('libvirt');
  }, stageMsMax);

  it('keeps every write up to the shutdown, and leaves the domain off', async () => {
    let acknowledged = 0;
    const writing = (async () => {
      for (;;) acknowledged = Number((await site.lab.redis(address, 'INCR count')).slice(1));
    })().catch(() => undefined);
    const { code, said } = await site.import('shop');
    await writing;
    console.info(said);
    expect([code, said]).toEqual([0, expect.stringMatching(/mirroring vdb[^]*shutting shop down\ncreating[^]*shop is running/)]);
    expect(acknowledged).toBeGreaterThan(1);
    expect(Number(await site.lab.untilRedis(address, 'GET count'))).toBeGreaterThanOrEqual(acknowledged);
    expect(await site.stateAndAutostart('shop')).toBe('shut off disable');
    expect(readdirSync(imageDirectory(site.lab.stage.lab))).toEqual(images);
    const { disksDirectory } = site.lab.paths('shop');
    expect(Number.parseInt(await runCommand(['du', '-sm', disksDirectory]), 10)).toBeLessThan(200);
  }, stageMsMax);

  it('copies the files of a domain that is off', async () => {
    expect((await site.import('shop', '--name', 'again')).said).toContain('the VM shop has its MAC address');
    await site.lab.client.vms.delete('shop');
    expect(await site.import('shop')).toEqual({ code: 0, said: expect.stringContaining(`copying ${site.file('shop.qcow2')}`) });
    expect(await site.lab.untilRedis(address, 'GET from')).toBe('libvirt');
  }, stageMsMax);
});
