/** Foreign descriptions as specs, and a spec as a libvirt domain. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { domainXml } from '../../client/vm-import/domain-xml.ts';
import { planImport } from '../../client/vm-import/imports.ts';
import { mirrorsWereComplete } from '../../client/vm-import/takeover.ts';
import { hostName } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { gib, mib } from '../../contracts/units.ts';

const folder = mkdtempSync(join(tmpdir(), 'import-'));
afterAll(() => rmSync(folder, { recursive: true }));
const sample = (name: string): string => readFileSync(join(import.meta.dirname, 'samples', name), 'utf8');
const planOf = (content: string | Buffer, choices = {}) => {
  writeFileSync(join(folder, 'vm'), content);
  return planImport(join(folder, 'vm'), choices);
};
const items = (list: readonly { item: string }[]): string[] => list.map(({ item }) => item);

test('a libvirt domain keeps its identity and hardware, and the rest is named', async () => {
  const { spec, leftOut, changed } = await planOf(sample('windows.xml'));
  expect(spec).toEqual({
    name: 'win-11', uuid: '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30', memoryBytes: 8 * gib, machineType: 'q35',
    vcpuCount: 4, cpuTopology: { sockets: 1, cores: 2, threads: 2 }, cpuModel: 'Skylake-Server-v4',
    cpuFlags: ['+md-clear', '-hle'], hyperv: true, clock: 'localtime', guestAgent: true,
    tpm: true, screen: true, watchdog: true, balloon: true, rng: true,
    boot: { firmware: 'uefi', secureBoot: true, order: ['sdb', 'sda'], cloudInitUserData: null },
    disks: [
      { name: 'sda', bus: 'scsi', serial: 'SYSTEM-1', limits: { iops: 500 }, sourceImage: '/var/lib/libvirt/images/win.qcow2' },
      { name: 'sdb', bus: 'sata', cdrom: true, serial: 'QM00003', sourceImage: '/var/lib/libvirt/images/setup.iso' }],
    nics: [{ macAddress: '52:54:00:12:34:56', model: 'e1000e', mtu: 1400, segment: 'br0' },
      { macAddress: '52:54:00:12:34:57', model: 'virtio', segment: 'dmz' }],
    sourceState: { variablesPath: '/var/lib/libvirt/qemu/nvram/win_VARS.fd',
      tpmPath: '/var/lib/libvirt/swtpm/0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30/tpm2/tpm2-00.permall' },
  });
  expect(leftOut.map(({ item, needsConsent }) => [item, needsConsent]))
    .toEqual([['sound ich9', false], ['hostdev pci', true], ['backend random of the rng', false], ['CPU flag +invtsc', false]]);
  expect(items(changed)).toEqual(expect.arrayContaining(['name', 'TPM', 'graphics spice', 'machine type']));
});

test('an exported domain describes the same VM', async () => {
  const { spec: imported } = await planOf(sample('windows.xml').replace('<serial>', '<wwn>5000c500a1b2c3d5</wwn>$&')
    .replace('</os>', "<smbios mode='sysinfo'/>$&<genid/><sysinfo type='smbios'><system><entry name='sku'>a</entry></system></sysinfo>"));
  const spec = completeSpec(parseVmRequest(imported, 'spec'), { host: hostName('h1'), machineType: 'pc-q35-7.2',
    cpuModel: '', segments: [], macAddresses: [], cloudInitNetwork: false }, []);
  const files = new Map([['disk-sda', '/var/lib/libvirt/images/win.qcow2'], ['firmware', '/a & <b>.fd'],
    ['disk-sdb', '/var/lib/libvirt/images/setup.iso'], ['nvram', '/var/lib/libvirt/qemu/nvram/win_VARS.fd']]);
  const { spec: again } = await planOf(domainXml(spec, files));
  expect(again).toEqual(imported);
});

test("only those of a domain's lifecycle actions are left out that differ from the defaults", async () => {
  const { leftOut } = await planOf(`<domain><name>a</name><memory>65536</memory><on_poweroff>destroy</on_poweroff>
    <on_reboot>restart</on_reboot><on_crash>coredump-restart</on_crash>
    <devices><disk><source file='/a'/><target dev='vda'/></disk></devices></domain>`);
  expect(items(leftOut)).toEqual(['on_crash coredump-restart']);
});

test('a domain keeps its rates, and says that its UEFI variables are new', async () => {
  const domain = `<domain><name>a</name><memory>65536</memory><os firmware='efi'/><devices><disk><source file='/a'/><target dev='vda'/></disk>
    <interface><bandwidth><inbound average='100'/></bandwidth></interface></devices></domain>`;
  const { spec, changed } = await planOf(domain);
  expect(spec.nics?.[0]?.limits).toEqual({ receive: 102_400 });
  expect(items(changed)).toContain('UEFI variables');
  expect((await planOf(domain, { sources: { nvram: '/vars' } })).spec.sourceState).toEqual({ variablesPath: '/vars' });
});

test.each<[string, boolean]>([
  ['BLOCK_JOB_READY SHUTDOWN BLOCK_JOB_CANCELLED', true], ['BLOCK_JOB_READY BLOCK_JOB_ERROR SHUTDOWN', false],
  ['BLOCK_JOB_READY BLOCK_JOB_COMPLETED SHUTDOWN', false], ['BLOCK_JOB_READY', false], ['SHUTDOWN', false],
])('after the events %s, trust in the mirrors is %s', (names, isTrusted) => {
  const events = names.split(' ').map((name) => `event ${name} at 1.0 for domain 'a': {"guest":true}`);
  expect(mirrorsWereComplete(events)).toBe(isTrusted);
  expect(mirrorsWereComplete(events.map((line) => line.replace('true', 'false')))).toBe(false);
});

test('a Proxmox configuration gives its current state, not a snapshot', async () => {
  const { spec, leftOut } = await planOf(sample('100.conf'));
  expect(spec).toMatchObject({ name: 'shop-example', memoryBytes: 192 * mib, machineType: 'q35', tpm: true, guestAgent: true,
    disks: [{ name: 'scsi0', bus: 'scsi', sourceImage: join(folder, 'vm-100-disk-0') }],
    nics: [{ macAddress: 'bc:24:11:0a:0b:0c', model: 'virtio' }] });
  expect((await planOf(sample('100.conf').replace('agent: 1', 'agent: "1" # on'))).spec).toEqual(spec);
  expect(items(leftOut)).toEqual(['section [before]', 'drive ide2', 'notes', 'parent', 'firewall=1 of net0',
    'iothread=1 of scsi0', 'size=4M of tpmstate0', 'booting from ide2', 'booting from the network']);
});

test('an OVF keeps its disks in order, and a controller that we lack becomes SATA', async () => {
  const { spec, changed } = await planOf(sample('appliance.ovf').replace('VirtioSCSI', 'lsilogic').replace('"bios"', '"efi"'));
  expect(spec).toMatchObject({ name: 'appliance', memoryBytes: 192 * mib, boot: { firmware: 'uefi' },
    nics: [{ macAddress: '00:50:56:01:02:03' }],
    disks: [{ bus: 'sata', sourceImage: join(folder, 'disk1.vmdk') }, { bus: 'sata', sizeBytes: 16 * mib }] });
  expect(changed).toContainEqual({ item: 'disk0', reason: 'its lsilogic controller becomes SATA' });
});

test.each(['windows.xml', '100.conf', 'appliance.ovf'])('%s means the same as Windows saves it', async (name) => {
  const text = `\ufeff${sample(name).replaceAll('\n', '\r\n')}`;
  const plan = await planOf(sample(name));
  expect([await planOf(text), await planOf(Buffer.from(text, 'utf16le'))]).toEqual([plan, plan]);
});

test('the operator chooses segments, sources and the CPU', async () => {
  const { spec } = await planOf(sample('windows.xml'), { name: 'w', cpuModel: 'Westmere',
    segments: { 'DMZ': 'outer', '*': 'office' }, sources: { sda: '/x.qcow2', sdb: 'none', tpm: 'none' } });
  expect(spec).toMatchObject({ name: 'w', cpuModel: 'Westmere', tpm: true, disks: [{ sourceImage: '/x.qcow2' }],
    nics: [{ segment: 'office' }, { segment: 'outer' }] });
  expect([spec.cpuFlags, spec.sourceState]).toEqual([undefined, { variablesPath: expect.any(String) }]);
  await expect(planOf(sample('windows.xml'), { sources: { vda: '/x' } })).rejects.toThrow(/no source named vda, only sda/);
  await expect(planOf(sample('windows.xml'), { segments: { lan: 'a' } })).rejects.toThrow(/no network lan, only br0/);
});

test.each<[string, RegExp]>([
  ['<!DOCTYPE a [<!ENTITY b "c"><!ENTITY d "&b;&b;">]><domain><name>&d;</name></domain>', /entity declaration/],
  ['<domain><name>&outside;</name></domain>', /not well-formed/],
  [sample('windows.xml').slice(0, 900), /not well-formed/],
  [sample('windows.xml').replace('x86_64', 'aarch64'), /aarch64/],
  [sample('windows.xml').replace('>8<', '>8 GB<'), /<memory> is "8 GB"/],
  [sample('100.conf').replace('memory: 192', 'memory: 192\nmemory: 64'), /line 9: memory appears twice/],
  ['arch: amd64\ncores: 1\nrootfs: local:1\n', /container/],
  ['', /is empty/], ['name: web\nmemory: 2G\nimage: a.qcow2\n', /vm create/],
])('bad description %# is refused by name', async (content, why) => {
  await expect(planOf(content)).rejects.toMatchObject({ code: 'input/invalid', detail: expect.stringMatching(why) });
});
