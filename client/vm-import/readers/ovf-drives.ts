/** Reads the disks and CD-ROMs of an OVF descriptor, with their files. Pure. */
import { unescape } from 'node:querystring';
import { inAddressOrder } from './addresses.ts';
import { unreadable, wholeNumber } from './foreign-vm.ts';
import type { Drive, ForeignVm, SourceFile } from './foreign-vm.ts';
import { kindOf, labelOf, ovirtAddress, unitBytes, type Descriptor } from './ovf-descriptor.ts';
import { Part } from './part.ts';

function fileOf(vm: ForeignVm, envelope: Part, id: string, diskBytes?: number): SourceFile {
  const file = envelope.at('References').where('File', '@id', id);
  const written = file.take('@id') && file.take('@href');
  if (written === undefined) throw unreadable(`it refers to a file ${id} that it does not list`);
  file.title = `the file ${written}`;
  const size = Number(file.takeIf('@size', /^\d+$/)) || undefined;
  // govc and Packer have written this.
  const isCapacity = size !== undefined && size === diskBytes;
  if (isCapacity) {
    vm.change(`file ${written}`, "its ovf:size is the disk's capacity, so only a raw image must "
      + 'be that long');
  }
  return {
    path: unescape(written), written, diskBytes, [isCapacity ? 'rawBytesMin' : 'fileBytes']: size,
    isGzip: file.choose('@compression', { gzip: true, identity: false }) ?? false,
    isChunked: file.at('@chunkSize').exists,
  };
}

/** A capacity may be `${KEY}`, the value of a property. Only a blank disk must have one. */
function capacityOf(envelope: Part, disk: Part, isBlank: boolean): number | undefined {
  const text = disk.takeIf('@capacity', isBlank ? /./ : /^[1-9]\d{0,15}$/);
  const property = envelope.descendants('Property')
    .find((one) => text === `\${${one.peek('@key')}}`);
  const count =
    wholeNumber(property?.take('@value') ?? text, `the capacity of ${disk.peek('@diskId')}`);
  return count && count * unitBytes(disk.take('@capacityAllocationUnits') ?? 'byte');
}

const controllerOf = ({ items }: Descriptor, item: Part): Part => items.find((one) =>
  one.peek('InstanceID') === (item.peek('Parent') ?? '')) ?? new Part();

function busOf(vm: ForeignVm, controller: Part, disk: Part, name: string): Drive['bus'] {
  const ofOvirt = disk.choose('@disk-interface',
    { VirtIO: 'virtio', VirtIO_SCSI: 'scsi', IDE: 'ide', SATA: 'sata' });
  if (ofOvirt !== undefined) return ofOvirt === 'virtio' ? undefined : ofOvirt;
  const model = controller.peek('ResourceSubType') ?? '';
  if (controller.peek('ResourceType') === '5') return 'ide';
  if (/virtio/i.test(model)) return 'scsi';
  if (/ahci/i.test(model)) return 'sata';
  return /nvme/i.test(model) ? 'nvme' : vm.replaceBus(name, model || 'unknown');
}

/** oVirt shows a disk's id as its serial number; VirtualBox makes one of the ends of its UUID. */
function identityOf(controller: Part, disk: Part): Pick<Drive, 'serial' | 'identity'> {
  if (disk.at('@disk-interface').exists) return { serial: disk.peek('@diskId') };
  const isAta = /^(ahci|piix|ich6)/i.test(controller.peek('ResourceSubType') ?? '');
  const uuid = isAta && disk.takeIf('@uuid', /^[0-9a-f-]{36}$/);
  if (!uuid) return {};
  const end = Buffer.from(uuid.slice(-8), 'hex').reverse().toString('hex');
  return { serial: `VB${uuid.slice(0, 8)}-${end}`, identity: { product: 'VBOX HARDDISK' } };
}

