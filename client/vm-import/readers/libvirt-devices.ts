/** Reads the devices of a libvirt domain, and the order in which it boots from them. Pure. */
import { dashedUuid, diskBuses } from '../../../contracts/guest/hardware.ts';
import { kib } from '../../../contracts/units.ts';
import { ataSerial, builtInChannels, inAddressOrder } from './addresses.ts';
import { networkBoot, type Drive, type ForeignVm } from './foreign-vm.ts';
import type { Part } from './part.ts';

export const diskSource = (disk: Part): Part | undefined =>
  ['file', 'dev', 'volume', 'name'].map((key) => disk.at(`source/@${key}`))
    .find(({ value }) => value !== undefined);

/** The bus, and the number that the name stands for: 0 for vda, 26 for vdaa. */
function targetOf(disk: Part): [bus: string, index: number] {
  const dev = disk.peek('target/@dev') ?? '';
  return [disk.peek('target/@bus') ?? { vd: 'virtio', hd: 'ide' }[dev.slice(0, 2)] ?? 'scsi',
    dev.replace(/^[a-z]+?d|[^a-z]/g, '').split('')
      .reduce((index, letter) => 26 * (index + 1) + Number.parseInt(letter, 36) - 10, -1)];
}

/** Controller, bus, target and unit. Without an address, libvirt derives them from the name. */
function driveAddress(disk: Part): number[] {
  if (disk.peek('address/@type') === 'drive') {
    return ['controller', 'bus', 'target', 'unit']
      .map((key) => Number(disk.peek(`address/@${key}`)) || 0);
  }
  const [bus, index] = targetOf(disk);
  const units = bus === 'sata' ? 6 : 7;
  return bus === 'ide' ? [index >> 2, (index >> 1) & 1, 0, index & 1]
    : [Math.floor(index / units), 0, 0, index % units];
}

const pciAddress = (device: Part) => [device.peek('address/@bus') ?? 0,
  device.peek('address/@slot'), device.peek('address/@function') ?? 0];

/** What the guest sees of a disk that has no `<serial>`. */
function defaultSerial({ isQ35 }: ForeignVm, disk: Part): string | undefined {
  const [[bus], address] = [targetOf(disk), driveAddress(disk)];
  const [controller = 0, channel = 0, , unit = 0] = address;
  if (bus === 'ide') return ataSerial(channel, unit);
  // The first SATA controller of q35 is the built-in one.
  const firstPort = isQ35 ? 0 : builtInChannels.i440fx;
  if (bus === 'sata') return ataSerial(firstPort + 6 * controller + unit);
  if (bus !== 'scsi') return undefined;
  const alias = disk.peek('alias/@name');
  return `drive-${alias?.startsWith('ua-') ? alias : `scsi${address.join('-')}`}`;
}

function busOf(vm: ForeignVm, disk: Part, name: string, adapters: readonly Part[]): Drive['bus'] {
  const bus = disk.take('target/@bus') ?? targetOf(disk)[0];
  const model = (adapters.find((one) => Number(one.peek('@index')) === driveAddress(disk)[0])
    ?? adapters[0])?.peek('@model');
  if (bus === 'virtio') return undefined;
  if (bus === 'scsi' && !model?.startsWith('virtio')) return vm.replaceBus(name, model ?? 'SCSI');
  return diskBuses.find((one) => one === bus) ?? vm.replaceBus(name, bus);
}

