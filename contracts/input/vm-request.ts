/**
 * The spec of a new VM as users write it (docs/reference/vm-spec.md). It is stricter than the
 * stored `vmSpec`, which must keep reading old VMs, and leaves out what has a default. Parsing its
 * own output changes nothing, so the client and the workflow both parse it.
 */
import { z } from 'zod';
import { dnsNamesField } from '../dns/names.ts';
import { firewallField } from '../firewall/rules.ts';
import { healthField, unusableChecks } from '../health/policy.ts';
import {
  bootHardwareRequest, diskHardwareRequest, hardwareProblems, macAddressField,
  machineHardwareRequest, nicHardwareRequest, uuidField, vcpusOf,
} from '../guest/hardware-request.ts';
import { limits } from '../limits.ts';
import { labelsField, placementField } from '../placement/rules.ts';
import { mib } from '../units.ts';
import {
  countField, isIpAddress, nameField, optional, segmentField, sizeField, textField,
} from './fields.ts';
import { addProblem, checkInput } from './problems.ts';
import { accepting } from './written-forms.ts';

type Context = z.core.$RefinementCtx;
type ImageField = z.ZodType<string, string>;

export const imagePath = z.string(
  "an absolute path on the host of letters, digits, '.', '_', '-' and '/', "
  + 'e.g. /var/lib/novacron/images/debian.qcow2',
).max(limits.pathLengthMax).regex(/^\/[A-Za-z0-9._/-]+$/)
  .refine((path) => !path.split('/').includes('..'));

export const isImagePath = (path: string): boolean => imagePath.safeParse(path).success;

const ipPattern = /^[0-9a-fA-F:.]{2,39}$/;
export const ipAddress = z.string('an IP address without a prefix length, e.g. 198.18.1.1')
  .refine(accepting({ text: ipPattern },
    (text: string) => isIpAddress(text) && ipPattern.test(text)));

/** Sizes with a unit are rounded up to whole MiB, so that "2GB" works. */
const memorySize = sizeField({ min: limits.memoryBytesMin, max: limits.memoryBytesMax,
  example: '2GiB', textStep: mib })
  .refine((size) => size % mib === 0, 'a whole number of MiB, e.g. "2GiB"');
export const diskSize =
  sizeField({ min: mib, max: limits.diskBytesMax, example: '20GiB', textStep: mib });

/** Reports a key that is given under both its short and its long name. */
function refuseBoth(value: Record<string, unknown>, keys: [string, string], context: Context) {
  if (keys.some((key) => value[key] === undefined)) return;
  addProblem(context, [keys[0]], `write either ${keys[0]} or ${keys[1]}, not both`);
}

const unfenced = 'A host cannot fence a block device, NFS or Ceph RBD, so put a volume server in '
  + 'front of it (docs/operations/shared-volumes.md)';

const sharedVolume = z.strictObject({
  kind: z.literal('shared', `"shared". ${unfenced}`),
  name: nameField(40, 'db-root'),
  server: z.strictObject({
    name: nameField(40, 'store1'), address: ipAddress, port: countField(1, 65_535, 7500),
  }),
});

const diskWith = (image: ImageField) => z.strictObject({
  name: optional(textField(/^[a-z][a-z0-9]{0,15}$/,
    '1 to 16 of a-z and 0-9, starting with a letter, e.g. root')),
  format: optional(z.enum(['raw', 'qcow2'],
    '"raw" or "qcow2": the format of the new disk, to which a source image is converted')),
  size: diskSize.optional(),
  sizeBytes: diskSize.optional(),
  sourceImage: image.nullable().default(null),
  volume: z.union([z.literal('local'), sharedVolume],
    `"local" or a shared volume. ${unfenced}`).default('local'),
  ...diskHardwareRequest,
}).superRefine((value, context) => {
  const { size, sizeBytes, sourceImage, format, volume } = value;
  refuseBoth(value, ['size', 'sizeBytes'], context);
  if ((size ?? sizeBytes) === undefined && sourceImage === null) {
    addProblem(context, ['size'], 'missing: a disk without sourceImage needs a size, e.g. "20GiB"');
  }
  if (value.cdrom && sourceImage === null && volume === 'local' && format === undefined) {
    addProblem(context, ['sourceImage'], 'missing: a CD-ROM needs an ISO image');
  }
  if (volume !== 'local' && (format === 'qcow2' || sourceImage !== null)) {
    addProblem(context, ['volume'], 'a shared volume is raw and is filled on its server: '
      + 'leave out format and sourceImage');
  }
}).transform(({ size, sizeBytes, ...rest }) => ({
  ...rest, sizeBytes: sizeBytes ?? size, ...(rest.cdrom && { bus: rest.bus ?? 'sata' }),
}));
const disk = diskWith(imagePath);