function readDrive(vm: ForeignVm, descriptor: Descriptor, item: Part, isCdrom: boolean): void {
  const { envelope } = descriptor;
  const [, kind, id = ''] =
    /^(?:(?:ovf:)?\/?(disk|file)\/)?(.*)$/s.exec(item.take('HostResource') ?? '') ?? [];
  const disk = envelope.descendants('Disk').find((one) => kind !== 'file'
    && (one.peek('@diskId') === id || (kind === undefined && one.peek('@fileRef') === id)))
    ?? new Part();
  if (!disk.exists && kind !== 'file') {
    return isCdrom ? vm.omit(item.listed(labelOf(item)), 'the drive is empty')
      : vm.lack(item.listed(labelOf(item)), 'the descriptor has no such disk');
  }
  if (item.flag('IsPlugged') === false) {
    return vm.lack(item.listed(labelOf(item)), 'it is not plugged in');
  }
  if (disk.take('@parentRef') !== undefined) {
    throw unreadable(`the disk ${id} holds only changes; export the VM without snapshots`);
  }
  const name = isCdrom ? `cd${vm.namesOf('cdrom').length}` : `disk${vm.namesOf('disk').length}`;
  item.title = disk.title = name;
  disk.take('@diskId');
  if (item.flag('AutomaticAllocation') === false) vm.change(name, 'becomes connected');
  if (!isCdrom && item.flag('IsReadOnly')) vm.change(name, 'becomes writable');
  if (disk.flag('@shareable')) vm.lack(`sharing of ${name}`, 'the VM gets its own copy');
  const fileId = disk.exists ? disk.take('@fileRef') : id;
  const sizeBytes = capacityOf(envelope, disk, fileId === undefined);
  const controller = controllerOf(descriptor, item);
  vm.drives.push({
    name, isCdrom, sizeBytes, bus: busOf(vm, controller, disk, name),
    file: fileId === undefined ? null : fileOf(vm, envelope, fileId, sizeBytes),
    ...identityOf(controller, disk),
  });
}

function listUnusedFiles(vm: ForeignVm, envelope: Part): void {
  const ofDisks = new Set(envelope.descendants('Disk').map((disk) => disk.peek('@fileRef')));
  for (const file of envelope.at('References').all('File').filter(({ title }) => !title)) {
    const item = file.listed(`file ${file.peek('@href')}`);
    if (ofDisks.has(file.peek('@id')) || /\.(vmdk|vhdx?|vdi|qcow2|img|raw)/i.test(item)) {
      vm.lack(item, 'no drive uses this disk');
    } else if (vm.firmware === 'uefi' && /nvram(\.dat|\.gz)?$/i.test(item)) {
      vm.lack(item, "it holds the UEFI boot entries and keys in its product's own format");
    } else vm.omit(item, 'no drive uses it');
  }
}

/** Drives are named in the order of the file, as `--source` knows them, and then sorted. */
export function readDrives(vm: ForeignVm, descriptor: Descriptor): void {
  const { items, envelope } = descriptor;
  for (const item of items) {
    const kind = kindOf(item);
    if (kind === 'disk' || kind === 'cdrom') readDrive(vm, descriptor, item, kind === 'cdrom');
  }
  vm.drives = inAddressOrder(vm.drives, ({ name, bus }) => {
    const item = items.find(({ title }) => title === name) ?? new Part();
    const controller = controllerOf(descriptor, item);
    if (!controller.exists) return [bus, ...ovirtAddress(item)];
    return [`${controller.peek('ResourceType')} ${bus}`,
      controller.peek('Address') ?? controller.peek('BusNumber') ?? 0, items.indexOf(controller),
      item.peek('AddressOnParent')];
  });
  for (const { name } of vm.drives.filter((one) => one.file && !one.isCdrom && !one.serial)) {
    vm.change(name, 'gets another name in /dev/disk/by-id: the descriptor has no serial number');
  }
  listUnusedFiles(vm, envelope);
}
