/** Translates a foreign VM into a spec, and lists what a spec cannot hold. Pure. */
import type { ZodType } from 'zod';
import {
  ideDriveCountMax, nicRateMin, vcpusOf,
} from '../../../contracts/guest/hardware-request.ts';
import {
  cpuFlagPattern, dashedUuid, identityFields, identityKeysOf, nicModels, serialPattern,
  shortSerialLength, smbiosFields, uuidPattern,
} from '../../../contracts/guest/hardware.ts';
import { proposedName } from '../../../contracts/input/fields.ts';
import { parseVmRequest, type VmSpecInput } from '../../../contracts/input/vm-request.ts';
import { limits } from '../../../contracts/limits.ts';
import { formatBytes, mib } from '../../../contracts/units.ts';
import { networkBoot, sideFileNames, unreadable } from './foreign-vm.ts';
import type { Choices, Drive, ForeignVm } from './foreign-vm.ts';

/** Applies `sources`, and drops what exceeds the limits of a spec. */
function chooseDevices(vm: ForeignVm, { sources = {} }: Choices): void {
  for (const [name, path] of Object.entries(sources)) {
    const side = sideFileNames.find((one) => one === name
      && (vm.files[one] !== undefined || (one === 'nvram' && vm.firmware === 'uefi')));
    const index = vm.drives.findIndex((drive) => drive.name === name);
    const drive = vm.drives[index];
    if (path === 'none') vm.omit(name, 'as requested');
    if (side !== undefined) {
      if (path === 'none') delete vm.files[side];
      else vm.files[side] = { ...vm.files[side], path, written: undefined, format: undefined };
    } else if (drive !== undefined) {
      // A device is no converted copy, and its guest may have written any header into it.
      const format = path.startsWith('/dev/') ? drive.file?.format : undefined;
      const file = { path, format, diskBytes: drive.file?.diskBytes };
      vm.drives.splice(index, 1, ...path === 'none' ? [] : [{ ...drive, file }]);
    } else {
      throw unreadable(`it has no source named ${name}, only ${
        [...vm.drives.map((one) => one.name), ...Object.keys(vm.files)].join(', ')}`);
    }
  }
  for (const { name, file } of vm.drives.splice(limits.diskCountMax)) {
    vm.lack(`disk ${name}`, `a VM has at most ${limits.diskCountMax} disks and CD-ROMs${
      file === null ? '' : `, so the ${file.format ?? 'disk'} image ${file.path} is not copied`}`);
  }
  for (const { macAddress = '', network } of vm.cards.splice(limits.nicCountMax)) {
    vm.lack(`network card ${macAddress} on ${network}`, `a VM has at most ${limits.nicCountMax}`);
  }
}

function cpuOf(vm: ForeignVm, choices: Choices) {
  const { cpuTopology, cpuFlags = [] } = vm.hardware;
  const vcpuCount = Math.min(vm.vcpuCount, limits.vcpuCountMax);
  if (vcpuCount < vm.vcpuCount) vm.lack(`${vm.vcpuCount - vcpuCount} vCPUs`, 'above the limit');
  const fits = cpuTopology === undefined || vcpusOf(cpuTopology) === vcpuCount;
  if (!fits) {
    vm.change('CPU topology',
      `${Object.values(cpuTopology).join(' x ')} becomes one socket with ${vcpuCount} cores`);
  }
  const cpuModel = choices.cpuModel ?? vm.cpuModel ?? undefined;
  const flags = new Map<string, string>();
  for (const flag of cpuFlags.map((one) => one.toLowerCase().replaceAll('_', '-'))) {
    if (choices.cpuModel !== undefined) vm.omit(`CPU flag ${flag}`, 'the model was replaced');
    else if (flag === '+invtsc') vm.omit(`CPU flag ${flag}`, 'it prevents migration');
    else if (!cpuFlagPattern.test(flag) || /^.hv-/.test(flag)) vm.omit(`CPU flag ${flag}`);
    else flags.set(flag.slice(1), flag);
  }
  return {
    vcpuCount, cpuModel, cpuTopology: fits ? cpuTopology : undefined,
    cpuFlags: flags.size === 0 ? undefined : [...flags.values()],
  };
}

/** The values that are given and fit their fields; undefined if there are none. */
function fitting(
  vm: ForeignVm, values: object, fieldOf: (key: string) => ZodType | undefined, owner: string,
): object | undefined {
  const kept = Object.entries(values).filter(([key, value]) => {
    const fits = value !== undefined && fieldOf(key)?.safeParse(value).success === true;
    if (value !== undefined && !fits) vm.lack(`${key} of ${owner}`, 'the VM cannot show it');
    return fits;
  });
  return kept.length === 0 ? undefined : Object.fromEntries(kept);
}

