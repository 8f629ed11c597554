/**
 * Reads an OVF 1 or 2 descriptor (DMTF DSP0243), with the extensions of VMware and VirtualBox that
 * hold firmware, topology and MAC addresses. Pure.
 */
import { mib } from '../../contracts/units.ts';
import { ForeignVm, unreadable, wholeNumber, type Drive, type SourceFile } from './foreign-vm.ts';
import { attribute, child, children, descendants, nameOf, textOf, type Element } from './xml.ts';

/** CIM resource types. */
const types = {
  cpu: '3', memory: '4', ide: '5', scsi: '6', ethernet: '10', otherStorage: '20', video: '24',
  cdrom: ['15', '16'], disk: ['17', '31'], floppy: '14', usb: '23', sound: '35',
};

interface Descriptor {
  readonly envelope: Element;
  readonly items: readonly Element[];
  /** VirtualBox's own description of the VM. */
  readonly machine: Element | undefined;
  /** Ids of the files and disks that a drive uses. */
  readonly used: Set<string | undefined>;
}

const label = (item: Element): string => `${textOf(item, 'ElementName') ?? textOf(item, 'Caption')
  ?? 'device'} (resource type ${textOf(item, 'ResourceType')})`;

/** Bytes of a unit such as `byte * 2^20` or `MegaBytes`. */
function unitBytes(unit: string): number {
  const [isPower, base = 1, power = 1] =
    /^bytes?(?:\*(\d+)(?:\^(\d+))?)?$/i.exec(unit.replaceAll(' ', '')) ?? [];
  if (isPower) return Number(base) ** Number(power);
  const prefix = /^([kmgt])(?:i?b|[a-z]{3}bytes?)$/.exec(unit.toLowerCase())?.[1];
  if (prefix === undefined) throw unreadable(`the unit ${unit} is unknown`);
  return 1024 ** ('kmgt'.indexOf(prefix) + 1);
}

function fileOf({ envelope, used }: Descriptor, id: string): SourceFile {
  const file = children(child(envelope, 'References'), 'File')
    .find((one) => attribute(one, 'id') === id);
  const path = attribute(file, 'href');
  if (path === undefined) throw unreadable(`it refers to a file ${id} that it does not list`);
  if (attribute(file, 'chunkSize') !== undefined) {
    throw unreadable(`${path} is split into chunks; join them, and remove ovf:chunkSize`);
  }
  used.add(id);
  return { path, fileBytes: Number(attribute(file, 'size')) || undefined,
    isGzip: attribute(file, 'compression') === 'gzip' };
}

function busOf(vm: ForeignVm, { items }: Descriptor, item: Element, name: string): Drive['bus'] {
  const controller = items.find((one) => textOf(one, 'InstanceID') === textOf(item, 'Parent'));
  const model = textOf(controller, 'ResourceSubType') ?? '';
  if (textOf(controller, 'ResourceType') === types.ide) return 'ide';
  if (/virtio/i.test(model)) return 'scsi';
  if (/ahci/i.test(model)) return 'sata';
  return /nvme/i.test(model) ? 'nvme' : vm.replaceBus(name, model || 'unknown');
}

