/** Reads an OVF descriptor, with the extensions of VMware, oVirt and VirtualBox. Pure. */
import { uuidPattern } from '../../../contracts/guest/hardware.ts';
import { mib } from '../../../contracts/units.ts';
import { inAddressOrder } from './addresses.ts';
import { ForeignVm, networkBoot, unreadable } from './foreign-vm.ts';
import {
  descriptorOf, kindOf, labelOf, ovirtAddress, unitBytes, type Descriptor,
} from './ovf-descriptor.ts';
import { readDrives } from './ovf-drives.ts';
import { listRest, newAddresses, Part, type RestRules } from './part.ts';

const rest: RestRules = {
  vital: new RegExp([
    '/(BootDevice|Encryption|SharedDisk)Section', '/(kernel_url|BiosType|compression)=.',
    '/(?!Product|Eula|Annotation|OperatingSystem|VirtualHardware|Disk|Network)\\w+Section'
      + '/required=true',
    'Config (sev\\w*|tdx)Enabled/value=true', 'Config firmware/value=(?!efi|bios)',
    'Config [^/]+/value=.*(multi-?writer|(physical|virtual)Sharing|native_4k)',
    '/ExtraDataItem VBoxInternal/Devices',
  ].join('|'), 'i'),
  groups: [
    [/\/(InstanceID|Parent|Address(OnParent)?|BusNumber|BootOrder|position|Config slotInfo.*)$/,
      'change', newAddresses],
    [/\/(Info|Description|Caption|ElementName|required|lang|schemaLocation)$/, 'omit',
      'they only describe the package'],
    [/\/File\/chunkSize$/, 'change', 'the chunks are joined'],
    [/\/Disk\/(format|populatedSize)$/, 'omit', 'the image itself tells this'],
    [/\/ProductSection$/, 'omit', 'the guest gets no OVF environment with product properties'],
  ],
};

function readCpu(vm: ForeignVm, item: Part): void {
  item.title = 'the CPU';
  const cores = item.count('CoresPerSocket') ?? item.count('cpu_per_socket');
  const [sockets, threads = 1] = [item.count('num_of_sockets'), item.count('threads_per_cpu')];
  vm.vcpuCount =
    item.count('VirtualQuantity', labelOf(item)) ?? (sockets ?? 1) * (cores ?? 1) * threads;
  if (!cores) return;
  vm.hardware.cpuTopology =
    { sockets: sockets ?? Math.floor(vm.vcpuCount / cores / threads), cores, threads };
}

function addNewTpm(vm: ForeignVm, tpm: Part): void {
  vm.hardware.tpm = true;
  vm.lack(tpm.listed('the content of the TPM'),
    'it cannot be read from an OVF, so the VM gets a new TPM');
}

function readItem(vm: ForeignVm, item: Part): void {
  const [kind, label] = [kindOf(item), labelOf(item)];
  switch (kind) {
    case 'card': case 'disk': case 'cdrom': return;
    case 'cpu': return readCpu(vm, item);
    case 'memory': {
      item.title = 'the memory';
      const unit = item.take('AllocationUnits');
      vm.memoryBytes = (item.count('VirtualQuantity', label) ?? 1) * (unit ? unitBytes(unit) : mib);
      return;
    }
    case 'controller':
      item.title = label;
      return vm.change(item.at('ResourceSubType').listed(
        [label, item.peek('ResourceSubType') ?? []].flat().join(' ')), 'is added as needed');
    case 'video': return vm.change(item.listed(label), 'becomes standard VGA with VNC');
    case 'serial': return vm.change(item.listed(label), 'a VM has one serial port, its console');
    case 'balloon': case 'rng': case 'watchdog':
      vm.hardware[kind] = true;
      return vm.change(item.listed(label), `becomes NovaCron's ${kind}, with its settings`);
    case 'tpm': return addNewTpm(vm, item);
    case 'accessory': return vm.omit(item.listed(label));
    case 'device': return vm.lack(item.listed(label));
  }
}

