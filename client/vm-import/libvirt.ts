/** Reads a libvirt domain (https://libvirt.org/formatdomain.html). Pure. */
import { diskBuses } from '../../contracts/guest/hardware.ts';
import { kib } from '../../contracts/units.ts';
import { ForeignVm, unreadable, wholeNumber, type Drive } from './foreign-vm.ts';
import { attribute, child, children, nameOf, textOf, type Element } from './xml.ts';

/** An element with its telling attributes, such as `hostdev pci`. */
const label = (element: Element): string => [element.tagName,
  ...['type', 'model', 'name', 'dev'].flatMap((key) => attribute(element, key) ?? [])].join(' ');

/** libvirt writes these defaults into every domain, and a VM behaves the same. */
const keptActions = /^(on_poweroff destroy|on_reboot restart|on_crash destroy)$/;

/** Names the children that are not among `known`. */
function omitOthers(vm: ForeignVm, parent: Element | undefined, of: string, known: string): void {
  for (const element of children(parent)) {
    if (!known.split(' ').includes(nameOf(element))) vm.omit(`${label(element)} of ${of}`);
  }
}

function memoryBytesOf(element: Element | undefined): number {
  const unit = attribute(element, 'unit') ?? 'KiB';
  const [isKnown, prefix, suffix] =
    /^(?:bytes?|b|([kmgtpe])(i?b)?)$/.exec(unit.toLowerCase()) ?? [];
  const count = wholeNumber(textOf(element), '<memory>');
  if (count === undefined) throw unreadable('it has no <memory>');
  if (!isKnown) throw unreadable(`the unit of <memory> is ${unit}, expected one such as MiB`);
  return count * (suffix === 'b' ? 1000 : 1024) ** (prefix ? 'kmgtpe'.indexOf(prefix) + 1 : 0);
}

function readCpu(vm: ForeignVm, domain: Element): void {
  const cpu = child(domain, 'cpu');
  vm.vcpuCount = wholeNumber(textOf(domain, 'vcpu'), '<vcpu>') ?? 1;
  if (attribute(child(domain, 'vcpu'), 'current')) vm.change('vCPUs', 'all of them are online');
  const topology = child(cpu, 'topology');
  const count = (key: string): number => wholeNumber(attribute(topology, key), key) ?? 1;
  vm.hardware.cpuTopology = topology === undefined ? { sockets: vm.vcpuCount, cores: 1, threads: 1 }
    : { sockets: count('sockets'), cores: count('dies') * count('clusters') * count('cores'),
      threads: count('threads') };
  const mode = attribute(cpu, 'mode') ?? 'custom';
  vm.cpuModel = mode === 'custom' ? textOf(cpu, 'model') ?? null : null;
  if (vm.cpuModel === null) {
    vm.change('CPU model', `${mode === 'custom' ? 'it' : mode} becomes the cluster's default`);
  }
  vm.hardware.cpuFlags = children(cpu, 'feature').map((feature) =>
    `${/disable|forbid/.test(attribute(feature, 'policy') ?? '') ? '-' : '+'}${
      attribute(feature, 'name')}`);
  omitOthers(vm, cpu, 'the CPU', 'model topology feature');
}

function readOs(vm: ForeignVm, os: Element | undefined): void {
  const [type, loader, nvram] = ['type', 'loader', 'nvram'].map((name) => child(os, name));
  const arch = attribute(type, 'arch') ?? 'x86_64';
  if (!/^(x86_64|i686)$/.test(arch) || (textOf(type) ?? 'hvm') !== 'hvm') {
    throw unreadable(`it is a guest of type ${textOf(type)} for ${arch}; only hvm on x86 can run`);
  }
  vm.machineType = attribute(type, 'machine') ?? '';
  if (attribute(os, 'firmware') === 'efi' || attribute(loader, 'type') === 'pflash') {
    vm.firmware = 'uefi';
  }
  if (textOf(loader)) vm.change(`firmware ${textOf(loader)}`, "becomes the host's own");
  const path = attribute(child(nvram, 'source'), 'file') ?? textOf(nvram);
  if (path !== undefined) vm.files.nvram = { path, format: attribute(nvram, 'format') ?? 'raw' };
  else if (child(nvram, 'source')) vm.lack('UEFI variables', 'they are not in a file');
  const has = (name: string): boolean => children(child(os, 'firmware'), 'feature').some((one) =>
    attribute(one, 'name') === name && attribute(one, 'enabled') === 'yes');
  vm.secureBoot = vm.firmware === 'uefi'
    && (attribute(loader, 'secure') === 'yes' || has('secure-boot'));
  if (vm.secureBoot && path === undefined) vm.change('Secure Boot', "gets Microsoft's keys");
  for (const name of ['kernel', 'initrd'] as const) {
    const file = textOf(os, name);
    if (file !== undefined) vm.files[name] = { path: file };
  }
  vm.commandLine = textOf(os, 'cmdline') ?? '';
  omitOthers(vm, os, 'the firmware', 'type loader nvram firmware kernel initrd cmdline boot');
}

