/** Reads a Proxmox VE configuration (https://pve.proxmox.com/wiki/Manual:_qm.conf). Pure. */
import { kib, mib } from '../../contracts/units.ts';
import { ForeignVm, unreadable, wholeNumber, type SourceFile } from './foreign-vm.ts';

type Options = ReadonlyMap<string, string>;

/** Splits `a,b=1`; a value without a key belongs to `defaultKey`. */
const optionsOf = (value: string, defaultKey: string): Options => new Map(
  value.split(',').map((part) => part.trim()).filter(Boolean).map((part) => {
    const [, key = defaultKey, text = part] = /^([\w-]+)=(.*)$/.exec(part) ?? [];
    return [key, text];
  }));

const isOn = (value = ''): boolean => /^(1|on|yes|true)$/i.test(value);

function omitOthers(vm: ForeignVm, options: Options, of: string, known: string): void {
  for (const [key, value] of options) {
    if (!known.split(' ').includes(key)) vm.omit(`${key}=${value} of ${of}`);
  }
}

/** Only the default storage has a known folder; other volumes are looked for by their names. */
function fileOf(options: Options): SourceFile {
  const volume = options.get('file') ?? options.get('volume') ?? '';
  const [, storage, name = volume] = /^([\w.-]+):(?!\/\/)(.*)$/.exec(volume) ?? [];
  // A linked clone is written as BASE/CLONE.
  const own = name.replace(/^\d+\/base-[^/]+\//, '');
  const folder = own.startsWith('iso/') ? 'template' : 'images';
  return { path: storage === 'local' ? `/var/lib/vz/${folder}/${own}`
    : storage === undefined ? name : own.replace(/.*\//, '') };
}

function readDrive(vm: ForeignVm, name: string, value: string, scsiController: string): void {
  const options = optionsOf(value, 'file');
  const file = fileOf(options);
  if (/^(none|cdrom|)$/.test(file.path)) return vm.omit(`drive ${name}`, 'it has no image');
  if (/(^|-)cloudinit(\.\w+)?$/.test(file.path)) {
    return vm.omit(`cloud-init drive ${name}`, 'the guest keeps what cloud-init has set up');
  }
  if (isOn(options.get('shared'))) vm.lack(`sharing of ${name}`, 'the VM gets its own copy');
  if (isOn(options.get('ro'))) vm.change(name, 'becomes writable');
  const bus = (['ide', 'sata', 'scsi'] as const).find((one) => name.startsWith(one));
  const iops = wholeNumber(options.get('iops'), `iops of ${name}`) || undefined;
  const bytesPerSecond = Math.round(Number(options.get('mbps')) * mib) || undefined;
  const format = options.get('format') ?? /\.(qcow2|vmdk)$/.exec(file.path)?.[1] ?? 'raw';
  vm.drives.push({
    name, isCdrom: options.get('media') === 'cdrom', serial: options.get('serial'),
    file: { ...file, format },
    bus: bus === 'scsi' && !scsiController.startsWith('virtio')
      ? vm.replaceBus(name, scsiController) : bus,
    limits: (iops ?? bytesPerSecond) === undefined ? undefined : { iops, bytesPerSecond },
  });
  omitOthers(vm, options, name, 'file volume media size format serial iops mbps shared ro');
}

function readCard(vm: ForeignVm, name: string, value: string): void {
  const options = optionsOf(value, 'model');
  if (isOn(options.get('link_down'))) return vm.lack(`network card ${name}`, 'its link is down');
  const [model = options.get('model') ?? 'e1000', macAddress = options.get('macaddr')] =
    [...options].find(([key]) => /^(virtio|e1000.*|rtl8139|vmxnet3|i825.*|ne2k.*|pcnet)$/.test(key))
      ?? [];
  const mtu = wholeNumber(options.get('mtu'), `the MTU of ${name}`);
  const rate = Math.round(Number(options.get('rate')) * mib) || undefined;
  vm.cards.push({
    model, macAddress, mtu: mtu === 1 ? undefined : mtu, limits: { send: rate, receive: rate },
    network: [options.get('bridge') ?? 'user', options.get('tag') ?? []].flat().join('.'),
  });
  omitOthers(vm, options, name, `${model} model macaddr bridge tag link_down mtu rate`);
  if (mtu === 1) vm.omit(`the MTU of ${name}`, "it was the bridge's; set it with `vm edit`");
}

function readCpu(vm: ForeignVm, take: (key: string) => string | undefined): void {
  const [sockets = 1, cores = 1] = ['sockets', 'cores'].map((key) => wholeNumber(take(key), key));
  vm.vcpuCount = sockets * cores;
  vm.hardware.cpuTopology = { sockets, cores, threads: 1 };
  if (take('vcpus') !== undefined) vm.change('vcpus', 'all vCPUs are online');
  const options = optionsOf(take('cpu') ?? '', 'cputype');
  const model = options.get('cputype') ?? 'kvm64';
  if (!/^(host|max|kvm64|custom-.*|x86-64-v.*)$/.test(model)) vm.cpuModel = model;
  else vm.change('CPU model', `${model} becomes the cluster's default`);
  vm.hardware.cpuFlags = options.get('flags')?.split(';').filter(Boolean);
  omitOthers(vm, options, 'the CPU', 'cputype flags');
}

function readFirmware(vm: ForeignVm, take: (key: string) => string | undefined): void {
  const [variables, tpm] = [take('efidisk0'), take('tpmstate0')];
  if (take('bios') === 'ovmf') vm.firmware = 'uefi';
  if (variables !== undefined && vm.firmware === 'uefi') {
    const options = optionsOf(variables, 'file');
    // Block storage pads the variable store.
    const contentBytes = (options.get('efitype') === '4m' ? 528 : 128) * kib;
    vm.files.nvram = { ...fileOf(options), contentBytes };
    vm.secureBoot = isOn(options.get('pre-enrolled-keys'));
  } else if (variables !== undefined) vm.omit('efidisk0', 'the VM boots with BIOS');
  if (tpm === undefined) return;
  const options = optionsOf(tpm, 'file');
  if (options.get('version') !== 'v2.0') return vm.lack('tpmstate0', 'only TPM 2.0 is supported');
  vm.hardware.tpm = true;
  vm.files.tpm = fileOf(options);
}

function readBootOrder(vm: ForeignVm, boot = '', bootDisk?: string): void {
  const options = optionsOf(boot, 'legacy');
  const cdroms = vm.drives.filter(({ isCdrom }) => isCdrom).map(({ name }) => name);
  const disks = vm.drives.filter(({ isCdrom }) => !isCdrom).map(({ name }) => name);
  const legacy: Record<string, string[]> = { c: bootDisk ? [bootDisk] : disks, d: cdroms };
  vm.bootOrder = options.get('order')?.split(';')
    ?? (options.get('legacy') ?? 'cd').split('').flatMap((letter) => legacy[letter] ?? []);
  if (vm.bootOrder.some((name) => name.startsWith('net'))) vm.omit('booting from the network');
}

/** The settings before the first section; the sections are snapshots and pending changes. */
function settingsOf(vm: ForeignVm, text: string): Map<string, string> {
  const settings = new Map<string, string>();
  let isCurrent = true;
  for (const [index, line] of text.split(/\r\n?|\n/).map((one) => one.trim()).entries()) {
    if (/^\[.*\]$/.test(line)) {
      isCurrent = false;
      vm.omit(`section ${line}`, 'only the current state is imported');
    }
    if (!isCurrent || line === '' || line.startsWith('#')) continue;
    const [, key, value = ''] = /^([a-z][a-z0-9_-]*)\s*:\s*(.*)$/.exec(line) ?? [];
    if (key === undefined) throw unreadable(`line ${index + 1} is not of the form "key: value"`);
    if (settings.has(key)) throw unreadable(`line ${index + 1}: ${key} appears twice; keep one`);
    // Proxmox writes neither comments nor quotes here, but people do.
    settings.set(key, value.replace(/\s+[#;].*/, '').replace(/^"(.*)"$/, '$1'));
  }
  return settings;
}

/** `fileName`, such as 100.conf, names a VM without a name. Failure: input/invalid. */
export function readProxmox(text: string, fileName: string): ForeignVm {
  const vm = new ForeignVm();
  const settings = settingsOf(vm, text);
  const take = (key: string): string | undefined => {
    const value = settings.get(key);
    settings.delete(key);
    return value;
  };
  const numbered = (pattern: RegExp): string[] => [...settings.keys()]
    .filter((key) => pattern.test(key)).sort(new Intl.Collator('en', { numeric: true }).compare);
  if (settings.has('rootfs')) throw unreadable('it describes a container, not a VM');
  const arch = take('arch') ?? 'x86_64';
  if (arch !== 'x86_64') throw unreadable(`it is a guest for ${arch}; only x86 can run`);
  vm.name = take('name') ?? `vm-${fileName.replace(/\..*/, '')}`;
  const memory = optionsOf(take('memory') ?? '512', 'current').get('current');
  vm.memoryBytes = (wholeNumber(memory, 'memory') ?? 512) * mib;
  const machine = optionsOf(take('machine') ?? '', 'type');
  const smbios = optionsOf(take('smbios1') ?? '', '');
  vm.machineType = machine.get('type') ?? '';
  vm.hardware.uuid = smbios.get('uuid')?.toLowerCase();
  omitOthers(vm, machine, 'the machine', 'type');
  omitOthers(vm, smbios, 'smbios1', 'uuid base64');
  readCpu(vm, take);
  readFirmware(vm, take);
  const scsiController = take('scsihw') ?? 'lsi';
  for (const key of numbered(/^((ide|sata|scsi|virtio)\d+)$/)) {
    readDrive(vm, key, take(key) ?? '', scsiController);
  }
  for (const key of numbered(/^net\d+$/)) readCard(vm, key, take(key) ?? '');
  readBootOrder(vm, take('boot'), take('bootdisk'));
  readDevices(vm, take);
  for (const [key, value] of settings) {
    if (key === 'lock') vm.lack(`lock: ${value}`, 'its disks may be incomplete or suspended');
    else if (/^((hostpci|usb|virtiofs|parallel)\d+|args|ivshmem|amd-sev|intel-tdx)$/.test(key)) {
      vm.lack(key);
    } else vm.omit(key);
  }
  return vm;
}

function readDevices(vm: ForeignVm, take: (key: string) => string | undefined): void {
  const system = take('ostype') ?? '';
  const localTime = take('localtime');
  if (/^(win|wvista|w2k8)/.test(system)) vm.hardware.hyperv = true;
  if (localTime === undefined ? system.startsWith('w') : isOn(localTime)) {
    vm.hardware.clock = 'localtime';
  }
  const display = optionsOf(take('vga') ?? '', 'type').get('type') ?? 'std';
  if (!/^(none|serial\d)$/.test(display)) {
    vm.hardware.screen = true;
    if (display !== 'std') vm.change(`display ${display}`, 'becomes standard VGA with VNC');
  }
  const balloon = take('balloon');
  if (balloon !== '0') vm.hardware.balloon = true;
  if ((balloon ?? '0') !== '0') vm.change('balloon', 'the guest gets all of its memory');
  if (take('rng0') !== undefined) vm.hardware.rng = true;
  if (take('watchdog') !== undefined) {
    vm.hardware.watchdog = true;
    vm.change('watchdog', 'becomes an i6300esb that resets the guest');
  }
  if (take('serial0') !== undefined) vm.change('serial0', 'becomes the serial console');
  vm.guestAgent = isOn(optionsOf(take('agent') ?? '', 'enabled').get('enabled'));
}
