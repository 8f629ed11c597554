/** What each product's fields mean, and that nothing of a description goes unsaid. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { ForeignVm } from '../../client/vm-import/readers/foreign-vm.ts';
import { readLibvirt } from '../../client/vm-import/readers/libvirt.ts';
import { readOvf } from '../../client/vm-import/readers/ovf.ts';
import { readProxmox } from '../../client/vm-import/readers/proxmox.ts';
import { specOf } from '../../client/vm-import/readers/spec-of.ts';
import { parseXml } from '../../client/vm-import/readers/xml.ts';
import { account } from './unaccounted.ts';

const text = (path: string): string => readFileSync(join(import.meta.dirname, path), 'utf8');
const planOf = (vm: ForeignVm) => ({ ...specOf(vm, {}), said: JSON.stringify([vm.changed, vm.leftOut]),
  consent: vm.leftOut.filter(({ needsConsent }) => needsConsent).map(({ item }) => item) });
const proxmox = (lines: string) => planOf(readProxmox(`scsihw: virtio-scsi-pci\n${lines}`, '1.conf'));
const libvirt = (devices: string, more = '') => planOf(readLibvirt(parseXml(`<domain><name>a</name><memory>65536</memory>
  ${more}<devices><controller type='scsi' model='virtio-scsi'/>${devices}</devices></domain>`)));
const disk = (dev: string, bus: string, more = ''): string =>
  `<disk><source file='/${dev}'/><target dev='${dev}' bus='${bus}'/>${more}</disk>`;
const ovf = (path: string, ...edits: [string | RegExp, string][]) =>
  planOf(readOvf(parseXml(edits.reduce((all, [from, to]) => all.replace(from, to), text(`cases/${path}`)))));
const uuid = '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30';

test.each(['samples/windows.xml', 'samples/100.conf', 'samples/appliance.ovf', 'cases/ovirt-ova/rhv.ovf'],
)('every value of %s is kept or listed', (path) => {
  expect(account(text(path))?.neither).toEqual([]);
});

test('that check finds a value that is read and then dropped, and one that is not listed', () => {
  const fault = (vm: ForeignVm) => Object.assign(vm, { name: 'a', leftOut: [] });
  expect(account('name: web\nonboot: 1\n', { fault })?.neither).toEqual(['/name:/ web', '/onboot:/ 1']);
});

test('unknown parts are listed at any depth, without their secrets', () => {
  const { said } = libvirt(disk('vda', 'virtio', "<driver type='raw' novel='1' passwd='hunter2'><deep>a hunter2</deep></driver>"));
  expect(said).toContain('driver novel=1, driver passwd, driver deep of vda');
  expect(said + proxmox('cipassword: hunter2').said).not.toContain('hunter2');
});

test("Proxmox's disks keep what names them in the guest", () => {
  expect(proxmox('ide1: a:b\nsata1: a:c,model=My%20Disk,wwn=0x5000C500A1B2C3D5').disks).toMatchObject([
    { serial: 'QM00002' }, { serial: 'QM00007', identity: { product: 'My Disk', wwn: '5000c500a1b2c3d5' } }]);
  expect(proxmox('machine: pc-q35-10.0\nide2: a:b\nsata0: a:c\nscsi3: a:d,serial=S1').disks).toMatchObject([
    { serial: 'QM00003' }, { serial: 'QM00013' }, { serial: 'S1', identity: { deviceId: 'drive-scsi3' } }]);
});

test("libvirt's disks keep their names, and take the order of their addresses", () => {
  const slot = (number: string): string => `<address type='pci' slot='${number}'/>`;
  expect(libvirt(disk('sdc', 'scsi') + disk('sda', 'scsi', `<serial>${uuid}</serial>`) + disk('hdc', 'ide')).disks)
    .toMatchObject([{ serial: uuid }, { serial: 'drive-scsi0-0-0-2' }, { serial: 'QM00003' }]);
  expect(libvirt(disk('vda', 'virtio', slot('0x0a')) + disk('vdb', 'virtio', slot('0x09'))))
    .toMatchObject({ disks: [{ name: 'vdb' }, { name: 'vda' }], boot: { order: ['vda', 'vdb'] } });
});

test('SMBIOS strings and generation IDs are kept', () => {
  expect(proxmox(`vmgenid: 1\nsmbios1: base64=1,serial=${btoa('A,1')}`)).toMatchObject({ generationId: true, smbios: { serial: 'A,1' } });
  expect(proxmox('vmgenid: 0')).not.toHaveProperty('generationId');
  expect(libvirt('', `<genid>${uuid}</genid><os><smbios mode='sysinfo'/></os>
    <sysinfo type='smbios'><system><entry name='serial'>A1</entry></system></sysinfo>`))
    .toMatchObject({ generationId: true, sourceState: { generationId: uuid }, smbios: { serial: 'A1' } });
});

test.each([
  ['blockio of vda', () => libvirt(disk('vda', 'virtio', "<blockio logical_block_size='4096'/>"))],
  ['acpi of the firmware', () => libvirt('', "<os><type>hvm</type><acpi><table type='slic'>/a</table></acpi></os>")],
  ['booting from the network', () => proxmox('boot: order=net0;scsi0\nscsi0: a:b\nnet0: virtio')],
  ['serial number of scsi0', () => proxmox('scsi0: a:b,serial=a%20b')],
  ['network card 56:6f:00:00:00:01', () => ovf('ovirt-ova/rhv.ovf', ['Linked>true', 'Linked>false'])],
  ['file nvram.dat', () => ovf('ovirt-ova/rhv.ovf', ['<File', '<File href="nvram.dat"/>$&'])],
  ['BiosType 9 of the VM', () => ovf('ovirt-ova/rhv.ovf', ['BiosType>2', 'BiosType>9'])],
])('losing %s needs consent', (item, plan) => {
  expect(plan().consent).toEqual([item]);
});

test("oVirt's boot disk, topology, Secure Boot and other devices are kept", () => {
  expect(ovf('ovirt-ova/rhv.ovf', ['BiosType>2', 'BiosType>3'], ['id="rhv"', `id="${uuid}"`],
    ['<Disk ', '<Disk diskId="data" capacity="1" disk-interface="VirtIO" boot="false"/>$&'],
    [/<rasd:VirtualQuantity>1<[^>]+>/, '<num_of_sockets>2</num_of_sockets><cpu_per_socket>3</cpu_per_socket>'],
    ['<Item>', `<Item><HostResource>ovf:disk/data</HostResource><ResourceType>17</ResourceType></Item>
      <Item><ResourceType>0</ResourceType><Type>rng</Type></Item>$&`],
  )).toMatchObject({ uuid, rng: true, consent: [], vcpuCount: 6, cpuTopology: { sockets: 2, cores: 3 },
    boot: { secureBoot: true, order: ['disk1', 'disk0'] } });
});

test("VirtualBox's disk names, firmware, clock, cables and networks are kept", () => {
  const adapter = (last: number, more = ''): string =>
    `<Adapter enabled="true" MACAddress="08002700000${last}" ${more}><InternalNetwork name="n${last}"/></Adapter>`;
  expect(ovf('ova-disk-not-found/plain.ovf', ['<Disk ', `$&uuid="${uuid}" `],
    ['<Item>', `${'<Item><Connection>Internal</Connection><ResourceType>10</ResourceType></Item>'.repeat(3)}$&`],
    ['</VirtualSystem>', `<Machine><Hardware><Firmware type="EFI"/><RTC localOrUTC="local"/><Network>
      ${adapter(1, 'cable="false"')}${adapter(2, 'type="virtio"')}${adapter(3)}</Network></Hardware></Machine>$&`],
  )).toMatchObject({ clock: 'localtime', boot: { firmware: 'uefi' }, consent: ['network card 08:00:27:00:00:01'],
    disks: [{ serial: 'VB0b7e3c1a-305b8e2c', identity: { product: 'VBOX HARDDISK' } }],
    nics: [{ macAddress: '08:00:27:00:00:02', model: 'virtio', segment: 'internal-n2' }, { segment: 'internal-n3' }] });
});