function readDisk(vm: ForeignVm, disk: Part, adapters: readonly Part[]): void {
  const dev = disk.peek('target/@dev') ?? '';
  const kind = disk.take('@device') ?? 'disk';
  const path = diskSource(disk)?.take();
  if (path === undefined && kind !== 'disk') {
    return vm.omit(disk.listed(`${kind} ${dev}`), 'the drive is empty');
  }
  if (path === undefined || (kind !== 'disk' && kind !== 'cdrom')) {
    return vm.lack(disk.listed(`${disk.label} ${dev} (${kind})`));
  }
  if (disk.descendants('encryption').length > 0) {
    return vm.lack(disk.listed(`disk ${dev}`), 'it is encrypted');
  }
  const name = (!vm.drives.some((one) => one.name === dev)
    && disk.takeIf('target/@dev', /^[a-z][a-z0-9]{0,15}$/)) || `disk${vm.drives.length}`;
  disk.title = name;
  const [shareable, readonly] = [disk.at('shareable'), disk.at('readonly')];
  if (shareable.exists) vm.lack(shareable.listed(`sharing of ${name}`), 'the VM gets its own copy');
  if (kind === 'cdrom') readonly.takeIf('', /^$/);
  else if (readonly.exists) vm.change(readonly.listed(name), 'becomes writable');
  disk.takeIf('@type', /^file$/);
  disk.takeIf('driver/@name', /^qemu$/);
  disk.takeIf('driver/@discard', /^unmap$/);
  disk.takeIf('blockio/@logical_block_size', /^512$/);
  const [protocol, pool] = [disk.take('source/@protocol'), disk.take('source/@pool')];
  vm.drives.push({
    name, isCdrom: kind === 'cdrom', bus: busOf(vm, disk, name, adapters),
    serial: disk.take('serial') ?? defaultSerial(vm, disk),
    identity: { wwn: disk.take('wwn'), vendor: disk.take('vendor'), product: disk.take('product') },
    limits: { iops: disk.count('iotune/total_iops_sec') || undefined,
      bytesPerSecond: disk.count('iotune/total_bytes_sec') || undefined },
    file: {
      path: protocol === undefined ? path : `${protocol}://${path}`,
      written: pool && `${pool}/${path}`, isOverlay: disk.at('backingStore/source').exists,
      // libvirt never probes a format: without one, a disk is raw or as its pool says.
      format: disk.take('driver/@type') ?? (pool === undefined ? 'raw' : undefined),
    },
  });
}

function readInterface(vm: ForeignVm, card: Part): void {
  const macAddress = card.take('mac/@address');
  const item = `${card.label} ${macAddress ?? ''}`.trim();
  if (card.peek('@type') === 'hostdev') return vm.lack(card.listed(item));
  if (card.takeIf('link/@state', /^(up|down)$/) === 'down') {
    return vm.lack(card.listed(item), 'its link is down');
  }
  card.title = item;
  card.takeIf('@type', /^(bridge|network)$/);
  const network = card.take('source/@network') ?? card.take('source/@bridge')
    ?? card.take('source/@dev') ?? card.take('@type') ?? 'default';
  const rate = (direction: string): number | undefined =>
    kib * (card.count(`bandwidth/${direction}/@average`, 'the bandwidth') ?? 0) || undefined;
  vm.cards.push({
    limits: { send: rate('outbound'), receive: rate('inbound') },
    macAddress, network: [network, card.take('vlan/tag/@id') ?? []].flat().join('.'),
    model: card.take('model/@type')?.replace(/^virtio.*/, 'virtio') ?? 'rtl8139',
    mtu: card.count('mtu/@size', 'the MTU'),
  });
}

function readTpm(vm: ForeignVm, tpm: Part, uuid = 'UUID'): void {
  const backend = tpm.at('backend');
  if (backend.take('@type') !== 'emulator' || (backend.take('@version') ?? '2.0') !== '2.0'
    || backend.at('encryption').exists) {
    return vm.lack(tpm.listed(), 'only an emulated, unencrypted TPM 2.0 is supported');
  }
  if (tpm.takeIf('@model', /^tpm-(tis|crb)$/) === 'tpm-crb') {
    vm.change('TPM', 'its CRB interface becomes TIS');
  }
  vm.hardware.tpm = true;
  const place = backend.take('source/@path') ?? `/var/lib/libvirt/swtpm/${dashedUuid(uuid)}/tpm2`;
  const isFile = backend.choose('source/@type', { file: true, dir: false });
  vm.files.tpm = { path: isFile ? place : `${place}/tpm2-00.permall` };
}