/** Unspecified, loopback, multicast and reserved addresses. */
const notOfHosts = /^(0|127|22[4-9]|2[3-5]\d)\.|^(::1?\/|ff[0-9a-f]{2}:)/i;
export const guestAddress = z.string('a host address with its prefix length, '
  + 'e.g. 198.18.1.77/24 or 2001:db8::77/64, or "dhcp"')
  .refine(accepting({ text: /^(dhcp|[0-9a-fA-F:.]+\/\d+)$/ },
    (text: string) => text === 'dhcp' || (!notOfHosts.test(text) && !text.endsWith('/0')
      && (z.cidrv4().safeParse(text).success || z.cidrv6().safeParse(text).success))))
  .transform((text) => (text === 'dhcp' ? undefined : text.toLowerCase()));

const nic = z.strictObject({
  name: optional(textField(/^[a-z][a-z0-9]{0,7}$/,
    '1 to 8 of a-z and 0-9, starting with a letter, e.g. eth0')),
  macAddress: optional(macAddressField),
  address: optional(guestAddress),
  segment: optional(segmentField),
  gateway: optional(ipAddress),
  nameServers: optional(z.array(ipAddress, 'a list of up to 8 addresses, e.g. [9.9.9.9]').max(8)),
  ...nicHardwareRequest,
}).superRefine(({ address, gateway }, context) => {
  if (gateway === undefined || address?.includes(':') === gateway.includes(':')) return;
  addProblem(context, ['gateway'], `${gateway} needs an address of the same IP version beside it, `
    + 'e.g. address 198.18.1.77/24 with gateway 198.18.1.1');
});

const kernelBoot = z.strictObject({
  kind: z.literal('kernel'),
  kernel: imagePath,
  initrd: imagePath.nullable().default(null),
  commandLine: textField(/^[\x20-\x7e]*$/,
    `one line of up to ${limits.commandLineLengthMax} ASCII characters, e.g. "console=ttyS0"`)
    .max(limits.commandLineLengthMax).default(''),
});
export const diskBoot = z.strictObject({
  kind: z.literal('disk'),
  firmware: z.enum(['bios', 'uefi']).default('bios'),
  cloudInitUserData: z.string(
    `text of up to ${limits.cloudInitLengthMax} characters, e.g. "#cloud-config\\n..."`,
  ).max(limits.cloudInitLengthMax).nullable().optional(),
  cloudInitNetwork: z.boolean().optional(),
  ...bootHardwareRequest,
});
const withBootKind = accepting({ impliedKey: 'kind' }, (value: unknown = {}) =>
  (typeof value === 'object' && value !== null
    ? { kind: 'kernel' in value ? 'kernel' : 'disk', ...value } : value));
const bootWith = (image: ImageField) => z.preprocess(withBootKind, z.discriminatedUnion('kind', [
  kernelBoot.extend({ kernel: image, initrd: image.nullable().default(null) }), diskBoot,
]));

/** The fields that name images, for a format that has other forms than a path. */
export const fieldsWithImages = (image: ImageField) => ({
  image: image.optional(), disks: z.array(diskWith(image)).max(limits.diskCountMax).optional(),
  boot: bootWith(image).prefault({}),
});

const fields = z.strictObject({
  $schema: z.string().optional(),
  description: z.string().optional(),
  version: z.literal(1).default(1),
  name: nameField(40, 'web1'),
  project: optional(nameField(40, 'shop')),
  vcpuCount: countField(1, limits.vcpuCountMax, 2).optional(),
  memory: memorySize.optional(),
  memoryBytes: memorySize.optional(),
  machineType: optional(textField(/^(pc|(pc-)?(i440fx|q35)|pc-(i440fx|q35)-\d{1,2}\.\d)$/,
    'q35, i440fx or a versioned machine type, e.g. pc-q35-7.2')),
  cpuModel: optional(textField(/^(?!(host|max)(-passthrough|-model)?$)[A-Za-z][\w-]{1,39}$/,
    'a named CPU model, e.g. Westmere or Skylake-Server-v4 '
    + '(host and max pin the VM to the CPU of one host, so it could not migrate)')),
  image: imagePath.optional(),
  disks: z.array(disk).max(limits.diskCountMax).optional(),
  nics: z.array(nic).max(limits.nicCountMax).optional(),
  boot: bootWith(imagePath).prefault({}),
  failover: z.enum(['none', 'automatic']).default('none'),
  labels: optional(labelsField),
  placement: optional(placementField),
  names: optional(dnsNamesField.transform((names) => (names.length > 0 ? names : undefined))),
  health: optional(healthField),
  // A bare `firewall:` in YAML is null, and must not be read as none.
  firewall: firewallField.optional(),
  autonomy: optional(z.enum(['none', 'local'])
    .transform((value) => (value === 'local' ? value : undefined))),
  pageGroup: optional(nameField(40, 'web')),
  guestAgent: optional(z.boolean()).transform((isOn) => (isOn === true ? isOn : undefined))
    .optional(),
  ...machineHardwareRequest,
  sourceState: optional(z.strictObject({
    variablesPath: optional(imagePath), tpmPath: optional(imagePath),
    generationId: optional(uuidField),
  })),
});

