/**
 * The QEMU devices of a spec. Pure. The command line is built from this list, and inspection
 * compares a running VMM with it, so a migration's target gets the same devices in the same slots.
 */
import { shortSerialLength } from '../../../contracts/guest/hardware.ts';
import type { DiskSpec, VmSpec } from '../../../contracts/runner.ts';

/** PCI slots are fixed per index, so that source and target agree without asking. */
export const firstDiskSlot = 4;
const firstNicSlot = 16;
const slots = { vga: 2, usb: 3, seed: 12, agent: 13, rng: 14, balloon: 15, watchdog: 20 } as const;

/** The node that a disk's device reads; see command-line.ts for those below it. */
export const diskNode = (disk: string): string => `disk-${disk}`;
/** Id of the device of a disk, of a network card, and of its backend. */
export const diskDevice = (disk: string): string => `blk-${disk}`;
const nicDevice = (nic: string): string => `nic-${nic}`;
const nicBackend = (nic: string): string => `tap-${nic}`;
export const agentDevices = { bus: 'agent-bus', port: 'agent-port' } as const;

/** The options of one `-device`. */
export interface Device extends Readonly<Record<string, unknown>> {
  readonly driver: string;
  readonly id: string;
  /** PCI slot, in hexadecimal. */
  readonly addr?: string;
}

const inSlot = ({ machineType }: VmSpec, slot: number) =>
  ({ bus: machineType.startsWith('pc-q35') ? 'pcie.0' : 'pci.0', addr: `0x${slot.toString(16)}` });

function bootIndex({ boot, disks }: VmSpec, name: string): { readonly bootindex?: number } {
  if (boot.kind !== 'disk') return {};
  const index = (boot.order ?? disks.map((disk) => disk.name)).indexOf(name);
  return index < 0 ? {} : { bootindex: index + 1 };
}

/** QEMU takes a WWN only as a JSON number, and its 64 bits do not fit one of JavaScript. */
const uint64 = (hex: string): unknown =>
  (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(BigInt(`0x${hex}`).toString());

function identityOptions({ name, bus, serial = name, identity = {} }: DiskSpec): object {
  // QEMU would cut a long serial number in the identifier, or refuse it.
  const { wwn, vendor, product, deviceId = serial.length > shortSerialLength && serial } = identity;
  return {
    serial, ...(wwn && { wwn: uint64(wwn) }), ...(deviceId && { device_id: deviceId }),
    ...(vendor && { vendor }), ...(product && { [bus === 'scsi' ? 'product' : 'model']: product }),
  };
}

/** Each disk has its own controller, so the guest finds the disks in the spec's order. */
export function diskDevices(spec: VmSpec, disk: DiskSpec, index: number): readonly Device[] {
  const { name, bus } = disk;
  const slot = inSlot(spec, firstDiskSlot + index);
  const controller = `hba-${name}`;
  const drive = (driver: string, place: object): Device => (
    { driver, id: diskDevice(name), drive: diskNode(name), ...place, ...identityOptions(disk),
      ...bootIndex(spec, name) });
  const medium = disk.cdrom ? 'cd' : 'hd';
  const ideIndex = spec.disks.slice(0, index).filter((one) => one.bus === 'ide').length;
  switch (bus) {
    case undefined: return [drive('virtio-blk-pci', slot)];
    case 'nvme': return [drive('nvme', slot)];
    case 'ide':
      return [drive(`ide-${medium}`, { bus: `ide.${ideIndex >> 1}`, unit: ideIndex & 1 })];
    case 'sata': return [{ driver: 'ich9-ahci', id: controller, ...slot },
      drive(`ide-${medium}`, { bus: `${controller}.0` })];
    case 'scsi': return [{ driver: 'virtio-scsi-pci', id: controller, ...slot },
      drive(`scsi-${medium}`, { bus: `${controller}.0` })];
  }
}

export const seedDevice = (spec: VmSpec): Device =>
  ({ driver: 'virtio-blk-pci', id: 'seed-device', drive: 'seed', ...inSlot(spec, slots.seed) });

export const nicDevices = (spec: VmSpec): readonly Device[] => spec.nics.map(
  ({ name, macAddress, model, mtu }, index) => ({
    driver: model ?? 'virtio-net-pci', id: nicDevice(name), netdev: nicBackend(name),
    mac: macAddress, ...inSlot(spec, firstNicSlot + index), romfile: '',
    ...(model === undefined && mtu !== undefined ? { host_mtu: mtu } : {}),
  }));

export const agentChannelDevices = (spec: VmSpec): readonly Device[] => [
  { driver: 'virtio-serial-pci', id: agentDevices.bus, ...inSlot(spec, slots.agent) },
  { driver: 'virtserialport', id: agentDevices.port, chardev: 'agent',
    name: 'org.qemu.guest_agent.0' },
];

/** The devices besides disks, network cards and the agent's channel. */
export function optionalDevices(spec: VmSpec, generationId?: string): readonly Device[] {
  const pci = (driver: string, id: keyof typeof slots): Device =>
    ({ driver, id, ...inSlot(spec, slots[id]) });
  return [
    ...spec.screen ? [pci('VGA', 'vga'), pci('qemu-xhci', 'usb'),
      { driver: 'usb-tablet', id: 'tablet', bus: 'usb.0' }] : [],
    ...spec.rng ? [pci('virtio-rng-pci', 'rng')] : [],
    // Free page reporting stays off: it would discard guest memory behind the dirty tracking.
    ...spec.balloon ? [pci('virtio-balloon-pci', 'balloon')] : [],
    ...spec.watchdog ? [pci('i6300esb', 'watchdog')] : [],
    ...spec.tpm ? [{ driver: 'tpm-tis', id: 'tpm', tpmdev: 'swtpm' }] : [],
    ...spec.generationId ? [{ driver: 'vmgenid', id: 'vmgenid', guid: generationId }] : [],
  ];
}

/** Every device that a VMM of this spec may have. */
export const devicesOf = (spec: VmSpec): readonly Device[] => [
  ...spec.disks.flatMap((disk, index) => diskDevices(spec, disk, index)),
  seedDevice(spec), ...nicDevices(spec), ...agentChannelDevices(spec), ...optionalDevices(spec),
];
