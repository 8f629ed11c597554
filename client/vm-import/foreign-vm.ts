/**
 * A VM as another product describes it, and its translation into a spec. Everything that the spec
 * does not keep is named in `changed` or `leftOut`. Pure.
 */
import { CodedError } from '../../contracts/failures.ts';
import { ideDriveCountMax, nicRateMin, vcpusOf } from '../../contracts/guest/hardware-request.ts';
import {
  cpuFlagPattern, nicModels, serialPattern, uuidPattern,
  type DiskHardware, type MachineHardware,
} from '../../contracts/guest/hardware.ts';
import { proposedName } from '../../contracts/input/fields.ts';
import { parseVmRequest, type VmSpecInput } from '../../contracts/input/vm-request.ts';
import { limits } from '../../contracts/limits.ts';
import type { NicSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';

export interface Difference {
  readonly item: string;
  readonly reason: string;
}
export interface LeftOut extends Difference {
  /** The guest may depend on it, so the import needs the operator's consent. */
  readonly needsConsent: boolean;
}

/** A file that the description names. */
export interface SourceFile {
  /** Where it would be on the machine that wrote the description. */
  readonly path: string;
  /** As declared; absent if only the content tells. */
  readonly format?: string | undefined;
  /** The least size of an intact file. */
  readonly fileBytes?: number | undefined;
  readonly isGzip?: boolean;
  /** Only this many bytes of its content count. */
  readonly contentBytes?: number;
}

export interface Drive extends Pick<DiskHardware, 'bus' | 'serial' | 'limits'> {
  readonly name: string;
  readonly isCdrom: boolean;
  /** Null for a blank disk, which has a size. */
  readonly file: SourceFile | null;
  readonly sizeBytes?: number | undefined;
}

export interface Card {
  readonly model: string;
  readonly macAddress?: string | undefined;
  readonly network: string;
  readonly mtu?: number | undefined;
  readonly limits?: NicSpec['limits'];
}

/** The files besides disks, by their names in `--source`. */
export const sideFileNames = ['nvram', 'tpm', 'kernel', 'initrd'] as const;

export class ForeignVm {
  name = '';
  memoryBytes = 0;
  vcpuCount = 1;
  /** In the source's spelling. */
  machineType = '';
  /** Null: the cluster's default. */
  cpuModel: string | null = null;
  firmware: 'bios' | 'uefi' = 'bios';
  secureBoot = false;
  guestAgent = false;
  commandLine = '';
  /** Names of drives; empty for disks before CD-ROMs. */
  bootOrder: string[] = [];
  readonly hardware: MachineHardware = {};
  readonly files: { [Name in typeof sideFileNames[number]]?: SourceFile } = {};
  readonly drives: Drive[] = [];
  readonly cards: Card[] = [];
  readonly changed: Difference[] = [];
  readonly leftOut: LeftOut[] = [];

  get isQ35(): boolean { return this.machineType.includes('q35'); }

  change(item: string, reason: string): void {
    const isNamed = this.changed.some((one) => one.item === item && one.reason === reason);
    if (!isNamed) this.changed.push({ item, reason });
  }

  /** For something that a guest can do without. */
  omit(item: string, reason = 'not supported'): void {
    this.leftOut.push({ item, reason, needsConsent: false });
  }

  /** For something that a guest may depend on. */
  lack(item: string, reason = 'not supported'): void {
    this.leftOut.push({ item, reason, needsConsent: true });
  }

  /** Every common guest has an AHCI driver, which cannot be said of virtio. */
  replaceBus(drive: string, controller: string): 'sata' {
    this.change(drive, `its ${controller} controller becomes SATA`);
    return 'sata';
  }
}

export const unreadable = (problem: string): CodedError => new CodedError('input/invalid', problem);

/** Parses a whole number of the description; undefined for absent text. */
export function wholeNumber(text: string | undefined, what: string): number | undefined {
  if (text === undefined || text.trim() === '') return undefined;
  if (/^\s*\+?\d{1,16}\s*$/.test(text)) return Number(text);
  throw unreadable(`${what} is ${JSON.stringify(text.slice(0, 40))}, expected a whole number`);
}

/** The operator's choices. */
export interface Choices {
  readonly name?: string | undefined;
  readonly cpuModel?: string | undefined;
  /** The segment for each network of the source; the key `*` stands for the others. */
  readonly segments?: Readonly<Record<string, string>> | undefined;
  /** A file for a disk, `nvram`, `tpm`, `kernel` or `initrd`; `none` leaves it out. */
  readonly sources?: Readonly<Record<string, string>> | undefined;
}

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
      else vm.files[side] = { ...vm.files[side], path, format: undefined };
    } else if (drive !== undefined) {
      // A device is no converted copy, and its guest may have written any header into it.
      const file = { path, format: path.startsWith('/dev/') ? drive.file?.format : undefined };
      vm.drives.splice(index, 1, ...path === 'none' ? [] : [{ ...drive, file }]);
    } else {
      throw unreadable(`it has no source named ${name}, only ${
        [...vm.drives.map((one) => one.name), ...Object.keys(vm.files)].join(', ')}`);
    }
  }
  for (const { name } of vm.drives.splice(limits.diskCountMax)) {
    vm.lack(`disk ${name}`, `a VM has at most ${limits.diskCountMax} disks and CD-ROMs`);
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
  if (!fits) vm.change('CPU topology', `becomes one socket with ${vcpuCount} cores`);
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

function disksOf(vm: ForeignVm) {
  let ideCount = 0;
  return vm.drives.map(({ name, isCdrom, file, sizeBytes, bus, serial, limits: rates }) => {
    const keepsBus = bus !== 'ide' || (!vm.isQ35 && (ideCount += 1) <= ideDriveCountMax);
    const keepsSerial = serial === undefined || serialPattern.test(serial);
    if (!keepsSerial) vm.omit(`serial number of ${name}`, 'only 20 plain characters are kept');
    return {
      name, sourceImage: file?.path, bus: keepsBus ? bus : vm.replaceBus(name, 'IDE'),
      sizeBytes: file === null ? Math.max(1, Math.ceil((sizeBytes ?? 0) / mib)) * mib : undefined,
      cdrom: isCdrom || undefined, serial: keepsSerial ? serial : undefined, limits: rates,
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
  const names = vm.drives.toSorted((a, b) => Number(a.isCdrom) - Number(b.isCdrom))
    .map(({ name }) => name);
  const listed = [...new Set(vm.bootOrder)].filter((name) => names.includes(name));
  const order = listed.length > 0 ? listed : names;
  const isUsual = order.join() === vm.drives.map(({ name }) => name).join();
  return {
    firmware: vm.firmware, secureBoot: (vm.secureBoot && vm.isQ35) || undefined,
    order: isUsual ? undefined : order, cloudInitUserData: null,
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
  if (memoryBytes !== vm.memoryBytes) vm.change('memory', `is raised to ${memoryBytes / mib} MiB`);
  const machineType = vm.isQ35 ? 'q35' : 'i440fx';
  vm.change('machine type', `${vm.machineType || 'it'} becomes the cluster's newest ${machineType}`
    + "; devices get other PCI addresses, so the guest's interface names may change");
  const { uuid } = vm.hardware;
  const keepsUuid = uuid === undefined || uuidPattern.test(uuid);
  if (!keepsUuid) vm.omit(`UUID ${uuid}`, 'it is not a UUID');
  const boot = bootOf(vm);
  const { nvram, tpm } = vm.files;
  const spec = JSON.parse(JSON.stringify({
    name, memoryBytes, machineType, ...vm.hardware, ...cpuOf(vm, choices),
    uuid: keepsUuid ? uuid : undefined, guestAgent: vm.guestAgent || undefined, boot,
    disks: disksOf(vm), nics: nicsOf(vm, choices),
    sourceState: (nvram ?? tpm) && { variablesPath: nvram?.path, tpmPath: tpm?.path },
  })) as VmSpecInput;
  // The files get plain names when they are copied.
  parseVmRequest(withFiles(spec, () => '/file'), 'its spec');
  return spec;
}