/** `adapter` is VirtualBox's description of the same card. */
function readCard(vm: ForeignVm, item: Part, adapter: Part, sharesConnection: boolean): void {
  const macAddress = (item.take('MACAddress') ?? item.takeIf('Address', /^[^{]/)
    ?? adapter.take('@MACAddress'))?.replace(/[:-]/g, '').replace(/..(?!$)/g, '$&:');
  const label = `network card ${macAddress ?? labelOf(item)}`;
  const links = ['AutomaticAllocation', 'Linked', 'IsPlugged'].map((name) => item.flag(name));
  const hasNoNetwork = item.at('Linked').exists && item.peek('Connection') === undefined;
  if ([...links, adapter.flag('@cable')].includes(false) || hasNoNetwork) {
    return vm.lack(item.listed(adapter.listed(label)), 'its link is down');
  }
  item.title = adapter.title = `network card eth${vm.cards.length}`;
  const model = adapter.takeIf('@type', /^virtio$/i)
    ?? item.choose('ResourceSubType', { 1: 'rtl8139', 2: 'e1000', 3: 'virtio', 6: 'e1000e' })
    ?? item.take('ResourceSubType')?.split(/[ ,]/)[0]?.replace(/^virtio.*/i, 'virtio') ?? 'e1000';
  // VirtualBox's connection tells only the kind of network, such as Internal.
  const names = sharesConnection ? adapter.parts.flatMap((mode) => mode.take('@name') ?? []) : [];
  const network = [item.take('Connection') ?? 'default', ...names].join(' ');
  vm.cards.push({ model, macAddress, network });
}

function readCards(vm: ForeignVm, { items, virtualBox }: Descriptor): void {
  const cards = items.filter((item) => kindOf(item) === 'card');
  const adapters = virtualBox.at('Network').all('Adapter')
    .filter((one) => one.takeIf('@enabled', /^true$/));
  const sorted = inAddressOrder(cards, (card) => (card.at('AddressOnParent').exists
    ? ['', card.peek('AddressOnParent')] : ['', ...ovirtAddress(card)]));
  for (const card of sorted) {
    readCard(vm, card, adapters[cards.indexOf(card)] ?? new Part(),
      cards.some((one) => one !== card && one.peek('Connection') === card.peek('Connection')));
  }
}

function readVmware(vm: ForeignVm, { hardware }: Descriptor): void {
  const setting = (key: string, known: RegExp): string | undefined => {
    const config = hardware.all('Config', 'ExtraConfig')
      .findLast((one) => one.peek('@key') === key);
    const value = config?.takeIf('@value', known);
    if (value !== undefined) config?.take('@key');
    return value?.toLowerCase();
  };
  vm.hardware.uuid = setting('uuid', /./);
  if (setting('firmware', /^(efi|bios)$/i) !== 'efi') return;
  vm.firmware = 'uefi';
  vm.secureBoot = ['bootOptions.efiSecureBootEnabled', 'uefi.secureBoot.enabled']
    .some((key) => setting(key, /^(true|false)$/i) === 'true');
  if (vm.secureBoot) vm.machineType = 'q35';
}

function readVirtualBox(vm: ForeignVm, { system, virtualBox }: Descriptor): void {
  vm.hardware.uuid ??=
    (virtualBox.take('@uuid') ?? system.take('Machine/@uuid'))?.replace(/[{}]/g, '');
  if (!virtualBox.exists) return;
  const first = (name: string): Part => system.at('Machine').descendants(name)[0] ?? new Part();
  if (first('Firmware').takeIf('@type', /^EFI(32|64|DUAL)?$/i)) vm.firmware = 'uefi';
  const isUtc = first('RTC').choose('@localOrUTC', { UTC: true, local: false });
  vm.hardware.clock = isUtc ? undefined : 'localtime';
  const tpm = first('TrustedPlatformModule');
  if ((tpm.peek('@type') ?? 'None') !== 'None') addNewTpm(vm, tpm);
}

function readOvirt(vm: ForeignVm, { system }: Descriptor): void {
  if (system.all('BiosType', 'VmType').length === 0) return;
  const biosType = Number(system.takeIf('BiosType', /^[0-3]$/) ?? 0);
  if (biosType >= 1) vm.machineType = 'q35';
  if (biosType >= 2) vm.firmware = 'uefi';
  vm.secureBoot = biosType === 3;
  vm.hardware.uuid ??= system.takeIf('@id', uuidPattern);
  // Every VM of oVirt has the agent's channel.
  vm.guestAgent = true;
  vm.hardware.smbios = { serial: system.takeIf('SerialNumberPolicy', /^2$/)
    ? system.take('CustomSerialNumber')
    : system.takeIf('SerialNumberPolicy', /^1$/) && vm.hardware.uuid };
}

/** oVirt's `default_boot_sequence`: C is the disk, D the CD-ROM and N the network. */
const ovirtSequences = Object.fromEntries(
  'C DC N CDN CND DCN DNC NCD NDC CD D CN DN NC ND'.split(' ').entries());

function bootOrderOf(vm: ForeignVm, { envelope, system, items, virtualBox }: Descriptor): string[] {
  const marked = envelope.descendants('Disk')
    .flatMap((disk) => (disk.title !== undefined && disk.flag('@boot') ? disk.title : []));
  const disk = [...marked, ...vm.namesOf('disk')];
  const [cdrom, net] = [vm.namesOf('cdrom'), [networkBoot]];
  const nameOf = (item: Part): string =>
    (kindOf(item) === 'card' ? networkBoot : item.title ?? labelOf(item));
  const ofVmware = system.descendants('BootOrderSection').flatMap((section) => {
    const ofType = section.choose('@type', { disk, cdrom, net, ethernet: net }) ?? [];
    const item = items.find((one) => one.peek('InstanceID') === section.peek('@instanceId'));
    return item !== undefined && section.take('@instanceId') ? nameOf(item) : ofType;
  });
  const ranked = items.filter((item) => item.title && Number(item.peek('BootOrder')) > 0);
  const sequence = system.choose('default_boot_sequence', ovirtSequences) ?? '';
  const positions = virtualBox.at('Boot').all('Order');
  return [
    ...ofVmware, ...inAddressOrder(ranked, (item) => ['', item.peek('BootOrder')]).map(nameOf),
    ...sequence.split('').flatMap((letter) => ({ C: disk, D: cdrom })[letter] ?? net),
    ...inAddressOrder(positions, (one) => ['', one.peek('@position')]).flatMap((one) =>
      one.choose('@device', { HardDisk: disk, DVD: cdrom, Network: net, None: [] }) ?? []),
    ...disk, ...cdrom,
  ];
}

/** Failure: input/invalid. */
export function readOvf(envelope: Part): ForeignVm {
  const vm = new ForeignVm();
  const descriptor = descriptorOf(vm, envelope);
  const { system, items } = descriptor;
  vm.name = system.take('Name') ?? system.take('@id') ?? '';
  vm.hardware.screen = true;
  const os = system.at('OperatingSystemSection');
  if (/\bwin/i.test(`${os.peek('@osType')} ${os.peek('Description')}`)) {
    // VMware gives Windows a generation ID without a word in the descriptor.
    Object.assign(vm.hardware, { hyperv: true, clock: 'localtime', generationId: true });
  }
  for (const read of [readVmware, readVirtualBox, readOvirt, readDrives, readCards]) {
    read(vm, descriptor);
  }
  for (const item of items) {
    const kind = kindOf(item);
    const isReplaced = (kind === 'cpu' || kind === 'memory')
      && items.findLast((one) => kindOf(one) === kind) !== item;
    if (isReplaced) vm.omit(item.listed(labelOf(item)), 'a later item replaces it');
    else readItem(vm, item);
  }
  if (vm.memoryBytes === 0) throw unreadable('it gives the VM no memory');
  vm.bootOrder = bootOrderOf(vm, descriptor);
  listRest(vm, envelope, rest);
  return vm;
}
