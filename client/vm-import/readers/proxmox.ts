/** Reads a Proxmox VE configuration (https://pve.proxmox.com/wiki/Manual:_qm.conf). Pure. */
import { unescape } from 'node:querystring';
import { smbiosFields } from '../../../contracts/guest/hardware.ts';
import { kib, mib } from '../../../contracts/units.ts';
import { ataSerial, builtInChannels } from './addresses.ts';
import { ForeignVm, networkBoot, unreadable, type Drive, type SourceFile } from './foreign-vm.ts';
import { listRest, Part } from './part.ts';

/** A real file has some tens of settings, and repeats them for each snapshot. */
const [lengthMax, keyCountMax] = [mib, 1_000];

/** Splits a setting such as `a,b=1` into its options; one without a key is `defaultKey`. */
function optionsOf(setting: Part, defaultKey: string, title = setting.name): Part {
  setting.title = title;
  setting.parts = (setting.take() ?? '').split(',').map((text) => text.trim()).filter(Boolean)
    .map((text) => {
      const [, key = defaultKey, value = text] = /^([\w-]+)=(.*)$/.exec(text) ?? [];
      return new Part(`@${key}`, value);
    });
  return setting;
}

const rateOf = (options: Part, key: string): number | undefined =>
  Math.round(Number(options.takeIf(key, /^\d+(\.\d+)?$/)) * mib) || undefined;

