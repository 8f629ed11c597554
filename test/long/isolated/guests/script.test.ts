/** guest.sh on the settings of stock guests. The programs that read those settings do not run. */
import { rmSync, statSync } from 'node:fs';
import { expect, it } from 'vitest';
import { cloudProviders } from '../../../../contracts/cloud/config.ts';
import { guestProblems, lastingProblems } from '../../../../contracts/cloud/guest.ts';
import { parseGuestFacts } from '../../../../runners/host/cloud/guest-script.ts';
import { describeWith, missingRoot } from '../../../support/lab-needs.ts';
import { bootsWith, enabled, program, stubRoot, type Files } from './stub-root.ts';

const nm = enabled('NetworkManager');
const server = { ...nm, '/usr/lib/NetworkManager/conf.d/00-server.conf': '[main]\nno-auto-default=*\n' };
const profile = (text: string) =>
  ({ '/etc/NetworkManager/system-connections/Wired 1': `[connection]\ntype=ethernet\n${text}\n` });
const networkd = (match: string, network = 'Address=192.0.2.1/24') => ({
  ...enabled('systemd-networkd'),
  '/etc/systemd/network/10-a.network': `[Match]\n${match}\n[Network]\n${network}\n` });
const anyCard = { '/etc/systemd/network/99-b.network': '[Match]\nName=e*\n[Network]\nDHCP=yes\n' };
const ifupdown = (text: string) =>
  ({ ...enabled('networking'), ...program('dhclient'), '/etc/network/interfaces': text });
const ifcfg = (text: string) => ({ '/etc/sysconfig/network-scripts/ifcfg-eth0': `DEVICE="eth0"\n${text}` });
const wicked = (method: string) =>
  ({ ...enabled('wicked'), '/etc/sysconfig/network/ifcfg-eth0': `BOOTPROTO='${method}'\nSTARTMODE='auto'` });
const file = (path: string, text: string) => ({ ...nm, [path]: `${text}\n` });
const [mac, noDhcp] = ['52:54:00:00:00:0a', 'would not use DHCP'];
const cloudInit = { ...nm, ...program('cloud-init'), '/var/lib/cloud/instance/obj.pkl': '' };
const lvmDevices = '/etc/lvm/devices/system.devices';

const ready: Record<string, Files> = {
  'NetworkManager as it comes': nm,
  'a static address for one MAC address': { ...networkd(`MACAddress=${mac}`), ...anyCard },
  'a drop-in that turns DHCP on':
    { ...networkd('Name=!lo', ''), '/run/systemd/network/10-a.network.d/a.conf': '[Network]\nDHCP=ipv4' },
  'eth0 in an included file': { ...ifupdown('source interfaces.d/*'), ...bootsWith('net.ifnames=0'),
    '/etc/network/interfaces.d/a': 'auto eth0\niface eth0 inet dhcp' },
  'ifupdown with patterns':
    ifupdown(`auto mac/${mac}=home /e*=any\niface home inet static\niface any inet dhcp`),
  'paths that stay, or are not used': file('/etc/fstab',
    '# /dev/vda1\n/dev/disk/by-id/dm-uuid-LVM-a / ext4 rw\n/dev/vdz /media/usb auto noauto'),
  'volume groups that are named like disks': file('/etc/fstab', '/dev/vdata/db /a xfs rw\n/dev/hdd/b /b xfs rw'),
  'a CD drive that may be absent':
    file('/etc/fstab', '/dev/sr0 /a udf,iso9660 user,noauto\n/dev/cdrom /b iso9660 nofail'),
  'the menu of a SUSE image': file('/boot/grub/grub.cfg', '\t$linux /boot/vmlinuz-6.1 console=ttyS0'),
  'LVM devices by name': file(lvmDevices, 'IDTYPE=devname IDNAME=/dev/vda2 DEVNAME=/dev/vda2'),
};