function refuseRepeats(
  context: Context, [list, key]: [string, string], values: readonly (string | undefined)[],
): void {
  for (const [index, value] of values.entries()) {
    const first = values.indexOf(value);
    if (value === undefined || first === index) continue;
    addProblem(context, [list, index, key],
      `"${value}" is also used by ${list}.${first}; give each its own ${key}`);
  }
}

export const diskNameAt = (index: number): string => `disk${index}`;
export const nicNameAt = (index: number): string => `eth${index}`;

function checkHardware(spec: z.infer<typeof fields>, context: Context): void {
  const { disks = spec.image === undefined ? [] : [{}], sourceState = {} } = spec;
  const named = disks.map((one: { name?: string | undefined }, at) =>
    ({ ...one, name: one.name ?? diskNameAt(at) }));
  for (const [, path, message] of hardwareProblems({ ...spec, disks: named })) {
    addProblem(context, path, message);
  }
  const isUefi = spec.boot.kind === 'disk' && spec.boot.firmware === 'uefi';
  if ((sourceState.variablesPath && !isUefi) || (sourceState.tpmPath && !spec.tpm)) {
    addProblem(context, ['sourceState'], 'variablesPath needs firmware: uefi, tpmPath tpm: true');
  }
}

function checkWhole(spec: z.infer<typeof fields>, context: Context, isTemplate: boolean): void {
  const { disks = [], nics = [] } = spec;
  refuseBoth(spec, ['memory', 'memoryBytes'], context);
  refuseBoth(spec, ['image', 'disks'], context);
  checkHardware(spec, context);
  for (const [index, problem] of unusableChecks(spec, isTemplate)) {
    addProblem(context, ['health', 'checks', index], problem);
  }
  if (spec.health?.recover === 'automatic' && spec.failover !== 'automatic') {
    addProblem(context, ['health', 'recover'],
      'automatic needs failover: automatic, whose lease stops the old copy');
  }
  if ((spec.memory ?? spec.memoryBytes) === undefined) {
    addProblem(context, ['memory'], 'missing, expected a size, e.g. "2GiB"');
  }
  if ((spec.image ?? spec.disks) === undefined && spec.boot.kind === 'disk') {
    addProblem(context, ['image'],
      'missing, expected the image to boot, e.g. /var/lib/novacron/images/debian.qcow2');
  }
  if (spec.autonomy === 'local'
    && (spec.failover === 'automatic' || disks.some(({ volume }) => volume !== 'local'))) {
    addProblem(context, ['autonomy'], 'local needs local disks and failover: none, because '
      + 'another host must never start a VM that its own host boots without the ledger');
  }
  if (spec.encrypted && disks.some(({ volume }) => volume !== 'local')) {
    addProblem(context, ['encrypted'],
      'it needs local disks; encrypt a shared volume on its server, for example with dm-crypt');
  }
  refuseRepeats(context, ['disks', 'name'], disks.map(({ name }, at) => name ?? diskNameAt(at)));
  refuseRepeats(context, ['nics', 'name'], nics.map(({ name }, at) => name ?? nicNameAt(at)));
  refuseRepeats(context, ['nics', 'macAddress'], nics.map((card) => card.macAddress));
  refuseRepeats(context, ['nics', 'address'], nics.map(({ address, segment = 'the segment' }) =>
    address && `${address.split('/')[0]} on ${segment}`));
}

const checked = (isTemplate: boolean) =>
  fields.superRefine((spec, context) => checkWhole(spec, context, isTemplate));

const requestOf = (isTemplate: boolean) => checked(isTemplate).transform(
  ({ $schema: _schema, description: _description, memory, memoryBytes, image, disks, ...rest }) => (
    {
      ...rest,
      vcpuCount: rest.vcpuCount ?? (rest.cpuTopology ? vcpusOf(rest.cpuTopology) : 1),
      ...(rest.boot.kind === 'disk' && rest.boot.secureBoot
        && { machineType: rest.machineType ?? 'q35' }),
      memoryBytes: memoryBytes ?? memory ?? 0,
      disks: disks ?? (image === undefined ? [] : [disk.parse({ sourceImage: image })]),
    }));

export const vmRequest = requestOf(false);
/** Its health checks may rely on the address that each of its VMs gets. */
export const templateRequest = requestOf(true);

/** A spec as written; every complete `VmSpec` is one. */
export type VmSpecInput = Omit<z.input<typeof vmRequest>, 'boot'> & {
  readonly boot?: Partial<z.input<typeof kernelBoot> | z.input<typeof diskBoot>>;
};
/** A checked spec that still lacks the defaults that depend on a host or an image. */
export type VmRequest = z.infer<typeof vmRequest>;

/** Checks a spec; `source` names it in errors. Failure: input/invalid. */
export const parseVmRequest = (value: unknown, source: string): VmRequest =>
  checkInput({ schema: vmRequest, value, source });
