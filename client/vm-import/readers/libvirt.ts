/** Reads a libvirt domain (https://libvirt.org/formatdomain.html). Pure. */
import { smbiosFields } from '../../../contracts/guest/hardware.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { ForeignVm, unreadable } from './foreign-vm.ts';
import { readDevices } from './libvirt-devices.ts';
import { listRest, newAddresses, type Part, type RestRules } from './part.ts';

const rest: RestRules = {
  vital: new RegExp([
    '^/(commandline|override|launchSecurity|sysinfo fwcfg)', '^/sysinfo.*/oemStrings',
    '^/os/(acpi|dtb|shim|varstore|firmware=.|smbios/mode=host)',
    '^/devices/disk.*/(logical_block_size|geometry|slices|dataStore|reservations)\\b',
  ].join('|')),
  groups: [
    [/^\/devices\/(controller|input)\b/, 'change', 'such devices are added as needed'],
    [/^\/devices\/[^/]+\/(address|alias|boot)\b/, 'change', newAddresses],
    [/\/backingStore\b/, 'change', 'the backing files that an image names are merged into it'],
    [/^\/(type|id|devices\/emulator)$/, 'change', "the host's own QEMU runs the VM"],
  ],
};

function memoryBytesOf(memory: Part): number {
  const unit = memory.take('@unit') ?? 'KiB';
  const [isKnown, prefix, suffix] =
    /^(?:bytes?|b|([kmgtpe])(i?b)?)$/.exec(unit.toLowerCase()) ?? [];
  const count = memory.count('', '<memory>');
  if (count === undefined) throw unreadable('it has no <memory>');
  if (!isKnown) throw unreadable(`the unit of <memory> is ${unit}, expected one such as MiB`);
  return count * (suffix === 'b' ? 1000 : 1024) ** (prefix ? 'kmgtpe'.indexOf(prefix) + 1 : 0);
}

function readMemory(vm: ForeignVm, domain: Part): void {
  const [memory, current] = [domain.at('memory'), domain.at('currentMemory')];
  vm.memoryBytes = memoryBytesOf(memory.exists ? memory : current);
  if (current.exists && memoryBytesOf(current) !== vm.memoryBytes) {
    vm.change('currentMemory', `the guest gets all of its memory, not ${
      formatBytes(memoryBytesOf(current))}`);
  }
}

function readCpu(vm: ForeignVm, domain: Part): void {
  const cpu = domain.at('cpu');
  cpu.title = 'the CPU';
  vm.vcpuCount = domain.count('vcpu', '<vcpu>') ?? 1;
  domain.takeIf('vcpu/@placement', /^static$/);
  const online = domain.at('vcpu/@current');
  if (online.exists) vm.change(online.listed('vCPUs'), 'all of them are online');
  const count = (key: string): number => cpu.count(`topology/@${key}`) ?? 1;
  vm.hardware.cpuTopology = !cpu.at('topology').exists
    ? { sockets: vm.vcpuCount, cores: 1, threads: 1 }
    : { sockets: count('sockets'), cores: count('dies') * count('clusters') * count('cores'),
      threads: count('threads') };
  const mode = cpu.take('@mode') ?? 'custom';
  vm.cpuModel = mode === 'custom' ? cpu.take('model') ?? null : null;
  if (vm.cpuModel === null) {
    vm.change('CPU model', `${mode === 'custom' ? 'it' : mode} becomes the cluster's default`);
  }
  const signs = { require: '+', force: '+', disable: '-', forbid: '-' };
  vm.hardware.cpuFlags = cpu.all('feature').map((feature) =>
    `${feature.choose('@policy', signs) ?? '+'}${feature.take('@name')}`);
}

