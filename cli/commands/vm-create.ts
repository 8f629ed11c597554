/** The options of `novacron vm create`, and the spec that they or a spec file describe. */
import { existsSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { InputOf } from '../../client/definition.ts';
import { importImage } from '../../client/image-import.ts';
import { specRules, valueWarnings } from '../../client/input/value-warnings.ts';
import { createVm } from '../../client/operations/vms.ts';
import { repeated } from '../../client/parse.ts';
import { CodedError } from '../../contracts/failures.ts';
import {
  installDiskSize, isIsoName, specOfChoices, userDataOfKeys,
} from '../../contracts/guest/new-vm.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { parseVmRequest, vmRequest, type VmSpecInput } from '../../contracts/input/vm-request.ts';
import {
  absolutePath, readInputFile, readInputText, withAbsolutePaths,
} from '../../lib/input-file.ts';
import type { Context } from '../context.ts';
import { labelChangesOf, placementOf, placementOptions } from './placement/labels.ts';
import type { PlacementFlags } from './placement/labels.ts';

/** Each option that replaces a spec file: its argument, its help and its field in the spec. */
const specOptions = {
  image: ['--image <file>', 'disk image to boot: raw, qcow2, VMDK, VHDX, VHD or VDI', 'image'],
  iso: ['--iso <file>', `ISO to install from; adds a screen and a ${installDiskSize} disk`, 'iso'],
  memory: ['--memory <size>', 'memory, e.g. 2G', 'memory'],
  vcpus: ['--vcpus <count>', 'number of vCPUs; default 1', 'vcpuCount'],
  diskSize: ['--disk-size <size>', 'size of the disk; default: that of the image', 'size'],
  firmware: ['--firmware <kind>', 'bios (default) or uefi', 'firmware'],
  segment: ['--segment <name>', "network segment; default: the host's only one", 'segment'],
  address: ['--address <cidr>', 'static address, e.g. 192.0.2.10/24; default DHCP', 'address'],
  gateway: ['--gateway <address>', 'default gateway for a static address', 'gateway'],
  dns: ['--dns <addresses>', 'name servers, comma-separated', 'nameServers'],
  autonomy: ['--autonomy <kind>', 'local: its host boots it also while offline', 'autonomy'],
  sshKey: ['--ssh-key <file>', "public keys for the image's default user", 'cloudInitUserData'],
  userData: ['--user-data <file>', 'cloud-init user data', 'cloudInitUserData'],
} as const;
type SpecOptions = { readonly [Key in keyof typeof specOptions]?: string | undefined }
  & { readonly guestAgent?: boolean; readonly label?: readonly string[] } & PlacementFlags
  & { readonly encrypted?: boolean; readonly screen?: boolean };

export type CreateOptions = SpecOptions & { readonly name?: string; readonly spec?: string };

const conflicts: Readonly<Record<string, string[]>> = { sshKey: ['userData'], iso: ['image'] };

export function addCreateOptions(command: Command): Command {
  for (const [key, [flags, help]] of Object.entries(specOptions)) {
    command.addOption(new Option(flags, help).conflicts(['spec', ...conflicts[key] ?? []]));
  }
  const label = new Option('--label <key=value>', 'label; repeatable').argParser(repeated);
  for (const option of [label, ...placementOptions()]) command.addOption(option.conflicts('spec'));
  return command
    .addOption(new Option('--guest-agent', 'add a channel for qemu-guest-agent').conflicts('spec'))
    .addOption(new Option('--encrypted', 'encrypt its files on hosts').conflicts('spec'))
    .addOption(new Option('--screen', 'add a video card and VNC').conflicts('spec'))
    .option('--spec <file>', 'YAML or JSON spec instead of the options above');
}

/** The option behind a field of the spec, for errors. */
const optionOf = (source: 'image' | 'iso') => (path: readonly PropertyKey[]) => {
  const keys = path.map((key) => (key === 'sourceImage' ? source : key));
  return Object.values(specOptions).findLast(([, , field]) => keys.includes(field))?.[0]
    .split(' ')[0];
};

const sourceOf = ({ iso }: SpecOptions) => (iso === undefined ? 'image' : 'iso');

function readKeys(file: string): string {
  const userData = userDataOfKeys(readInputText(file));
  if (userData !== null) return userData;
  throw new CodedError('input/invalid',
    `--ssh-key: ${file} is not an OpenSSH public key; name a file such as ~/.ssh/id_ed25519.pub`);
}

function specOfOptions(options: CreateOptions, folder: string): unknown {
  const { sshKey, userData, autonomy, guestAgent, encrypted, screen, label } = options;
  const cloudInitUserData = sshKey === undefined
    ? userData && readInputText(absolutePath(userData, folder))
    : readKeys(absolutePath(sshKey, folder));
  const fieldName = optionOf(sourceOf(options));
  return checkInput({ schema: vmRequest, source: 'vm create', fieldName, value: {
    ...specOfChoices({ ...options, cloudInitUserData }), autonomy, guestAgent, encrypted,
    labels: label && labelChangesOf(label), placement: placementOf(options),
    ...screen && { screen },
  } });
}

/** Relative image paths in a spec file start from its folder. `name` replaces the file's. */
function specOfFile(name: string | undefined, file: string, warn: Context['warn']): unknown {
  const content = withAbsolutePaths(readInputFile(file), dirname(file));
  warn?.(valueWarnings(content, specRules));
  const isNamed = name !== undefined && typeof content === 'object' && !Array.isArray(content);
  return parseVmRequest(isNamed ? { ...content, name } : content, file);
}

/** Adds the spec, and the host that has its image. Failures: input/invalid, host/files. */
export async function creationOf(
  { world, backend, warn }: Context, input: InputOf<typeof createVm>, options: CreateOptions,
): Promise<InputOf<typeof createVm>> {
  const source = sourceOf(options);
  const { name, spec: file, [source]: image } = options;
  const folder = world.workingDirectory;
  if (file !== undefined) {
    return { ...input, spec: specOfFile(name, resolve(folder, file), warn) as VmSpecInput };
  }
  // Checked first, with a stand-in for the image, so that a mistake costs no copy.
  specOfOptions({ ...options, [source]: image && '/image' }, folder);
  if (isIsoName(options.image ?? '')) {
    warn?.([`--image makes ${image} the VM's hard disk; to install from it, use --iso`]);
  }
  const [path, { hosts }] = [absolutePath(image ?? '', folder), await backend.config()];
  const mayBeElsewhere = isAbsolute(image ?? '/') || Object.values(hosts).some(
    ({ imageDirectories }) => imageDirectories?.some((root) => path.startsWith(join(root, '/'))));
  if (!mayBeElsewhere && !existsSync(path)) {
    throw new CodedError('vm/image-refused',
      `${path}: there is no such file; for an image on another host, give its full path`);
  }
  const imported = await importImage({ path, host: input.host }, hosts,
    (copy) => world.stderr.write(`copying the image to ${copy}\n`));
  const spec = specOfOptions({ ...options, [source]: imported.path }, folder);
  return { ...input, spec: spec as VmSpecInput, host: imported.host };
}