/** Devices of which a VM has one model: the spec's key, that model, and its name in a sentence. */
const fixedModels = new Map<string, ['screen' | 'rng' | 'balloon' | 'watchdog', string, string]>([
  ['video', ['screen', 'vga', 'standard VGA']], ['rng', ['rng', 'virtio', 'virtio-rng']],
  ['memballoon', ['balloon', 'virtio', 'virtio-balloon']],
  ['watchdog', ['watchdog', 'i6300esb', 'i6300esb']],
]);

function readOther(vm: ForeignVm, device: Part, isFirst: boolean, domain: Part): void {
  const { name, label } = device;
  const model = device.at(name === 'video' ? 'model/@type' : '@model');
  const fixed = fixedModels.get(name);
  device.title = `the ${name}`;
  if (model.takeIf('', /^none$/)) return;
  if (device.takeIf('target/@name', /^org\.qemu\.guest_agent\.0$/)) {
    vm.guestAgent = true;
    device.takeIf('@type', /^unix$/);
    device.takeIf('target/@type', /^virtio$/);
  } else if (/^(sound|audio|redirdev|redirfilter|channel|hub|panic|watchdog itco)\b/.test(label)) {
    vm.omit(device.listed());
  } else if (!isFirst && /^(tpm|graphics|video|rng|watchdog|serial|console)$/.test(name)) {
    vm.omit(device.listed(), `a VM has one ${name}`);
  } else if (fixed !== undefined) {
    const [key, own, words] = fixed;
    vm.hardware[key] = true;
    device.takeIf('@action', /^reset$/);
    if (model.take() === own) return;
    vm.change(device.listed(`${name} ${model.value ?? ''}`.trim()), `becomes ${words}`);
  } else if (name === 'tpm') readTpm(vm, device, domain.peek('uuid'));
  else if (name === 'graphics') {
    vm.hardware.screen = true;
    vm.change(device.listed(), "becomes VNC on a socket in the VM's directory");
  } else if (/^(serial|console)$/.test(name)) {
    vm.change(device.listed(), 'becomes the serial console');
  } else vm.lack(device.listed());
}

/** Without an order on the devices, libvirt boots by target name, whatever the addresses. */
function bootOrderOf(os: Part, disks: readonly Part[], cards: readonly Part[]): string[] {
  const ranked = [...disks, ...cards].filter((one) => one.title && one.peek('boot/@order'));
  const named = (kind: string): string[] => disks
    .filter((one) => (one.peek('@device') ?? 'disk') === kind).flatMap(({ title }) => title ?? []);
  const kinds = { hd: named('disk'), cdrom: named('cdrom'), network: [networkBoot] };
  const order = [
    ...inAddressOrder(ranked, (one) => ['', one.peek('boot/@order')])
      .map(({ name, title = '' }) => (name === 'disk' ? title : networkBoot)),
    ...os.all('boot').flatMap((boot) => boot.choose('@dev', kinds) ?? []),
  ];
  return order.length > 0 ? order : [...kinds.hd, ...kinds.cdrom];
}

export function readDevices(vm: ForeignVm, domain: Part): void {
  domain.takeIf('devices', /^$/);
  const devices = domain.all('devices').flatMap(({ parts }) => parts);
  const byName = Map.groupBy(devices, ({ name }) => name);
  const disks = inAddressOrder(byName.get('disk') ?? [], targetOf);
  const cards = inAddressOrder(byName.get('interface') ?? [], (card) => ['', ...pciAddress(card)]);
  const asFound = inAddressOrder(disks, (disk) => {
    const [bus] = targetOf(disk);
    return [bus, ...bus === 'virtio' ? pciAddress(disk) : driveAddress(disk)];
  });
  const adapters = devices.filter(({ label }) => label.startsWith('controller scsi'));
  for (const disk of asFound) readDisk(vm, disk, adapters);
  for (const card of cards) readInterface(vm, card);
  for (const device of devices) {
    if (/^(disk|interface|controller|input|emulator|@.*)$/.test(device.name)) continue;
    // libvirt adds the watchdog that is part of q35.
    const first = byName.get(device.name)?.find(({ label }) => label !== 'watchdog itco');
    readOther(vm, device, device === first, domain);
  }
  if (vm.files.kernel === undefined) vm.bootOrder = bootOrderOf(domain.at('os'), disks, cards);
}