function busOf(vm: ForeignVm, disk: Element, name: string, devices: Element): Drive['bus'] {
  const bus = attribute(child(disk, 'target'), 'bus')
    ?? { vd: 'virtio', hd: 'ide' }[name.slice(0, 2)] ?? 'scsi';
  const index = attribute(child(disk, 'address'), 'controller') ?? '0';
  const model = attribute(children(devices, 'controller').find((one) =>
    attribute(one, 'type') === 'scsi' && (attribute(one, 'index') ?? '0') === index), 'model');
  if (bus === 'virtio') return undefined;
  if (bus === 'scsi' && !model?.startsWith('virtio')) return vm.replaceBus(name, model ?? 'SCSI');
  return diskBuses.find((one) => one === bus) ?? vm.replaceBus(name, bus);
}

export const diskSource = (disk: Element): string | undefined => ['file', 'dev', 'volume', 'name']
  .map((key) => attribute(child(disk, 'source'), key)).find((path) => path !== undefined);

function readDisk(vm: ForeignVm, disk: Element, devices: Element): void {
  const dev = attribute(child(disk, 'target'), 'dev') ?? '';
  const isFree = /^[a-z][a-z0-9]{0,15}$/.test(dev) && !vm.drives.some((one) => one.name === dev);
  const name = isFree ? dev : `disk${vm.drives.length}`;
  const kind = attribute(disk, 'device') ?? 'disk';
  const [source, path] = [child(disk, 'source'), diskSource(disk)];
  if (path === undefined && kind !== 'disk') return vm.omit(`${kind} ${dev}`, 'the drive is empty');
  if (path === undefined || (kind !== 'disk' && kind !== 'cdrom')) {
    return vm.lack(`${label(disk)} ${dev} (${kind})`);
  }
  if (child(disk, 'encryption') ?? child(source, 'encryption')) {
    return vm.lack(`disk ${dev}`, 'it is encrypted');
  }
  if (child(disk, 'shareable')) vm.lack(`sharing of ${name}`, 'the VM gets its own copy');
  if (kind === 'disk' && child(disk, 'readonly')) vm.change(name, 'becomes writable');
  const tune = child(disk, 'iotune');
  const [iops, bytesPerSecond] = ['total_iops_sec', 'total_bytes_sec']
    .map((key) => wholeNumber(textOf(tune, key), key) || undefined);
  const protocol = attribute(source, 'protocol');
  const bus = busOf(vm, disk, name, devices);
  vm.drives.push({
    name, isCdrom: kind === 'cdrom', bus, serial: textOf(disk, 'serial'),
    limits: (iops ?? bytesPerSecond) === undefined ? undefined : { iops, bytesPerSecond },
    file: { path: protocol === undefined ? path : `${protocol}://${path}`,
      // libvirt never probes a format: without one, a disk is raw or as its pool says.
      format: attribute(child(disk, 'driver'), 'type')
        ?? (attribute(source, 'pool') === undefined ? 'raw' : undefined) },
  });
  const order = wholeNumber(attribute(child(disk, 'boot'), 'order'), 'the boot order');
  if (order !== undefined && order < 1000) vm.bootOrder[order] = name;
  omitOthers(vm, tune, name, 'total_iops_sec total_bytes_sec');
  omitOthers(vm, disk, name,
    'driver source target address alias boot serial readonly shareable iotune backingStore');
}

function readInterface(vm: ForeignVm, card: Element): void {
  const macAddress = attribute(child(card, 'mac'), 'address');
  const item = `${label(card)} ${macAddress ?? ''}`.trim();
  if (attribute(card, 'type') === 'hostdev') return vm.lack(item);
  if (attribute(child(card, 'link'), 'state') === 'down') return vm.lack(item, 'its link is down');
  const source = child(card, 'source');
  const vlan = attribute(child(card, 'vlan', 'tag'), 'id');
  const network = ['network', 'bridge', 'dev'].map((key) => attribute(source, key))
    .find(Boolean) ?? attribute(card, 'type') ?? 'default';
  const rate = (direction: string): number | undefined => kib * (wholeNumber(
    attribute(child(card, 'bandwidth', direction), 'average'), 'the bandwidth') ?? 0) || undefined;
  vm.cards.push({
    limits: { send: rate('outbound'), receive: rate('inbound') },
    macAddress, network: vlan === undefined ? network : `${network}.${vlan}`,
    model: attribute(child(card, 'model'), 'type')?.replace(/^virtio.*/, 'virtio') ?? 'rtl8139',
    mtu: wholeNumber(attribute(child(card, 'mtu'), 'size'), 'the MTU'),
  });
  omitOthers(vm, card, item, 'mac source model mtu vlan link address alias target bandwidth');
}