function diskIdentityOf(vm: ForeignVm, { name, bus, serial: whole, identity = {} }: Drive) {
  // The guest saw no more of it.
  const serial = bus === 'scsi' ? whole : whole?.slice(0, shortSerialLength);
  const keepsSerial = serial === undefined || serialPattern.test(serial);
  if (!keepsSerial) vm.lack(`serial number of ${name}`, 'only 36 plain characters are kept');
  const wwn = identity.wwn?.toLowerCase().replace(/^0x/, '');
  const fields: Record<string, ZodType> = identityFields;
  return { serial: keepsSerial ? serial : undefined, identity: fitting(vm, { ...identity, wwn },
    (key) => (identityKeysOf(bus).includes(key) ? fields[key] : undefined), name) };
}

function disksOf(vm: ForeignVm) {
  let ideCount = 0;
  return vm.drives.map((drive) => {
    const { name, isCdrom, file, sizeBytes, bus, limits: rates } = drive;
    const keepsBus = bus !== 'ide' || (!vm.isQ35 && (ideCount += 1) <= ideDriveCountMax);
    const twin = vm.drives.find((one) => one !== drive && one.file?.path === file?.path);
    if (file && twin && !isCdrom) vm.change(name, `its file has the name of that of ${twin.name}`);
    return {
      name, sourceImage: file?.path, bus: keepsBus ? bus : vm.replaceBus(name, 'IDE'),
      sizeBytes: file === null ? Math.max(1, Math.ceil((sizeBytes ?? 0) / mib)) * mib : undefined,
      cdrom: isCdrom || undefined, ...diskIdentityOf(vm, drive),
      limits: (rates?.iops ?? rates?.bytesPerSecond) === undefined ? undefined : rates,
    };
  });
}

/** Cards on different networks never end up on one segment unless the operator says so. */
function nicsOf(vm: ForeignVm, { segments = {} }: Choices) {
  const networks = new Set(vm.cards.map(({ network }) => network));
  const chosen = new Map(Object.entries(segments));
  const unknown = [...chosen.keys()].find((network) => network !== '*' && !networks.has(network));
  if (unknown !== undefined) {
    throw unreadable(`it has no network ${unknown}, only ${[...networks].join(', ') || 'none'}`);
  }
  const addresses = new Set<string | undefined>();
  return vm.cards.map((card, index) => {
    const { model: given, macAddress: address, network, mtu, limits: rates } = card;
    const item = `network card eth${index}`;
    const model = (['virtio', ...nicModels] as const).find((one) => one === given.toLowerCase());
    if (model === undefined) vm.change(item, `the model ${given} becomes e1000`);
    const macAddress = address?.toLowerCase();
    const keepsAddress = macAddress !== undefined && !addresses.has(macAddress)
      && /^(?!(00:){5}00).[02468ace](:[0-9a-f]{2}){5}$/.test(macAddress);
    addresses.add(macAddress);
    if (!keepsAddress) {
      vm.change(item, `gets a new MAC address: ${address ?? 'none'} ${
        address === undefined ? 'is given' : 'is repeated or not valid'}`);
    }
    const segment = chosen.get(network) ?? chosen.get('*')
      ?? (networks.size > 1 ? proposedName(network, 20) ?? `net${index}` : undefined);
    vm.change(item, `goes from the network ${network} to ${
      segment === undefined ? "the host's only segment" : `the segment ${segment}`}`);
    const kept = Object.values(rates ?? {}).filter((rate) => rate !== undefined);
    const keepsRates = kept.every((rate) => rate >= nicRateMin);
    if (!keepsRates) vm.omit(`rate limits of ${item}`, `they are below ${nicRateMin} B/s`);
    return {
      macAddress: keepsAddress ? macAddress : undefined, model: model ?? 'e1000', segment, mtu,
      limits: keepsRates && kept.length > 0 ? rates : undefined,
    };
  });
}

/** Undefined if it is the order of the disks. */
function bootOrderOf(vm: ForeignVm): string[] | undefined {
  const [disks, wanted] = [vm.namesOf('disk'), [...new Set(vm.bootOrder)]];
  const names = [...disks, ...vm.namesOf('cdrom')];
  const first = wanted.find((name) => name === networkBoot || disks.includes(name));
  for (const name of wanted.filter((one) => !names.includes(one))) {
    if (name !== networkBoot) vm.omit(`booting from ${name}`, 'the VM has no such drive');
    else vm[name === first ? 'lack' : 'omit'](`booting from ${name}`);
  }
  const listed = wanted.filter((name) => names.includes(name));
  const order = listed.length > 0 ? listed : names;
  return order.join() === vm.drives.map(({ name }) => name).join() ? undefined : order;
}