function readFirmware(vm: ForeignVm, os: Part): void {
  const [loader, nvram] = [os.at('loader'), os.at('nvram')];
  const isUefi = os.takeIf('@firmware', /^(efi|bios)$/) === 'efi'
    || loader.peek('@type') === 'pflash' || /ovmf|edk2/i.test(loader.value ?? '');
  if (loader.exists) {
    vm.change(loader.listed(`firmware ${loader.value ?? 'loader'}`), "becomes the host's own");
  }
  if (!isUefi) return;
  vm.firmware = 'uefi';
  const path = nvram.take('source/@file') ?? nvram.takeIf('', /./);
  if (path !== undefined) vm.files.nvram = { path, format: nvram.take('@format') ?? 'raw' };
  else if (nvram.at('source').exists) {
    vm.lack(nvram.listed('UEFI variables'), 'they are not in a file');
  }
  const feature = os.at('firmware').where('feature', '@name', 'secure-boot');
  feature.take('@name');
  vm.secureBoot = feature.flag('@enabled') === true || loader.peek('@secure') === 'yes';
  if (vm.secureBoot && path === undefined) vm.change('Secure Boot', "gets Microsoft's keys");
}

function readOs(vm: ForeignVm, os: Part): void {
  os.title = 'the firmware';
  const [type = 'hvm', arch = 'x86_64'] = [os.take('type'), os.take('type/@arch')];
  if (!/^(x86_64|i686)$/.test(arch) || type !== 'hvm') {
    throw unreadable(`it is a guest of type ${type} for ${arch}; only hvm on x86 can run`);
  }
  vm.machineType = os.take('type/@machine') ?? '';
  readFirmware(vm, os);
  if (os.peek('kernel') === undefined) return;
  for (const name of ['kernel', 'initrd'] as const) {
    const path = os.take(name);
    if (path !== undefined) vm.files[name] = { path };
  }
  vm.commandLine = os.take('cmdline') ?? '';
}

function readIdentity(vm: ForeignVm, domain: Part): void {
  vm.name = domain.take('name') ?? '';
  vm.generationId = domain.take('genid');
  if (domain.at('genid').exists) vm.hardware.generationId = true;
  vm.hardware.uuid = domain.take('hwuuid') ?? domain.take('uuid');
  if (!domain.takeIf('os/smbios/@mode', /^sysinfo$/)) return;
  const sysinfo = domain.where('sysinfo', '@type', 'smbios');
  sysinfo.take('@type');
  const entry = (name: string): string | undefined => {
    const found = sysinfo.at('system').where('entry', '@name', name);
    return found.take('@name') && found.take();
  };
  vm.hardware.uuid ??= entry('uuid');
  vm.hardware.smbios =
    Object.fromEntries(Object.keys(smbiosFields).map((name) => [name, entry(name)]));
}

function readFeatures(vm: ForeignVm, domain: Part): void {
  const [clock, features] = [domain.at('clock'), domain.at('features')];
  [clock.title, features.title] = ['the clock', 'the features'];
  vm.hardware.clock = clock.choose('@offset', { utc: undefined, localtime: 'localtime' });
  if (features.at('hyperv').exists) {
    vm.hardware.hyperv = true;
    vm.change(features.at('hyperv').listed('Hyper-V enlightenments'), 'become the standard set');
  }
  for (const name of ['acpi', 'apic']) {
    if (features.at(name).exists) features.takeIf(name, /^$/);
    else vm.change(name, 'is turned on');
  }
  // A VM behaves as these defaults say.
  features.takeIf('smm/@state', /^on$/);
  domain.takeIf('on_poweroff', /^destroy$/);
  domain.takeIf('on_reboot', /^restart$/);
  domain.takeIf('on_crash', /^destroy$/);
}

/** Failure: input/invalid. */
export function readLibvirt(domain: Part): ForeignVm {
  const vm = new ForeignVm();
  readIdentity(vm, domain);
  readOs(vm, domain.at('os'));
  readMemory(vm, domain);
  readCpu(vm, domain);
  readFeatures(vm, domain);
  readDevices(vm, domain);
  listRest(vm, domain, rest);
  return vm;
}
