/** Writes the libvirt domain of an exported VM. Pure. */
import { DOMImplementation, XMLSerializer, type Element } from '@xmldom/xmldom';
import type { DiskSpec, NicSpec, VmSpec } from '../../contracts/runner.ts';

type Value = string | number | undefined;
/** Name, attributes, and text or children. A false node is left out. */
type Node = readonly [string, Readonly<Record<string, Value>>?, (Value | readonly Node[])?]
  | false | undefined;

/** The path of each exported file: `kernel`, `initrd`, `firmware`, `nvram`, `seed`, `disk-NAME`. */
type Files = ReadonlyMap<string, string>;

/** Whether libvirt 9 takes this key of a disk's `identity`. */
export const isExportable = ({ bus }: DiskSpec, key: string): boolean =>
  (bus === 'scsi' ? key !== 'deviceId' : bus === 'ide' && key === 'wwn');

function diskOf(spec: VmSpec, disk: DiskSpec, index: number, files: Files): Node {
  const { name, format, cdrom, limits, serial = name, identity = {} } = disk;
  // Few libvirt versions emulate NVMe.
  const bus = disk.bus === 'nvme' ? 'sata' : disk.bus ?? 'virtio';
  const prefix = bus === 'virtio' ? 'vd' : bus === 'ide' ? 'hd' : 'sd';
  const place = bus !== 'ide' ? index
    : spec.disks.slice(0, index).filter((one) => one.bus === 'ide').length;
  const order = spec.boot.kind === 'kernel' ? 0
    : (spec.boot.order ?? spec.disks.map((one) => one.name)).indexOf(name) + 1;
  return ['disk', { type: 'file', device: cdrom ? 'cdrom' : 'disk' }, [
    ['driver', { name: 'qemu', type: format }], ['source', { file: files.get(`disk-${name}`) }],
    ['target', { dev: prefix + 'abcdefgh'.charAt(place), bus }], ['serial', {}, serial],
    ...Object.entries(identity).map(([key, text]): Node =>
      isExportable(disk, key) && [key, {}, text]),
    // By its name alone, the eighth disk would get a second controller.
    bus === 'scsi' && ['address', { type: 'drive', controller: 0, unit: index }],
    order > 0 && ['boot', { order }],
    limits && ['iotune', {}, [
      ['total_bytes_sec', {}, limits.bytesPerSecond ?? 0], ['total_iops_sec', {}, limits.iops ?? 0],
    ]],
  ]];
}

const rateOf = (direction: string, bytesPerSecond?: number): Node =>
  bytesPerSecond !== undefined && [direction, { average: Math.round(bytesPerSecond / 1024) }];

const interfaceOf = ({ macAddress, segment, model, mtu, limits }: NicSpec): Node => [
  'interface', { type: 'bridge' }, [
    ['mac', { address: macAddress }], ['source', { bridge: segment }],
    ['model', { type: model ?? 'virtio' }], mtu !== undefined && ['mtu', { size: mtu }],
    limits && ['bandwidth', {},
      [rateOf('inbound', limits.receive), rateOf('outbound', limits.send)]],
  ]];

const devicesOf = (spec: VmSpec, files: Files): readonly Node[] => [
  ...spec.disks.map((disk, index) => diskOf(spec, disk, index, files)),
  files.has('seed') && ['disk', { type: 'file', device: 'disk' }, [
    ['driver', { name: 'qemu', type: 'raw' }], ['source', { file: files.get('seed') }],
    ['target', { dev: 'vdz', bus: 'virtio' }], ['readonly']]],
  spec.disks.some(({ bus }) => bus === 'scsi')
    && ['controller', { type: 'scsi', index: 0, model: 'virtio-scsi' }],
  ...spec.nics.map(interfaceOf),
  ['serial', { type: 'pty' }],
  spec.guestAgent && ['channel', { type: 'unix' }, [
    ['target', { type: 'virtio', name: 'org.qemu.guest_agent.0' }]]],
  spec.screen && ['graphics', { type: 'vnc', autoport: 'yes', listen: '127.0.0.1' }],
  spec.screen && ['video', {}, [['model', { type: 'vga' }]]],
  spec.screen && ['input', { type: 'tablet', bus: 'usb' }],
  spec.rng && ['rng', { model: 'virtio' }, [['backend', { model: 'random' }, '/dev/urandom']]],
  ['memballoon', { model: spec.balloon ? 'virtio' : 'none' }],
  spec.watchdog && ['watchdog', { model: 'i6300esb', action: 'reset' }],
  spec.tpm && ['tpm', { model: 'tpm-tis' }, [['backend', { type: 'emulator', version: '2.0' }]]],
];

