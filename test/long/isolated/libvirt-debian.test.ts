/**
 * The Debian guest goes from a real libvirt through NovaCron and back, with UEFI, a TPM, a
 * virtio-scsi disk and a CD-ROM. A secret that was sealed in its TPM unseals at each stop.
 */
import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import { mib } from '../../../contracts/units.ts';
import { runCommand } from '../../../lab/command.ts';
import { placeDebianImage } from '../../../lab/debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey, sshCommand } from '../../../lab/debian-guest/spec.ts';
import { vmBridge } from '../../../lab/network/plan.ts';
import { retryOnError } from '../../../lib/poll.ts';
import { buildSeed } from '../../../runners/hypervisor/cloud-init-seed.ts';
import { describeWith, missingPrograms } from '../../support/lab-needs.ts';
import { diskXml, interfaceXml, LibvirtStage, missingForLibvirt } from '../../support/libvirt-stage.ts';

const [address, macAddress, uuid] = ['198.18.1.60', '52:54:00:12:34:60', '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30'];
const variable = '/sys/firmware/efi/efivars/Kept-11111111-1111-1111-1111-111111111111';
const [secret, cd] = [randomBytes(16).toString('hex'), randomBytes(mib)];
const sealer = readFileSync(join(import.meta.dirname, '../../support/tpm-seal.py'), 'utf8');

/** Opens a VNC session, and returns a function that fetches one pixel of the screen. */
async function openVnc(socket: Socket): Promise<() => Promise<void>> {
  onTestFinished(() => void socket.destroy());
  const reply = async (request?: Uint8Array | string): Promise<Buffer> => {
    if (request !== undefined) socket.write(request);
    return (await once(socket, 'data'))[0] as Buffer;
  };
  await reply(await reply());
  await reply(Uint8Array.of(1));
  expect(String(await reply(Uint8Array.of(1)))).toContain('QEMU (debian)');
  return async () => expect((await reply(Uint8Array.of(3, 0, 0, 0, 0, 0, 0, 1, 0, 1)))[0]).toBe(0);
}