const fixable: Record<string, [files: Files, problem: string, path: string, afterwards: string]> = {
  'a nofail data disk': [file('/etc/fstab', '/dev/vdb /db ext4 defaults,nofail\n/dev/vdb1\tnone swap sw'),
    '/etc/fstab names /dev/vdb,', '/etc/fstab', 'UUID=id-vdb /db ext4 defaults,nofail\nUUID=id-vdb1\tnone'],
  'a serial number': [file('/etc/fstab', '/dev/disk/by-id/virtio-a+b /db xfs noauto'),
    'virtio-a+b', '/etc/fstab', 'UUID=id-virtio-a+b /db'],
  'crypttab': [file('/etc/crypttab', 'vault /dev/vdb /key luks'), 'crypttab', '/boot/initrd.img-6.1', 'rebuilt'],
  'resume=': [{ ...nm, ...bootsWith('resume=/dev/vda2') }, 'command line', '/boot/grub/grub.cfg', 'resume=UUID=id-vda2'],
  'RESUME=': [file('/etc/initramfs-tools/conf.d/resume', 'RESUME=/dev/vda2'),
    'conf.d/resume', '/etc/initramfs-tools/conf.d/resume', 'RESUME=UUID=id-vda2'],
  'a mount unit': [file('/etc/systemd/system/a\\x2db.mount', '[Mount]\nWhat=/dev/vdb'),
    'a\\x2db.mount', '/etc/systemd/system/a\\x2db.mount', 'What=/dev/disk/by-uuid/id-vdb'],
  'LVM devices by serial number': [file(lvmDevices, 'IDTYPE=sys_serial IDNAME=data DEVNAME=/dev/vdb'),
    lvmDevices, `/var/lib/novacron-before${lvmDevices}`, 'sys_serial'],
  'NetworkManager on a server': [{ ...server, ...profile('interface-name=enp1s0') },
    noDhcp, '/etc/NetworkManager/system-connections/novacron-dhcp.nmconnection', 'method=auto'],
  'the Debian installer\'s ifupdown': [ifupdown('allow-hotplug enp1s0\niface enp1s0 inet dhcp'),
    noDhcp, '/etc/network/interfaces', 'allow-hotplug ens5\niface ens5 inet dhcp'],
  'a file that source-directory skips': [
    { ...ifupdown('source-directory interfaces.d'), ...bootsWith('net.ifnames=0'),
      '/etc/network/interfaces.d/eth0.cfg': 'auto eth0\niface eth0 inet dhcp' },
    noDhcp, '/etc/network/interfaces', 'iface eth0 inet dhcp'],
  'network-scripts with a MAC address': [
    { ...enabled('network'), ...program('dhclient'), '/etc/sysconfig/network-scripts/ifup-eth': '',
      ...ifcfg(`HWADDR=${mac}\nBOOTPROTO=dhcp`) },
    noDhcp, '/etc/sysconfig/network-scripts/ifcfg-novacron-eth0', 'BOOTPROTO=dhcp'],
  'wicked with a reserved name': [
    { ...wicked('dhcp'), '/usr/lib/udev/rules.d/75-persistent-net-generator.rules': '',
      '/etc/udev/rules.d/70-persistent-net.rules': `SUBSYSTEM=="net", ATTR{address}=="${mac}", NAME="eth0"` },
    noDhcp, '/etc/sysconfig/network/ifcfg-eth1', 'BOOTPROTO=dhcp'],
  'a udev name for any card': [
    { ...networkd('Name=e*', 'DHCP=yes'), '/etc/udev/rules.d/70-a.rules': 'SUBSYSTEM=="net", NAME="lan"' },
    noDhcp, '/etc/systemd/network/zz-novacron-dhcp.network', 'eth* lan'],
  'cloud-init that has never run': [
    { ...file('/etc/cloud/cloud.cfg', 'manual_cache_clean: true'), ...program('cloud-init') },
    'SSH host keys', '/etc/cloud/cloud-init.disabled', ''],
  'cloud-init': [cloudInit, 'SSH host keys', '/etc/cloud/cloud.cfg.d/99-novacron.cfg', 'manual_cache_clean'],
  'cloud-init from Azure': [
    { ...file('/var/lib/cloud/instance/datasource', 'DataSourceAzure: a'), ...cloudInit,
      '/etc/cloud/cloud.cfg': 'manual_cache_clean: true' }, 'old provider', '/etc/cloud/cloud-init.disabled', ''],
};