function domainOf(spec: VmSpec, files: Files): Node {
  const { boot, vcpuCount, cpuFlags = [] } = spec;
  const isSecure = boot.kind === 'disk' && boot.secureBoot === true;
  const on = (name: string): Node => [name, { state: 'on' }];
  return ['domain', { type: 'kvm' }, [
    ['name', {}, spec.name], spec.uuid !== undefined && ['uuid', {}, spec.uuid],
    ['memory', { unit: 'KiB' }, spec.memoryBytes / 1024], ['vcpu', {}, vcpuCount],
    // An export is a copy, so libvirt is to choose a new ID.
    spec.generationId && ['genid'],
    spec.smbios && ['sysinfo', { type: 'smbios' }, [['system', {},
      Object.entries(spec.smbios).map(([name, text]): Node => ['entry', { name }, text])]]],
    ['os', {}, [
      ['type', { arch: 'x86_64', machine: spec.machineType }, 'hvm'],
      files.has('firmware') && ['loader',
        { readonly: 'yes', type: 'pflash', secure: isSecure ? 'yes' : 'no' },
        files.get('firmware')],
      ...['nvram', 'kernel', 'initrd']
        .map((name): Node => files.has(name) && [name, {}, files.get(name)]),
      boot.kind === 'kernel' && ['cmdline', {}, boot.commandLine],
      spec.smbios && ['smbios', { mode: 'sysinfo' }],
    ]],
    ['features', {}, [['acpi'], ['apic'], isSecure && on('smm'), spec.hyperv && ['hyperv', {}, [
      ...['relaxed', 'vapic', 'vpindex', 'runtime', 'synic', 'stimer', 'reset', 'ipi', 'tlbflush']
        .map(on), ['spinlocks', { state: 'on', retries: 8191 }]]]]],
    ['cpu', { mode: 'custom', check: 'none' }, [
      ['model', {}, spec.cpuModel],
      ['topology', spec.cpuTopology ?? { sockets: vcpuCount, cores: 1, threads: 1 }],
      ...cpuFlags.map((flag): Node =>
        ['feature', { policy: flag.startsWith('+') ? 'require' : 'disable', name: flag.slice(1) }]),
    ]],
    ['clock', { offset: spec.clock ?? 'utc' },
      [spec.hyperv && ['timer', { name: 'hypervclock', present: 'yes' }]]],
    ['devices', {}, devicesOf(spec, files)],
  ]];
}

export function domainXml(spec: VmSpec, files: Files): string {
  const document = new DOMImplementation().createDocument(null, '');
  const build = (node: Node, indent: string): Element[] => {
    if (!node) return [];
    const [name, attributes = {}, content = []] = node;
    const element = document.createElement(name);
    for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
    const inner = typeof content === 'object'
      ? content.flatMap((one) => build(one, `${indent}  `)) : [];
    for (const one of inner) {
      element.appendChild(document.createTextNode(`\n${indent}  `));
      element.appendChild(one);
    }
    const text = typeof content !== 'object' ? String(content) : inner.length > 0 && `\n${indent}`;
    if (text) element.appendChild(document.createTextNode(text));
    return [element];
  };
  return build(domainOf(spec, files), '')
    .map((root) => `${new XMLSerializer().serializeToString(root)}\n`).join('');
}
