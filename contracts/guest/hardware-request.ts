/** The optional hardware of a new VM as users write it, and the combinations that cannot work. */
import { z } from 'zod';
import { countField, fromNumeral, fromText, optional, textField } from '../input/fields.ts';
import { accepting, ratePattern } from '../input/written-forms.ts';
import { limits } from '../limits.ts';
import { parseRate } from '../units.ts';
import {
  cpuFlagPattern, diskBuses, identityFields, identityKeysOf, nicModels, serialPattern,
  shortSerialLength, smbiosFields, uuidPattern, type DiskHardware, type MachineHardware,
} from './hardware.ts';

/** `false` is stored as an absent key. */
const toggle = optional(z.boolean()).transform((isOn) => (isOn === true ? isOn : undefined))
  .optional();

/** A choice whose default is stored as an absent key. */
const choice = <const Other extends string>(usual: string, others: readonly Other[]) => optional(
  z.enum([usual, ...others]).transform((value) => (value === usual ? undefined : value as Other)));

const cpuCount = countField(1, limits.vcpuCountMax, 2).default(1);

const cpuFlag = z.string('a CPU flag after + or -, e.g. "+md-clear"')
  .overwrite(accepting({ text: /^[+-][\w.-]+$/ },
    (text: string) => text.toLowerCase().replaceAll('_', '-'))).regex(cpuFlagPattern);

export const uuidField = z.string('a UUID, e.g. 0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30')
  .overwrite(accepting({ text: /^[0-9a-fA-F-]{36}$/ }, (text: string) => text.toLowerCase()))
  .regex(uuidPattern);

export const machineHardwareRequest = {
  uuid: optional(uuidField),
  cpuTopology: optional(z.strictObject({ sockets: cpuCount, cores: cpuCount, threads: cpuCount })),
  cpuFlags: optional(z.array(cpuFlag).max(256)),
  cpuLimit: optional(z.preprocess(fromNumeral(/^[\d.]+$/),
    z.number('a number of CPUs from 0.05, in hundredths, e.g. 1.5')
      .min(0.05).max(2 * limits.vcpuCountMax).multipleOf(0.01))),
  cpuWeight: optional(countField(1, 10_000, 200)),
  hyperv: toggle,
  clock: choice('utc', ['localtime']),
  screen: toggle,
  rng: toggle,
  balloon: toggle,
  watchdog: toggle,
  tpm: toggle,
  generationId: toggle,
  encrypted: toggle,
  smbios: optional(z.strictObject(smbiosFields)),
};

const rate = (min: number) => optional(z.preprocess(fromText(parseRate, ratePattern),
  z.int(`a rate of at least ${min} B/s, e.g. "100MB/s" or "1Gbit"`).min(min).max(1e15)));

export const macAddressField = z
  .string('a unicast MAC address (even first byte), e.g. 52:54:00:12:34:56')
  .overwrite(accepting({ text: /^[0-9a-fA-F][02468aceACE]([:-][0-9a-fA-F]{2}){5}$/ },
    (text: string) => text.toLowerCase().replaceAll('-', ':')))
  .regex(/^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/).refine((text) => /[^0:]/.test(text));

export const diskHardwareRequest = {
  bus: choice('virtio', diskBuses),
  cdrom: toggle,
  serial: optional(textField(serialPattern, "1 to 36 of letters, digits, '_', '.', '+' and '-'")),
  identity: optional(z.strictObject(identityFields)),
  limits: optional(z.strictObject({
    iops: optional(countField(1, 100_000_000, 500)),
    bytesPerSecond: rate(1),
  })),
};

/** Below this, a full frame would wait for more than a tenth of a second. */
export const nicRateMin = 16_000;

export const nicHardwareRequest = {
  model: choice('virtio', nicModels),
  mtu: optional(countField(576, 65_520, 9000)),
  furtherMacAddresses: optional(
    z.array(macAddressField, 'a list of up to 64 MAC addresses').max(64)),
  limits: optional(z.strictObject({ send: rate(nicRateMin), receive: rate(nicRateMin) })),
};

export const bootHardwareRequest = {
  order: optional(z.array(z.string(), 'a list of disk names, e.g. [cd, root]').min(1)
    .max(limits.diskCountMax)),
  secureBoot: toggle,
};

interface Hardware extends MachineHardware {
  readonly vcpuCount?: number | undefined;
  readonly machineType?: string | undefined;
  readonly failover: string;
  readonly disks: readonly (DiskHardware & { readonly name: string })[];
  readonly boot: {
    readonly kind: string; readonly firmware?: string;
    readonly order?: readonly string[] | undefined; readonly secureBoot?: true | undefined;
  };
}

export const vcpusOf = ({ sockets, cores, threads }: NonNullable<Hardware['cpuTopology']>) =>
  sockets * cores * threads;

/** The IDE controller of i440fx has two channels with two drives each. */
export const ideDriveCountMax = 4;

type Problem = readonly [isWrong: boolean, path: readonly PropertyKey[], message: string];

/** Returns each field that contradicts another, with the reason. Pure. */
export function hardwareProblems(spec: Hardware): readonly Problem[] {
  const { cpuTopology, cpuFlags = [], boot, disks, vcpuCount } = spec;
  const isQ35 = spec.machineType?.includes('q35') ?? boot.secureBoot === true;
  const vcpus = cpuTopology && vcpusOf(cpuTopology);
  const ide = disks.filter(({ bus }) => bus === 'ide');
  const { order = [] } = boot;
  const problems: Problem[] = [
    [vcpus !== undefined && vcpus !== (vcpuCount ?? vcpus), ['cpuTopology'],
      `sockets x cores x threads is ${vcpus}, but vcpuCount is ${vcpuCount}`],
    [(vcpus ?? 0) > limits.vcpuCountMax, ['cpuTopology'],
      `${vcpus} vCPUs are more than ${limits.vcpuCountMax}`],
    [cpuFlags.includes('+invtsc'), ['cpuFlags'], 'QEMU cannot migrate a VM with +invtsc'],
    [new Set(cpuFlags.map((flag) => flag.slice(1))).size < cpuFlags.length, ['cpuFlags'],
      'name each flag once'],
    [spec.tpm === true && spec.failover === 'automatic', ['tpm'],
      "a TPM's state is on the VM's host and is lost with it: use failover: none, and protect "
        + 'the VM'],
    [boot.secureBoot === true && (boot.firmware !== 'uefi' || !isQ35), ['boot', 'secureBoot'],
      'Secure Boot needs firmware: uefi and machineType: q35'],
    [order.some((name, at) => order.indexOf(name) < at || !disks.some((one) => one.name === name)),
      ['boot', 'order'], `name each of these disks at most once: ${
        disks.map(({ name }) => name).join(', ')}`],
    [ide.length > (isQ35 ? 0 : ideDriveCountMax), ['disks'],
      `i440fx has ${ideDriveCountMax} IDE drives and q35 has none: use bus: sata`],
    ...disks.flatMap(({ cdrom, bus, serial = '', identity = {} }, index): Problem[] => [
      [cdrom === true && bus === 'nvme', ['disks', index, 'bus'],
        'a CD-ROM needs sata, scsi or ide'],
      [bus !== 'scsi' && serial.length > shortSerialLength, ['disks', index, 'serial'],
        `more than ${shortSerialLength} characters need bus: scsi`],
      [Object.keys(identity).some((key) => !identityKeysOf(bus).includes(key)),
        ['disks', index, 'identity'], 'it needs bus: scsi; sata and ide have wwn and product'],
    ]),
  ];
  return problems.filter(([isWrong]) => isWrong);
}