const refused: Record<string, [files: Files, problem: string]> = {
  'a disk without a UUID': [file('/etc/fstab', '/dev/vdz /db ext4 nofail'), '/dev/vdz'],
  'a cloned disk': [file('/etc/fstab', '/dev/vdy /db ext4 nofail'), '/dev/vdy'],
  'an external journal': [file('/etc/fstab', 'UUID=a /db xfs logdev=/dev/vdc,rw'), '/dev/vdc:'],
  'swap with a random key': [file('/etc/crypttab', 'a /dev/sdb /dev/urandom swap'), 'crypttab'],
  'a CD that the boot waits for': [file('/etc/fstab', '/dev/sr0 /repo iso9660 defaults'), '/dev/sr0'],
  'a swap unit': [file('/etc/systemd/system/dev-vdb.swap', 'What=/dev/vdb'), 'dev-vdb.swap'],
  'RAID members': [file('/etc/mdadm/mdadm.conf', 'DEVICE /dev/vd*'), 'mdadm.conf'],
  'an LVM filter': [file('/etc/lvm/lvm.conf', ' filter = [\n "a|/dev/vdb|", "r|.*|" ]'), 'lvm.conf'],
  'a static ens5': [{ ...networkd('Name=ens5'), ...anyCard }, '10-a.network'],
  'a static profile for any card': [{ ...nm, ...profile('[ipv4]\nmethod=manual') }, 'Wired 1'],
  'a static ifcfg file': [{ ...nm, ...ifcfg('BOOTPROTO=none') }, 'ifcfg-eth0'],
  'static wicked': [wicked('static'), 'ifcfg-eth0'],
  'static ifupdown beside NetworkManager':
    [{ ...nm, ...ifupdown('auto eth0\niface eth0 inet static') }, '/etc/network/interfaces'],
  'a port of an ifupdown bridge': [
    ifupdown('iface eth0 inet manual\nauto br0\niface br0 inet static\n bridge_ports eth0'), '/etc/network/interfaces'],
  'an ifcfg file that no service reads': [
    { ...nm, ...ifcfg('BOOTPROTO=dhcp\nNM_CONTROLLED=no') }, 'no known network manager'],
  'unmanaged cards': [file('/etc/NetworkManager/conf.d/a.conf', '[keyfile]\nunmanaged-devices=*,except:type:wifi'),
    'no known network manager'],
  'ip=': [{ ...nm, ...bootsWith('ip=192.0.2.1::192.0.2.9') }, 'remove ip='],
};

function guestOf(...args: Parameters<typeof stubRoot>) {
  const guest = stubRoot(...args);
  const facts = () => parseGuestFacts(guest.run('inspect'));
  return { ...guest, facts, problems: () => guestProblems(facts(), 'aws', 'bios') };
}