function uuidOf(vm: ForeignVm, text: string | undefined, what: string): string | undefined {
  const uuid = text && dashedUuid(text);
  if (uuid === undefined || uuidPattern.test(uuid)) return uuid;
  vm.omit(`${what} ${text}`, 'it is not a UUID');
  return undefined;
}

function bootOf(vm: ForeignVm) {
  const { kernel, initrd } = vm.files;
  if (kernel !== undefined) {
    if (vm.firmware === 'uefi') vm.lack('UEFI', 'a kernel boots directly with BIOS only');
    delete vm.files.nvram;
    return { kernel: kernel.path, initrd: initrd?.path, commandLine: vm.commandLine };
  }
  delete vm.files.initrd;
  if (vm.firmware === 'bios') delete vm.files.nvram;
  else if (vm.files.nvram === undefined) {
    vm.change('UEFI variables', 'are new, so the guest must boot by \\EFI\\BOOT\\BOOTX64.EFI; '
      + '--source nvram=FILE names its old ones');
  }
  if (vm.secureBoot && !vm.isQ35) vm.lack('Secure Boot', 'it needs the q35 machine type');
  return {
    firmware: vm.firmware, secureBoot: (vm.secureBoot && vm.isQ35) || undefined,
    order: bootOrderOf(vm), cloudInitUserData: null,
  };
}

/** Returns the spec with each of its files replaced. */
export function withFiles(spec: VmSpecInput, pathOf: (name: string) => string): VmSpecInput {
  const { disks = [], boot = {} } = spec;
  const state = spec.sourceState as { variablesPath?: string; tpmPath?: string } | undefined;
  const replaced = (name: string, path: unknown) => (path === undefined ? path : pathOf(name));
  return JSON.parse(JSON.stringify({
    ...spec,
    disks: disks.map((disk) =>
      ({ ...disk, sourceImage: replaced(String(disk.name), disk.sourceImage) })),
    boot: 'kernel' in boot
      ? { ...boot, kernel: pathOf('kernel'), initrd: replaced('initrd', boot.initrd) } : boot,
    sourceState: state && {
      ...state,
      variablesPath: replaced('nvram', state.variablesPath),
      tpmPath: replaced('tpm', state.tpmPath),
    },
  })) as VmSpecInput;
}

/** Translates the VM, adding to its `changed` and `leftOut`. Failure: input/invalid. */
export function specOf(vm: ForeignVm, choices: Choices): VmSpecInput {
  chooseDevices(vm, choices);
  const name = choices.name ?? proposedName(vm.name, 40);
  if (name === null) throw unreadable('it has no usable name; choose one with --name');
  if (choices.name === undefined && name !== vm.name) vm.change('name', `becomes ${name}`);
  const memoryBytes = Math.max(limits.memoryBytesMin, Math.ceil(vm.memoryBytes / mib) * mib);
  if (memoryBytes !== vm.memoryBytes) {
    vm.change('memory',
      `is raised from ${formatBytes(vm.memoryBytes)} to ${memoryBytes / mib} MiB`);
  }
  const machineType = vm.isQ35 ? 'q35' : 'i440fx';
  vm.change('machine type', `${vm.machineType || 'it'} becomes the cluster's newest ${machineType}`
    + "; devices get other PCI addresses, so the guest's interface names may change");
  const generationId = uuidOf(vm, vm.generationId, 'generation ID');
  const smbios: Record<string, ZodType> = smbiosFields;
  const boot = bootOf(vm);
  const { nvram, tpm } = vm.files;
  if (tpm !== undefined) {
    vm.change('TPM', 'measures other firmware: suspend BitLocker, or have the recovery key of '
      + 'whatever is sealed to its measurements');
  }
  const spec = JSON.parse(JSON.stringify({
    name, memoryBytes, machineType, ...vm.hardware, ...cpuOf(vm, choices),
    uuid: uuidOf(vm, vm.hardware.uuid, 'UUID'), guestAgent: vm.guestAgent || undefined, boot,
    smbios: fitting(vm, vm.hardware.smbios ?? {}, (key) => smbios[key], 'SMBIOS'),
    disks: disksOf(vm), nics: nicsOf(vm, choices),
    sourceState: (nvram ?? tpm ?? generationId)
      && { variablesPath: nvram?.path, tpmPath: tpm?.path, generationId },
  })) as VmSpecInput;
  // The files get plain names when they are copied.
  parseVmRequest(withFiles(spec, () => '/file'), 'its spec');
  return spec;
}