/** Only the default storage has a known folder; other volumes are looked for by their names. */
function fileOf(options: Part): SourceFile {
  const volume = options.take('@file') ?? options.take('@volume') ?? '';
  const [, storage, name = volume] = /^([\w.-]+):(?!\/\/)(.*)$/.exec(volume) ?? [];
  // A linked clone is written as BASE/CLONE.
  const own = name.replace(/^\d+\/base-[^/]+\//, '');
  const folder = own.startsWith('iso/') ? 'template' : 'images';
  return { written: volume, path: storage === 'local' ? `/var/lib/vz/${folder}/${own}`
    : storage === undefined ? name : own.replace(/^.*\//, '') };
}

function sizeOf(drive: Part): number | undefined {
  const size = drive.takeIf('@size', /^\d+(\.\d+)?[KMGT]?$/) ?? '';
  return Math.floor(Number.parseFloat(size) * 1024 ** ('KMGT'.indexOf(size.slice(-1)) + 1))
    || undefined;
}

/** What the guest sees of a drive that has no `serial`. */
function defaultSerial({ isQ35 }: ForeignVm, name: string): string | undefined {
  const index = Number(name.replace(/\D+/, ''));
  if (name.startsWith('scsi')) return `drive-${name}`;
  if (name.startsWith('sata')) return ataSerial(builtInChannels[isQ35 ? 'q35' : 'i440fx'] + index);
  if (!name.startsWith('ide')) return undefined;
  return isQ35 ? ataSerial((index >> 1) + 2 * (index & 1)) : ataSerial(index >> 1, index & 1);
}

/** From machine version 10 on, a SCSI disk's id is the drive's name even if it has a `serial`. */
function deviceIdOf(vm: ForeignVm, config: Part, name: string): string | undefined {
  const pinned = /-(\d+)\.\d/.exec(vm.machineType)?.[1];
  const created = /creation-qemu=(\d+)/.exec(config.peek('meta') ?? '')?.[1];
  if (Number(pinned ?? created) >= 10) return `drive-${name}`;
  if (pinned === undefined) {
    vm.change(name, 'its SCSI id is its serial number; if it ran with QEMU 10 or later, set '
      + `disks.${name}.identity.deviceId=drive-${name} with \`vm edit\``);
  }
  return undefined;
}

function busOf(vm: ForeignVm, config: Part, name: string): Drive['bus'] {
  const bus = (['ide', 'sata', 'scsi'] as const).find((one) => name.startsWith(one));
  return bus !== 'scsi' || config.takeIf('scsihw', /^virtio-scsi-(pci|single)$/) ? bus
    : vm.replaceBus(name, config.take('scsihw') ?? 'lsi');
}

function readDrive(vm: ForeignVm, config: Part, drive: Part): void {
  const { name } = drive;
  const file = fileOf(drive);
  if (/^(none|cdrom|)$/.test(file.path)) {
    return vm.omit(drive.listed(`drive ${name}`), 'it has no image');
  }
  if (/(^|-)cloudinit(\.\w+)?$/.test(file.path)) {
    return vm.omit(drive.listed(`cloud-init drive ${name}`),
      'the guest keeps what cloud-init has set up');
  }
  if (drive.flag('@shared')) vm.lack(`sharing of ${name}`, 'the VM gets its own copy');
  if (drive.flag('@ro')) vm.change(name, 'becomes writable');
  const bus = busOf(vm, config, name);
  const isCdrom = drive.choose('@media', { cdrom: true, disk: false }) ?? false;
  const [serial, model] = ['@serial', '@model'].map((key) => unescape(drive.take(key) ?? ''));
  const format = drive.take('@format') ?? /\.(qcow2|vmdk)$/.exec(file.path)?.[1] ?? 'raw';
  const diskBytes = isCdrom ? undefined : sizeOf(drive);
  vm.drives.push({
    name, isCdrom, bus, file: { ...file, format, diskBytes, rawBytesMin: diskBytes },
    serial: serial || defaultSerial(vm, name),
    identity: {
      wwn: drive.take('@wwn'), vendor: drive.take('@vendor'),
      product: model || drive.take('@product'),
      deviceId: serial && bus === 'scsi' ? deviceIdOf(vm, config, name) : undefined,
    },
    limits: { iops: drive.count('@iops', `iops of ${name}`) || undefined,
      bytesPerSecond: rateOf(drive, '@mbps') },
  });
}

function readCard(vm: ForeignVm, card: Part): void {
  if (card.flag('@link_down')) {
    return vm.lack(card.listed(`network card ${card.name}`), 'its link is down');
  }
  const short = card.parts.find(({ name }) =>
    /^@(virtio|e1000.*|rtl8139|vmxnet3|i825.*|ne2k.*|pcnet)$/.test(name));
  const mtu = card.count('@mtu', `the MTU of ${card.name}`);
  const rate = rateOf(card, '@rate');
  vm.cards.push({
    model: short?.name.slice(1) ?? card.take('@model') ?? 'e1000',
    macAddress: short?.take() ?? card.take('@macaddr'),
    mtu: mtu === 1 ? undefined : mtu, limits: { send: rate, receive: rate },
    network: [card.take('@bridge') ?? 'user', card.take('@tag') ?? []].flat().join('.'),
  });
  if (mtu === 1) vm.omit(`the MTU of ${card.name}`, "it was the bridge's; set it with `vm edit`");
}

function readCpu(vm: ForeignVm, config: Part): void {
  const [sockets = 1, cores = 1] = ['sockets', 'cores'].map((key) => config.count(key));
  vm.vcpuCount = sockets * cores;
  vm.hardware.cpuTopology = { sockets, cores, threads: 1 };
  if (config.peek('vcpus')) vm.change(config.at('vcpus').listed(), 'all vCPUs are online');
  const cpu = optionsOf(config.at('cpu'), 'cputype', 'the CPU');
  const model = cpu.take('@cputype') ?? 'kvm64';
  if (!/^(host|max|kvm64|custom-.*|x86-64-v.*)$/.test(model)) vm.cpuModel = model;
  else vm.change('CPU model', `${model} becomes the cluster's default`);
  vm.hardware.cpuFlags = cpu.take('@flags')?.split(';').filter(Boolean);
}

function readIdentity(vm: ForeignVm, config: Part): void {
  const smbios = optionsOf(config.at('smbios1'), 'value');
  vm.hardware.uuid = smbios.take('@uuid');
  const encoding = smbios.flag('@base64') ? 'base64' : 'utf8';
  vm.hardware.smbios = Object.fromEntries(Object.keys(smbiosFields).map((key) =>
    [key, Buffer.from(smbios.take(`@${key}`) ?? '', encoding).toString() || undefined]));
  // 1 asks for any ID.
  const generationId = config.take('vmgenid') ?? '0';
  if (generationId === '0') return;
  vm.hardware.generationId = true;
  if (generationId !== '1') vm.generationId = generationId;
}

function readFirmware(vm: ForeignVm, config: Part): void {
  const variables = optionsOf(config.at('efidisk0'), 'file');
  vm.firmware = config.choose('bios', { ovmf: 'uefi', seabios: 'bios' }) ?? 'bios';
  if (variables.exists && vm.firmware === 'uefi') {
    // Block storage pads the variable store.
    const contentBytes = (variables.choose('@efitype', { '4m': 528, '2m': 128 }) ?? 128) * kib;
    vm.files.nvram = { ...fileOf(variables), contentBytes };
    vm.secureBoot = variables.flag('@pre-enrolled-keys') ?? false;
  } else if (variables.exists) vm.omit(variables.listed(), 'the VM boots with BIOS');
  const tpm = optionsOf(config.at('tpmstate0'), 'file');
  if (!tpm.exists) return;
  if (tpm.take('@version') !== 'v2.0') return vm.lack(tpm.listed(), 'only TPM 2.0 is supported');
  vm.hardware.tpm = true;
  vm.files.tpm = fileOf(tpm);
}

function readBootOrder(vm: ForeignVm, config: Part): string[] {
  const boot = optionsOf(config.at('boot'), 'legacy');
  const order = boot.take('@order')?.split(/[; ]+/);
  if (order !== undefined) return order.map((name) => name.replace(/^net\d+$/, networkBoot));
  return (boot.takeIf('@legacy', /^[acdn]{1,16}$/) ?? 'cd').split('').flatMap((letter) => (
    letter === 'c' ? config.take('bootdisk') ?? vm.namesOf('disk')
      : { d: vm.namesOf('cdrom'), n: networkBoot }[letter] ?? 'floppy'));
}

function readDevices(vm: ForeignVm, config: Part): void {
  const system = config.takeIf('ostype', /^(l2[46]|other|wxp|w2k[38]?|wvista|win\d+)$/) ?? '';
  if (/^(win|wvista|w2k8)/.test(system)) vm.hardware.hyperv = true;
  if (config.flag('localtime') ?? system.startsWith('w')) vm.hardware.clock = 'localtime';
  const display = optionsOf(config.at('vga'), 'type').take('@type') ?? 'std';
  if (!/^(none|serial\d)$/.test(display)) {
    vm.hardware.screen = true;
    if (display !== 'std') vm.change(`display ${display}`, 'becomes standard VGA with VNC');
  }
  if (!config.takeIf('balloon', /^0$/)) vm.hardware.balloon = true;
  if (config.at('rng0').exists) vm.hardware.rng = true;
  if (config.at('watchdog').exists) vm.hardware.watchdog = true;
  vm.guestAgent = optionsOf(config.at('agent'), 'enabled').flag('@enabled') ?? false;
}

const replaced = new Map([
  ['balloon', 'the guest gets all of its memory'], ['serial0', 'becomes the serial console'],
  ['rng0', "becomes virtio-rng with the host's random numbers"],
  ['watchdog', 'becomes an i6300esb that resets the guest'],
]);
const vitalKey = /^((hostpci|usb|virtiofs|parallel)\d+|args|bios|ivshmem|amd-sev|intel-tdx)$/;

/** The settings before the first section; the sections are snapshots and pending changes. */
function configOf(vm: ForeignVm, text: string): Part {
  const settings = new Map<string, Part>();
  let isCurrent = true;
  if (text.length > lengthMax) throw unreadable(`it has more than ${lengthMax} characters`);
  for (const [index, line] of text.split(/\r\n?|\n/).map((one) => one.trim()).entries()) {
    if (/^\[.*\]$/.test(line)) {
      isCurrent = false;
      vm.omit(`section ${line}`, 'only the current state is imported');
    }
    // Proxmox stores a VM's notes as comments.
    if (isCurrent && line.startsWith('#')) settings.set('#', new Part('notes'));
    if (!isCurrent || line === '' || line.startsWith('#')) continue;
    const [, key, value = ''] = /^([a-z][a-z0-9_-]*)\s*:\s*(.*)$/s.exec(line) ?? [];
    if (key === undefined) throw unreadable(`line ${index + 1} is not of the form "key: value"`);
    if (settings.has(key)) throw unreadable(`line ${index + 1}: ${key} appears twice; keep one`);
    // Proxmox writes neither comments nor quotes here, but people do.
    const bare = value.replace(/\s[#;].*/, '').trimEnd();
    settings.set(key, new Part(key, bare.replace(/^"(.*)"$/, '$1')));
    if (settings.size > keyCountMax) throw unreadable(`it has more than ${keyCountMax} settings`);
  }
  return new Part('config', '', [...settings.values()]);
}

/** `fileName`, such as 100.conf, names a VM without a name. Failure: input/invalid. */
export function readProxmox(text: string, fileName: string): ForeignVm {
  const vm = new ForeignVm();
  const config = configOf(vm, text);
  const numbered = (pattern: RegExp): Part[] => config.parts.filter(({ name }) =>
    pattern.test(name)).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
  if (config.at('rootfs').exists) throw unreadable('it describes a container, not a VM');
  const arch = config.take('arch') ?? 'x86_64';
  if (arch !== 'x86_64') throw unreadable(`it is a guest for ${arch}; only x86 can run`);
  vm.name = config.take('name') ?? `vm-${fileName.replace(/\..*/, '')}`;
  const memory = optionsOf(config.at('memory'), 'current');
  vm.memoryBytes = (memory.count('@current', 'memory') ?? 512) * mib;
  vm.machineType = optionsOf(config.at('machine'), 'type', 'the machine').take('@type') ?? '';
  readIdentity(vm, config);
  readCpu(vm, config);
  readFirmware(vm, config);
  for (const drive of numbered(/^(ide|sata|scsi|virtio)\d+$/)) {
    readDrive(vm, config, optionsOf(drive, 'file'));
  }
  for (const card of numbered(/^net\d+$/)) readCard(vm, optionsOf(card, 'model'));
  vm.bootOrder = readBootOrder(vm, config);
  readDevices(vm, config);
  for (const setting of config.parts.filter(({ state }) => state === 'unread')) {
    const key = setting.listed();
    const change = replaced.get(key);
    if (change !== undefined) vm.change(key, change);
    else if (key === 'lock') {
      vm.lack(`lock: ${setting.value}`, 'its disks may be incomplete or suspended');
    } else vm[vitalKey.test(key) ? 'lack' : 'omit'](key);
  }
  listRest(vm, config, { vital: /\/(cyls|heads|secs|trans|link_down)=/, groups: [] });
  return vm;
}