describeWith('the Debian guest of a libvirt', [...missingForLibvirt(), ...missingPrograms('mmdebstrap', 'ssh', 'swtpm_setup')], () => {
  let site: LibvirtStage;
  const ssh = (): string[] => sshCommand(site.lab.stage.lab, address);
  const inGuest = async (script: string, input = ''): Promise<string> =>
    (await runCommand([...ssh(), `sudo sh -ec '${script}'`], { input, timeoutMs: 120_000 })).trim();
  const untilUp = (): Promise<string> =>
    retryOnError(() => inGuest('ls /dev/sda /dev/sr0'), { timeoutMs: debianBootMsMax, intervalMs: 2_000 });

  /** The sealed blob lies on the virtio-scsi disk. */
  async function expectSameMachine(): Promise<void> {
    expect.soft((await inGuest(`mount -r /dev/sda /mnt; python3 /root/seal.py unseal </mnt/blob; umount /mnt; echo
      cat ${variable} | tail -c 4; echo; cat /sys/class/dmi/id/product_uuid /sys/class/net/eth0/address
      dd if=/dev/sr0 bs=1M iflag=direct status=none | sha256sum`)).split(/\s+/))
      .toEqual([secret, 'kept', uuid, macAddress, createHash('sha256').update(cd).digest('hex'), '-']);
  }

  beforeAll(async () => {
    site = await LibvirtStage.raise(2);
    const image = await placeDebianImage(site.file(''), console.info);
    writeFileSync(site.file('seed.iso'), buildSeed(debianSpec({ name: vmName('debian'), image,
      sshKey: await labSshKey(site.lab.stage.lab), nic: { macAddress, address: `${address}/24` } })) ?? '');
    writeFileSync(site.file('cd.iso'), cd);
    writeFileSync(site.file('data.raw'), Buffer.alloc(16 * mib));
    await site.define(`<domain type='qemu'><name>debian</name><uuid>${uuid}</uuid><memory unit='MiB'>512</memory>
      <os><type machine='q35'>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
        <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'/></os>
      <features><acpi/></features><cpu mode='custom' check='none'><model>qemu64</model></cpu>
      <devices>${diskXml('vda', 'virtio', image, 'qcow2')}${diskXml('vdb', 'virtio', site.file('seed.iso'), 'raw')}
        <controller type='scsi' model='virtio-scsi'/>${diskXml('sda', 'scsi', site.file('data.raw'), 'raw')}
        ${diskXml('sdb', 'scsi', site.file('cd.iso'), 'raw', 'cdrom')}${interfaceXml(macAddress)}
        <tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm><serial type='null'/>
        <graphics type='vnc'><listen type='none'/></graphics><video><model type='vga'/></video>
        <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices></domain>`);
    await site.libvirt.virsh('autostart', 'debian');
    await site.libvirt.virsh('start', 'debian');
  }, 3 * debianBootMsMax);
  afterAll(() => site?.lower());

  it('seals a secret, and is imported while it runs', async () => {
    await untilUp();
    await inGuest('cat >/root/seal.py', sealer);
    await inGuest(`mke2fs -q -t ext4 /dev/sda; mount /dev/sda /mnt; python3 /root/seal.py seal >/mnt/blob; umount /mnt
      printf "\\007\\0\\0\\0kept" | dd of=${variable} bs=8 iflag=fullblock status=none`, secret);
    await expectSameMachine();
    const { code, said } = await site.import('debian', '--host', 'h1', '--grace', '5min');
    console.info(said);
    expect(code).toBe(0);
    expect.soft(said).not.toContain('copied again');
    expect(await site.stateAndAutostart('debian')).toBe('shut off disable');
    await untilUp();
    await expectSameMachine();
  }, 3 * debianBootMsMax);

  it('migrates live with an SSH and a VNC client attached', async () => {
    const [program = '', ...words] = ssh();
    const session = spawn(program, [...words, 'cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
    onTestFinished(() => void session.kill());
    const lines = createInterface({ input: session.stdout });
    const echo = (text: string): Promise<unknown[]> => {
      session.stdin.write(`${text}\n`);
      return once(lines, 'line');
    };
    expect(await echo('before')).toEqual(['before']);
    await (await openVnc(connect(site.lab.paths('debian', 1).vncSocket)))();
    expect((await site.lab.client.migrate('debian', { to: 'h2', downtimeBudget: '2s' })).warnings).toEqual([]);
    expect(await echo('after')).toEqual(['after']);
    await (await openVnc(connect(site.lab.paths('debian', 2).vncSocket)))();
    await expectSameMachine();
  }, debianBootMsMax);

  it('is protected, and passes a drill in which its copy unseals the secret', async () => {
    await inGuest('cat >/etc/rc.local; chmod +x /etc/rc.local; systemctl -q add-wants multi-user.target rc-local.service; sync',
      `#!/bin/sh\nuntil mount -r /dev/sda /opt; do sleep 1; done
      echo "unsealed $(python3 /root/seal.py unseal </opt/blob)" >/dev/ttyS0; umount /opt\n`);
    await site.lab.ok('protect', 'debian', '--to', 'offsite', '--rpo', 'none');
    const plan = site.lab.file('plan.json', JSON.stringify({ name: 'debian', repository: 'offsite', verify: false,
      vms: [{ name: 'debian', timeout: debianBootMsMax, checks: [{ agent: true }, { console: `unsealed ${secret}` }] }] }));
    expect(JSON.parse(await site.lab.ok('drill', 'run', plan, '--json'))).toMatchObject({ report: { outcome: 'passed' } });
  }, 3 * debianBootMsMax);

  it('is exported, and runs in libvirt again', async () => {
    await inGuest('echo novacron >/root/visited');
    await site.lab.client.vms.stop('debian', { grace: '2min' });
    const { domain } = await site.lab.client.vms.export('debian', site.file('out'));
    await site.lab.client.vms.delete('debian');
    // The export's notes, and this machine's accelerator.
    chmodSync(site.file('out'), 0o755);
    await site.libvirt.virsh('undefine', 'debian', '--nvram', '--tpm');
    await runCommand([...site.libvirt.enter, 'install', '-D', '-m', '600', site.file('out/tpm2-00.permall'),
      `/var/lib/libvirt/swtpm/${uuid}/tpm2/tpm2-00.permall`]);
    await site.define(readFileSync(domain, 'utf8').replace('type="kvm"', 'type="qemu"').replace(/bridge="\w+"/, `bridge="${vmBridge}"`));
    await site.libvirt.virsh('start', 'debian');
    await untilUp();
    await expectSameMachine();
    expect(await inGuest('cat /root/visited')).toBe('novacron');
  }, 3 * debianBootMsMax);
});