function readTpm(vm: ForeignVm, tpm: Element): void {
  const backend = child(tpm, 'backend');
  if (attribute(backend, 'type') !== 'emulator' || attribute(backend, 'version') === '1.2'
    || child(backend, 'encryption') !== undefined) {
    return vm.lack(label(tpm), 'only an emulated, unencrypted TPM 2.0 is supported');
  }
  if (attribute(tpm, 'model') === 'tpm-crb') vm.change('TPM', 'its CRB interface becomes TIS');
  vm.hardware.tpm = true;
  const source = child(backend, 'source');
  const place = attribute(source, 'path')
    ?? `/var/lib/libvirt/swtpm/${vm.hardware.uuid ?? 'UUID'}/tpm2`;
  const isFile = attribute(source, 'type') === 'file';
  vm.files.tpm = { path: isFile ? place : `${place}/tpm2-00.permall` };
}

function readDevice(vm: ForeignVm, device: Element, devices: Element): void {
  const [name, item] = [nameOf(device), label(device)];
  const model = attribute(device, 'model') ?? attribute(child(device, 'model'), 'type');
  const isFirst = children(devices, name)[0] === device;
  const keep = (key: 'screen' | 'rng' | 'balloon' | 'watchdog', same: RegExp, as: string): void => {
    vm.hardware[key] = true;
    if (!same.test(`${item} ${model}`)) vm.change(`${name} ${model ?? item}`, `becomes ${as}`);
  };
  if (model === 'none' || item === 'audio none' || name === 'emulator') return;
  if (name === 'disk') return readDisk(vm, device, devices);
  if (name === 'interface') return readInterface(vm, device);
  if (name === 'controller' || name === 'input') return vm.change(item, 'is added as needed');
  if (attribute(child(device, 'target'), 'name') === 'org.qemu.guest_agent.0') {
    vm.guestAgent = true;
  } else if (!isFirst && /^(tpm|graphics|video|rng|watchdog|serial|console)$/.test(name)) {
    vm.omit(item, `a VM has one ${name}`);
  } else if (name === 'tpm') readTpm(vm, device);
  else if (name === 'graphics') {
    vm.hardware.screen = true;
    vm.change(item, "becomes VNC on a socket in the VM's directory");
  } else if (name === 'video') keep('screen', /\bvga$/, 'standard VGA');
  else if (name === 'rng') keep('rng', /virtio/, 'virtio-rng');
  else if (name === 'memballoon') keep('balloon', /virtio/, 'virtio-balloon');
  else if (name === 'watchdog' && model !== 'itco') {
    keep('watchdog', /i6300esb/, 'i6300esb');
    if ((attribute(device, 'action') ?? 'reset') !== 'reset') vm.change(item, 'resets the guest');
  } else if (name === 'serial' || name === 'console') vm.change(item, 'becomes the serial console');
  else if (/^(sound|audio|redirdev|redirfilter|channel|hub|panic|watchdog)$/.test(name)) {
    vm.omit(item);
  } else vm.lack(item);
}

/** Failure: input/invalid. */
export function readLibvirt(domain: Element): ForeignVm {
  const vm = new ForeignVm();
  vm.name = textOf(domain, 'name') ?? '';
  vm.hardware.uuid = textOf(domain, 'uuid')?.toLowerCase()
    .replace(/^(\w{8})(\w{4})(\w{4})(\w{4})(\w{12})$/, '$1-$2-$3-$4-$5');
  readOs(vm, child(domain, 'os'));
  vm.memoryBytes = memoryBytesOf(child(domain, 'memory') ?? child(domain, 'currentMemory'));
  if (memoryBytesOf(child(domain, 'currentMemory') ?? child(domain, 'memory')) < vm.memoryBytes) {
    vm.change('currentMemory', 'the guest gets all of its memory');
  }
  readCpu(vm, domain);
  if (attribute(child(domain, 'clock'), 'offset') === 'localtime') vm.hardware.clock = 'localtime';
  omitOthers(vm, child(domain, 'clock'), 'the clock', '');
  if (child(domain, 'features', 'hyperv')) {
    vm.hardware.hyperv = true;
    vm.change('Hyper-V enlightenments', 'become the standard set');
  }
  omitOthers(vm, child(domain, 'features'), 'the features', 'acpi apic pae smm hyperv');
  for (const devices of children(domain, 'devices')) {
    for (const device of children(devices)) readDevice(vm, device, devices);
  }
  const bootDevices = children(child(domain, 'os'), 'boot').map((one) => attribute(one, 'dev'));
  if (bootDevices.includes('network')) vm.omit('booting from the network');
  vm.bootOrder = [...vm.bootOrder.filter(Boolean), ...bootDevices.flatMap((dev) => vm.drives
    .filter(({ isCdrom }) => dev === (isCdrom ? 'cdrom' : 'hd')).map(({ name }) => name))];
  const known = /^(name|uuid|memory|currentMemory|vcpu|cpu|os|clock|features|devices)$/;
  for (const element of children(domain).filter((one) => !known.test(nameOf(one)))) {
    const action = `${nameOf(element)} ${element.textContent?.trim()}`;
    if (/^(commandline|override|launchSecurity)$/.test(nameOf(element))) vm.lack(label(element));
    else if (!nameOf(element).startsWith('on_')) vm.omit(label(element));
    else if (!keptActions.test(action)) vm.omit(action);
  }
  return vm;
}