describeWith('guest.sh', missingRoot(), () => {
  it.for(Object.entries(ready))('accepts %s', ([, files]) => {
    const facts = guestOf(files).facts();
    expect([...cloudProviders, 'host' as const].flatMap((to) => guestProblems(facts, to, 'bios'))).toEqual([]);
  });

  it.for(Object.entries(fixable))('names and corrects %s', ([, [files, problem, path, afterwards]]) => {
    const guest = guestOf(files);
    const facts = guest.facts();
    expect(guestProblems(facts, 'aws', 'bios').join()).toContain(problem);
    expect(lastingProblems(facts, 'aws')).toEqual([]);
    guest.run('prepare');
    expect(guest.problems()).toEqual([]);
    const text = guest.read(path);
    expect(text).toContain(afterwards);
    guest.run('prepare');
    expect(guest.read(path)).toBe(text);
  });

  it.for(Object.entries(refused))('says beforehand that it cannot correct %s', ([, [files, problem]]) => {
    const guest = guestOf(files);
    expect(lastingProblems(guest.facts(), 'aws')).toEqual([expect.stringContaining(problem)]);
    guest.run('prepare');
    expect(guest.problems()).toEqual([expect.stringContaining(problem)]);
  });

  it('judges the card of a host by its own name, driver and address', () => {
    const problems = (files: Files) => guestOf(files, { COPY_UUIDS: '', HOST_MAC: mac }).problems().join();
    expect(problems(networkd('MACAddress=0a:00:00:00:00:01', 'DHCP=yes'))).toContain(noDhcp);
    expect(problems(networkd('Driver=ena', 'DHCP=yes'))).toContain(noDhcp);
    expect(problems(networkd(`MACAddress=${mac.toUpperCase()}\nName=eth0`))).toBe('');
  });

  it('judges the kernel that RHEL boots, whose name sorts before that of its first one', () => {
    const [first, update] = ['4.18.0-553.el8_10.x86_64', '4.18.0-553.16.1.el8_10.x86_64'];
    const guest = guestOf({
      ...program('grubby', `[ "$1" != --default-kernel ] || echo /boot/vmlinuz-${update}`),
      ...Object.fromEntries([first, update].flatMap((release) => [`/boot/vmlinuz-${release}`,
        `/usr/lib/modules/${release}/modules.dep`, `/usr/lib/modules/${release}/modules.builtin`,
      ]).map((path) => [path, ''])),
    });
    rmSync(`${guest.root}/boot/vmlinuz-6.1`);
    expect(guest.facts().kernel).toBe(update);
  });

  it('keeps the volumes that only the old dracut image of a copy names', () => {
    const guest = guestOf({
      ...file(lvmDevices, 'IDTYPE=sys_serial'), '/etc/dracut.conf.d/a.conf': '',
      ...program('lsinitrd', 'echo " rd.lvm.lv=system/root"; echo "resume=/dev/vda2 rd.md.uuid=a:b"'),
      ...program('dracut', 'printf "%s|" "$@" >/boot/initrd.img-6.1.new'),
    }, { COPY_UUIDS: '' });
    rmSync(`${guest.root}/stubs/mkinitramfs`);
    guest.run('prepare');
    expect(guest.read('/boot/initrd.img-6.1'))
      .toContain('--no-hostonly|--kernel-cmdline|rd.lvm.lv=system/root rd.md.uuid=a:b|');
  });

  it('lets netplan write its files in a copy', () => {
    const guest = guestOf({ '/etc/netplan/a.yaml': '', '/usr/libexec/netplan/generate': `#!/bin/sh
      mkdir -p /run/systemd/network; printf '[Match]\\nName=e*' >/run/systemd/network/10-netplan-a.network`,
    }, { COPY_UUIDS: '' });
    expect(guest.problems()).toEqual([expect.stringContaining('10-netplan-a.network')]);
  });

  it('takes no device of the helper for one of the copy, and labels what it writes', () => {
    const guest = guestOf({
      ...server, ...program('setfiles'), '/etc/fstab': '/dev/vdb /a xfs rw\n/dev/sdb /b xfs rw\n',
      '/etc/selinux/config': 'SELINUX=enforcing\nSELINUXTYPE=mls', '/etc/selinux/mls/contexts/files/file_contexts': '',
      '/etc/mtab': 'none / ext4 rw 0 0\n', '/proc/self/mountinfo': '1 0 0:1 / / rw - ext4 none rw\n',
    }, { COPY_UUIDS: '/dev/vdb mapped' });
    guest.run('prepare');
    expect(guest.read('/etc/fstab')).toBe('UUID=mapped /a xfs rw\n/dev/sdb /b xfs rw\n');
    const written = '/etc/NetworkManager/system-connections/novacron-dhcp.nmconnection';
    expect(guest.read('/calls')).toMatch(new RegExp(`^setfiles /etc/selinux/mls/.* ${written}`));
    expect(statSync(guest.root + written).mode & 0o777).toBe(0o600);
  });

  it('stops under a confined agent, and for an unknown word', () => {
    const guest = guestOf({ '/proc/self/attr/current': 'system_u:system_r:virt_qemu_ga_t:s0' });
    expect(guest.facts).toThrow('77: SELinux confines');
    expect(() => guest.run('help')).toThrow('2: usage');
  });
});
