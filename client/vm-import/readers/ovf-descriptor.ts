/** The structure of an OVF descriptor (DMTF DSP0243): its first VM and that VM's items. Pure. */
import { unreadable, type ForeignVm } from './foreign-vm.ts';
import type { Part } from './part.ts';

export interface Descriptor {
  readonly envelope: Part;
  readonly system: Part;
  readonly hardware: Part;
  readonly items: readonly Part[];
  /** VirtualBox's own description of the hardware. */
  readonly virtualBox: Part;
}

/** By CIM resource type. */
const kinds = {
  3: 'cpu', 4: 'memory', 5: 'controller', 6: 'controller', 10: 'card', 14: 'accessory',
  15: 'cdrom', 16: 'cdrom', 17: 'disk', 20: 'controller', 21: 'serial', 23: 'accessory',
  24: 'video', 31: 'disk', 35: 'accessory',
} as const;
/** oVirt gives these devices no resource type, or one that means something else. */
const ovirtKinds = {
  video: 'video', graphics: 'video', controller: 'controller', balloon: 'balloon', rng: 'rng',
  watchdog: 'watchdog', tpm: 'tpm', console: 'serial', channel: 'accessory', sound: 'accessory',
  redir: 'accessory',
} as const;

/** `device`: one that we lack, and that a guest may need. */
export function kindOf(item: Part) {
  const model = item.peek('ResourceSubType') ?? '';
  if (/vtpm/.test(model)) return 'tpm';
  if (/pci\.passthrough|nvdimm\.device/.test(model)) return 'device';
  return item.choose('Type', ovirtKinds) ?? item.choose('ResourceType', kinds)
    ?? (item.peek('@required') === 'false' ? 'accessory' : 'device');
}

export const labelOf = (item: Part): string => `${item.peek('ElementName') ?? item.peek('Caption')
  ?? item.peek('Device') ?? 'device'} (resource type ${item.peek('ResourceType')})`;

/** Bytes of a unit such as `byte * 2^20` or `MegaBytes`. */
export function unitBytes(unit: string): number {
  const [isPower, base = 1, power = 1] =
    /^bytes?(?:\*(\d+)(?:\^(\d+))?)?$/i.exec(unit.replaceAll(' ', '')) ?? [];
  if (isPower) return Number(base) ** Number(power);
  const prefix = /^([kmgt])(?:i?b|[a-z]{3}bytes?)$/.exec(unit.toLowerCase())?.[1];
  if (prefix === undefined) throw unreadable(`the unit ${unit} is unknown`);
  return 1024 ** ('kmgt'.indexOf(prefix) + 1);
}

/** oVirt writes an address as `{bus=0x00, slot=0x03}`. */
export const ovirtAddress = (item: Part): (string | undefined)[] =>
  ['controller', 'bus', '(?:slot|unit)'].map((key, index) =>
    new RegExp(`\\b${key}=(\\w+)`).exec(item.peek('Address') ?? '')?.[1] ?? ['0', '0'][index]);

/** Gives the elements of OVF 0.9, which VirtualBox and oVirt still write, their later names. */
function modernize(part: Part): void {
  const type = (part.name === 'Section' || part.name === 'Content')
    && /\b(\w+)_Type$/.exec(part.peek('@type') ?? '')?.[1];
  if (type) {
    part.name = type;
    part.parts = part.parts.filter(({ name }) => name !== '@type');
  }
  if (part.name === 'InstanceId') part.name = 'InstanceID';
  part.parts.forEach(modernize);
}

/** The items of the default configuration. A later item with the same id overrides an earlier. */
function itemsOf(vm: ForeignVm, envelope: Part, hardware: Part): Part[] {
  const options = envelope.at('DeploymentOptionSection').all('Configuration');
  const usual = options.find((one) => one.takeIf('@default', /^(true|1)$/)) ?? options[0];
  const chosen = usual?.take('@id') ?? '';
  if (usual !== undefined) vm.change('deployment options', `${chosen} is taken`);
  for (const other of options.filter((one) => one !== usual)) {
    vm.omit(other.listed(`configuration ${other.peek('@id')}`), 'it is not the default');
  }
  const items = new Map<string | number, Part>();
  for (const [index, item] of hardware.all('Item', 'StorageItem', 'EthernetPortItem').entries()) {
    const configurations = item.take('@configuration')?.split(/\s+/);
    if (item.takeIf('@bound', /^m(in|ax)$/)) {
      vm.omit(item.listed(labelOf(item)), 'it is only the end of a range');
    } else if (configurations?.includes(chosen) === false) {
      vm.omit(item.listed(labelOf(item)),
        `it belongs to the configuration ${configurations.join(', ')}`);
    } else {
      const id = item.peek('InstanceID') ?? index;
      const earlier = configurations && items.get(id);
      if (earlier !== undefined) {
        item.parts.push(...earlier.parts
          .filter(({ name }) => name !== 'ElementName' && !item.at(name).exists));
        vm.omit(earlier.listed(labelOf(earlier)), `the configuration ${chosen} replaces ${
          earlier.peek('VirtualQuantity') ?? 'it'}`);
      }
      items.set(earlier === undefined && items.has(id) ? index : id, item);
    }
  }
  return [...items.values()];
}

/** Failure: input/invalid. */
export function descriptorOf(vm: ForeignVm, envelope: Part): Descriptor {
  modernize(envelope);
  const [system, ...otherSystems] = envelope.descendants('VirtualSystem');
  const [hardware, ...otherHardware] = system?.all('VirtualHardwareSection') ?? [];
  if (system === undefined || hardware === undefined) {
    throw unreadable('it has no VirtualSystem with hardware');
  }
  for (const other of otherSystems) {
    vm.lack(other.listed(`VM ${other.peek('@id')}`),
      'only the first VM of a descriptor is imported');
  }
  for (const other of otherHardware) vm.omit(other.listed(), 'the first is taken');
  const virtualBox = system.at('Machine/Hardware');
  [envelope.title, system.title, hardware.title] = ['the package', 'the VM', 'the hardware'];
  system.at('Machine').title = virtualBox.title = "VirtualBox's settings";
  return { envelope, system, hardware, virtualBox, items: itemsOf(vm, envelope, hardware) };
}