function readDrive(vm: ForeignVm, descriptor: Descriptor, item: Element, isCdrom: boolean): void {
  const resource = textOf(item, 'HostResource') ?? '';
  const id = resource.replace(/^(ovf:)?\/?(disk|file)\//, '');
  const disk = descendants(descriptor.envelope, 'Disk')
    .find((one) => attribute(one, 'diskId') === id && !resource.includes('file/'));
  if (disk === undefined && !resource.includes('file/')) {
    return isCdrom ? vm.omit(label(item), 'the drive is empty')
      : vm.lack(label(item), 'the descriptor has no such disk');
  }
  if (attribute(disk, 'parentRef') !== undefined) {
    throw unreadable(`the disk ${id} holds only changes; export the VM without snapshots`);
  }
  descriptor.used.add(id);
  const number = vm.drives.filter((one) => one.isCdrom === isCdrom).length;
  const name = `${isCdrom ? 'cd' : 'disk'}${number}`;
  const fileId = disk === undefined ? id : attribute(disk, 'fileRef');
  vm.drives.push({
    name, isCdrom, bus: busOf(vm, descriptor, item, name),
    file: fileId ? fileOf(descriptor, fileId) : null,
    sizeBytes: fileId ? undefined
      : (wholeNumber(attribute(disk, 'capacity'), `the capacity of ${id}`) ?? 0)
        * unitBytes(attribute(disk, 'capacityAllocationUnits') ?? 'byte'),
  });
}

function readCard(vm: ForeignVm, { machine }: Descriptor, item: Element): void {
  const adapter = descendants(machine, 'Adapter')
    .filter((one) => attribute(one, 'enabled') === 'true')[vm.cards.length];
  const model = /virtio/i.test(attribute(adapter, 'type') ?? '') ? 'virtio'
    : textOf(item, 'ResourceSubType')?.split(' ')[0] ?? 'e1000';
  const address = textOf(item, 'Address') ?? attribute(adapter, 'MACAddress');
  vm.cards.push({
    model, network: textOf(item, 'Connection') ?? 'default',
    macAddress: address?.replace(/[:-]/g, '').replace(/..(?!$)/g, '$&:'),
  });
}

function readItem(vm: ForeignVm, descriptor: Descriptor, item: Element): void {
  const type = textOf(item, 'ResourceType') ?? '';
  const quantity = (): number => wholeNumber(textOf(item, 'VirtualQuantity'), label(item)) ?? 1;
  if (type === types.cpu) {
    vm.vcpuCount = quantity();
    const cores = wholeNumber(textOf(item, 'CoresPerSocket'), 'CoresPerSocket');
    if (cores) vm.hardware.cpuTopology = { sockets: vm.vcpuCount / cores, cores, threads: 1 };
    if (cores && vm.vcpuCount % cores !== 0) delete vm.hardware.cpuTopology;
  } else if (type === types.memory) {
    const unit = textOf(item, 'AllocationUnits');
    vm.memoryBytes = quantity() * (unit === undefined ? mib : unitBytes(unit));
  } else if (type === types.ethernet) readCard(vm, descriptor, item);
  else if (types.disk.includes(type) || types.cdrom.includes(type)) {
    readDrive(vm, descriptor, item, types.cdrom.includes(type));
  } else if ([types.ide, types.scsi, types.otherStorage].includes(type)) {
    vm.change(label(item), 'is added as needed');
  } else if (type === types.video) vm.change(label(item), 'becomes standard VGA with VNC');
  else if (/vtpm/.test(textOf(item, 'ResourceSubType') ?? '')) {
    vm.hardware.tpm = true;
    vm.lack('the content of the TPM', 'an OVF does not hold it, so the VM gets a new TPM');
  } else if ([types.floppy, types.usb, types.sound].includes(type)
    || attribute(item, 'required') === 'false') vm.omit(label(item));
  else vm.lack(label(item));
}

/** The items of the default configuration. A later item with the same id overrides an earlier. */
function itemsOf(vm: ForeignVm, envelope: Element, hardware: Element | undefined): Element[] {
  const options = children(child(envelope, 'DeploymentOptionSection'), 'Configuration');
  const chosen = attribute(
    options.find((one) => attribute(one, 'default') === 'true') ?? options[0], 'id') ?? '';
  if (options.length > 1) vm.change('deployment options', `${chosen} is taken`);
  const items = new Map<string | number, Element>();
  const all = children(hardware, 'Item', 'StorageItem', 'EthernetPortItem');
  for (const [index, item] of all.entries()) {
    if (/^m(in|ax)$/.test(attribute(item, 'bound') ?? '')) continue;
    const configurations = attribute(item, 'configuration')?.split(/\s+/);
    if (configurations?.includes(chosen) === false) {
      vm.omit(label(item), `it belongs to the configuration ${configurations.join(', ')}`);
      continue;
    }
    const id = textOf(item, 'InstanceID') ?? index;
    const earlier = configurations && items.get(id);
    const own = children(item).map(nameOf);
    for (const field of children(earlier).filter((one) => !own.includes(nameOf(one)))) {
      item.appendChild(field);
    }
    items.set(earlier === undefined && items.has(id) ? index : id, item);
  }
  return [...items.values()];
}

function readFirmware(vm: ForeignVm, system: Element, machine: Element | undefined): void {
  const config = new Map(children(child(system, 'VirtualHardwareSection'), 'Config', 'ExtraConfig')
    .map((one) => [attribute(one, 'key') ?? '', attribute(one, 'value')]));
  const firmware = config.get('firmware') ?? attribute(descendants(machine, 'Firmware')[0], 'type');
  vm.secureBoot = /true/i.test(config.get('bootOptions.efiSecureBootEnabled') ?? '');
  if (/^efi/i.test(firmware ?? '')) vm.firmware = 'uefi';
  else vm.secureBoot = false;
  if (vm.secureBoot) vm.machineType = 'q35';
  vm.hardware.uuid = (attribute(machine, 'uuid') ?? config.get('uuid'))
    ?.replace(/[{}]/g, '').toLowerCase();
  const others = [...config.keys()]
    .filter((key) => !/^(firmware|uuid|bootOptions.efiSecureBootEnabled)$/.test(key));
  if (others.length > 0) vm.omit(`VMware settings ${others.join(', ')}`);
  const os = child(system, 'OperatingSystemSection');
  if (/\bwin/i.test(`${attribute(os, 'osType')} ${textOf(os, 'Description')}`)) {
    Object.assign(vm.hardware, { hyperv: true, clock: 'localtime' });
  }
}

/** Failure: input/invalid. */
export function readOvf(envelope: Element): ForeignVm {
  const vm = new ForeignVm();
  const systems = descendants(envelope, 'VirtualSystem');
  const [system] = systems;
  const hardware = children(system, 'VirtualHardwareSection');
  if (system === undefined || hardware.length === 0) {
    throw unreadable('it has no VirtualSystem with hardware, as OVF 1 and 2 have');
  }
  for (const other of systems.slice(1)) {
    vm.lack(`VM ${attribute(other, 'id')}`, 'only the first VM of a descriptor is imported');
  }
  if (hardware.length > 1) vm.omit('further hardware sections', 'the first is taken');
  vm.name = textOf(system, 'Name') ?? attribute(system, 'id') ?? '';
  vm.hardware.screen = true;
  const machine = child(system, 'Machine');
  readFirmware(vm, system, machine);
  const descriptor: Descriptor =
    { envelope, machine, items: itemsOf(vm, envelope, hardware[0]), used: new Set() };
  for (const item of descriptor.items) readItem(vm, descriptor, item);
  if (vm.memoryBytes === 0) throw unreadable('it gives the VM no memory');
  if (descendants(system, 'Property').length > 0) {
    vm.omit('product properties', 'the guest gets no OVF environment');
  }
  for (const file of children(child(envelope, 'References'), 'File')) {
    if (descriptor.used.has(attribute(file, 'id'))) continue;
    const item = `file ${attribute(file, 'href')}`;
    if (/\.(vmdk|vhdx?|vdi|qcow2|img|raw)/i.test(item)) vm.lack(item, 'no drive uses this disk');
    else vm.omit(item, 'no drive uses it');
  }
  return vm;
}
