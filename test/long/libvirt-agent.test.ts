/** Application-consistent points of a libvirt domain, by the stock Debian guest's agent. */
import { existsSync, utimesSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { placeDebianImage } from '../../lab/debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey } from '../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { retryOnError } from '../../lib/poll.ts';
import { buildSeed } from '../../runners/hypervisor/cloud-init-seed.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { diskXml, interfaceXml, LibvirtStage, missingForLibvirt } from '../support/libvirt-stage.ts';
import { until } from '../support/move-stage.ts';

const macAddress = '52:54:00:12:34:61';

describeWith('a protected domain with an agent', [...missingForLibvirt(), ...missingPrograms('mmdebstrap')], () => {
  let site: LibvirtStage;
  const isFrozen = async (): Promise<boolean> =>
    /frozen/.test(await site.libvirt.virsh('qemu-agent-command', 'debian', '{"execute":"guest-fsfreeze-status"}'));
  const backup = async () => (await (await site.lab.client.operations.backupVm({ vm: 'debian' })).wait()).point;

  beforeAll(async () => {
    site = await LibvirtStage.raise(1);
    const image = await placeDebianImage(site.file(''), console.info);
    writeFileSync(site.file('seed.iso'), buildSeed(debianSpec({ name: vmName('debian'), image,
      sshKey: await labSshKey(site.lab.stage.lab), nic: { macAddress, address: '198.18.1.61/24' } })) ?? '');
    await site.define(`<domain type='qemu'><name>debian</name><memory unit='MiB'>512</memory><os><type machine='pc'>hvm</type></os>
      <features><acpi/></features><devices>${diskXml('vda', 'virtio', image, 'qcow2')}${interfaceXml(macAddress)}<serial type='null'/>
      ${diskXml('hdc', 'ide', site.file('seed.iso'), 'raw', 'cdrom')}<video><model type='vga'/></video>
      <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices></domain>`);
    await site.libvirt.virsh('start', 'debian');
    await site.lab.ok('protect', '--libvirt', 'debian', '--to', 'offsite', '--rpo', 'none');
    await retryOnError(isFrozen, { timeoutMs: debianBootMsMax, intervalMs: 2_000 });
  }, buildMsMax);
  afterAll(() => site?.lower());

  it('gets application-consistent points, and is thawed', async () => {
    // A freeze that takes over ten seconds is given up, as on a busy machine.
    await until('a frozen point', async () => (await backup())?.consistency === 'application' || null, 240_000);
    expect(await isFrozen()).toBe(false);
  });

  it("leaves another tool's freeze alone", async () => {
    await site.libvirt.virsh('domfsfreeze', 'debian');
    expect([(await backup())?.consistency, await isFrozen()]).toEqual(['crash', true]);
    await site.libvirt.virsh('domfsthaw', 'debian');
  });

  const directory = (): string => site.lab.paths('debian').directory.replace('/vms/', '/libvirt/');

  it('is thawed after a pause that has made the thaw fail', async () => {
    await site.libvirt.virsh('domfsfreeze debian; suspend debian');
    writeFileSync(`${directory()}/frozen`, '');
    utimesSync(`${directory()}/frozen`, 1, 1);
    await sleep(10_000);
    await site.libvirt.virsh('resume', 'debian');
    await until('the thaw', async () => !await isFrozen() || null, 60_000);
    await until('its record is gone', async () => !existsSync(`${directory()}/frozen`) || null, 30_000);
  });

  it('is thawed if its runner is killed during the freeze and stays away', async () => {
    const { stage } = site.lab;
    const hasFlag = (): boolean => existsSync(`${directory()}/frozen`);
    await site.lab.client.operations.backupVm({ vm: 'debian' });
    await retryOnError(async () => expect(hasFlag()).toBe(true), { timeoutMs: 120_000, intervalMs: 2 });
    await stage.process('host-h1').kill();
    await until('the thaw', async () => !hasFlag() || null, 120_000);
    await expect.poll(() => site.libvirt.virsh('domjobinfo', 'debian'), { timeout: 60_000 }).toContain('None');
    expect(await isFrozen()).toBe(false);
  });
});
