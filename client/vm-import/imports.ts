/** Imports a VM of libvirt, Proxmox VE or an OVF or OVA (docs/guides/import.md). */
import { mkdir, mkdtemp, open, readdir, rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { isEdge } from '../../contracts/edge/host.ts';
import { addressKeys } from '../../contracts/vm-index/query.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hardwareNeeds, hardwareObstacle, macAddressesOf } from '../../contracts/guest/hardware.ts';
import { parseVmRequest, type VmSpecInput } from '../../contracts/input/vm-request.ts';
import { formatBytes, mib } from '../../contracts/units.ts';
import type { ClientContext } from '../context.ts';
import type { VmResult } from '../lifecycle.ts';
import type { CreateVmOptions, Vms } from '../methods/vms.ts';
import { OutcomeError } from '../outcome-error.ts';
import { readVmName, refuseUnknownOptions } from '../parse.ts';
import { localImageHost, refused } from './local-files.ts';
import {
  descriptionBytesMax, descriptionLimit, readOvaDescriptor, unpackAdvice, unpackOva,
} from './ova.ts';
import { membersOf } from './ovf-members.ts';
import { unreadable } from './readers/foreign-vm.ts';
import type { Choices, Difference, ForeignVm, LeftOut, SourceFile } from './readers/foreign-vm.ts';
import { readLibvirt } from './readers/libvirt.ts';
import { readOvf } from './readers/ovf.ts';
import { readProxmox } from './readers/proxmox.ts';
import { specOf, withFiles } from './readers/spec-of.ts';
import { parseXml } from './readers/xml.ts';
import { diskBytesOf, Staging } from './staging.ts';

export interface ImportPlan {
  readonly format: 'libvirt' | 'proxmox' | 'ovf' | 'ova';
  /** Its paths are those of the source files. */
  readonly spec: VmSpecInput;
  readonly changed: readonly Difference[];
  readonly leftOut: readonly LeftOut[];
}

export type PlanImportOptions = Choices;

export interface ImportVmOptions extends Choices, Omit<CreateVmOptions, 'recovery' | 'request'> {
  /** Further folders that the description may name files in. */
  readonly allow?: readonly string[] | undefined;
  /** Imports it although devices that the guest may depend on are left out. */
  readonly leaveOut?: boolean | undefined;
  /** Called before each file is copied. */
  readonly onCopy?: ((file: string) => void) | undefined;
  /** Stops the copying, and removes the copies. */
  readonly signal?: AbortSignal | undefined;
}

/** Where each product keeps the files of its VMs. */
const usualFolders = {
  libvirt: ['images', 'boot', 'qemu/nvram', 'swtpm'].map((name) => `/var/lib/libvirt/${name}`),
  proxmox: ['/var/lib/vz/images', '/var/lib/vz/template/iso'], ovf: [], ova: [],
};

/** Keys that a spec of ours does not have. */
const proxmoxKey =
  /^((scsi|virtio|ide|sata|net|smbios)\d+|cores|cpu|ostype|bios|machine|agent|vga|vmgenid)\s*:/m;

/** Windows shells write UTF-16. Other encodings differ only in names and comments. */
function decode(bytes: Buffer): string {
  const start = bytes.toString('hex', 0, 2);
  const encoding = /^(fffe|[1-7].00)/.test(start) ? 'utf-16le'
    : /^(feff|00[1-7])/.test(start) ? 'utf-16be' : 'utf-8';
  return new TextDecoder(encoding).decode(bytes).replace(/^\ufeff/, '');
}

async function readStart(path: string): Promise<Buffer> {
  const file = await open(path);
  const chunks: Buffer[] = [];
  for await (const chunk of file.createReadStream({ end: descriptionBytesMax })) {
    chunks.push(chunk as Buffer);
  }
  return Buffer.concat(chunks);
}

interface Description {
  readonly format: ImportPlan['format'];
  readonly vm: ForeignVm;
  /** The descriptor's path within an archive. */
  readonly descriptor?: string;
}

async function describe(path: string): Promise<Description> {
  const bytes = await readStart(path).catch((error: Error) => {
    throw unreadable(`it cannot be read (${error.message.split(',')[0]})`);
  });
  if (bytes.toString('latin1', 257, 262) === 'ustar') {
    const { name, bytes: descriptor } = await readOvaDescriptor(path);
    return { format: 'ova', vm: readOvf(parseXml(decode(descriptor))), descriptor: name };
  }
  const text = bytes.length > descriptionBytesMax ? '\0' : decode(bytes);
  if (text.trim() === '') throw unreadable('the file is empty');
  if (/^\s*</.test(text)) {
    const root = parseXml(text);
    if (root.name === 'domain') return { format: 'libvirt', vm: readLibvirt(root) };
    if (root.name === 'Envelope') return { format: 'ovf', vm: readOvf(root) };
  } else if (!text.includes('\0') && proxmoxKey.test(text.replace(/^\s+/gm, ''))) {
    return { format: 'proxmox', vm: readProxmox(text, basename(path)) };
  }
  const limit = bytes.length > descriptionBytesMax ? ` (${descriptionLimit})` : '';
  throw unreadable('it is not a libvirt domain, a Proxmox VM configuration, an OVF or an '
    + `uncompressed OVA${limit}. For a disk image or a spec, use \`novacron vm create\``);
}

/** Puts the file's name before the problems of its content. */
const about = <T>(path: string, work: Promise<T>): Promise<T> => work.catch((error: unknown) => {
  if (!(error instanceof CodedError) || error.code !== 'input/invalid') throw error;
  throw new CodedError(error.code, `${path}: ${error.detail}`, error);
});

/** `origin` names the description in errors, and its relative paths start at `home`. */
export const translate = (
  origin: string, home: string, description: Promise<Description>, choices: Choices,
) => about(origin, description.then((found) => {
  const sources = Object.entries(choices.sources ?? {})
    .map(([name, file]): [string, string] => [name, file === 'none' ? file : resolve(file)]);
  const spec = specOf(found.vm, { ...choices, sources: Object.fromEntries(sources) });
  const { drives, files: sideFiles, changed, leftOut } = found.vm;
  const files = new Map<string, SourceFile>([...Object.entries(sideFiles),
    ...drives.flatMap(({ name, file }) => (file === null ? [] : [[name, file] as const]))]);
  const shown = withFiles(spec, (name) => {
    const named = files.get(name)?.path ?? '';
    return named.includes('://') ? named : resolve(home, dirname(found.descriptor ?? ''), named);
  });
  const plan: ImportPlan = { format: found.format, spec: shown, changed, leftOut };
  return { ...found, origin, home, files, plan };
}));
export type Translation = Awaited<ReturnType<typeof translate>>;

const translateFile = (path: string, choices: Choices): Promise<Translation> =>
  translate(path, dirname(path), describe(path), choices);

export const choiceKeys = ['name', 'cpuModel', 'segments', 'sources'];

/** Reads only the description: it needs neither a cluster nor the disks. */
export async function planImport(file: string, options: PlanImportOptions): Promise<ImportPlan> {
  refuseUnknownOptions(options, choiceKeys);
  return (await translateFile(resolve(file), options)).plan;
}

/** Finds the host on this machine, and refuses early what `create` would refuse after the copy. */
async function localHost(context: ClientContext, spec: VmSpecInput, wanted?: string) {
  const local = await localImageHost(context, wanted);
  const { host } = local;
  const ledger = await context.backend.ledger();
  const entry = await ledger.readVm(readVmName(spec.name));
  if (entry !== null && entry.phase !== 'absent') {
    throw new CodedError('vm/exists', `${spec.name}; choose another with --name`);
  }
  const hosts = await ledger.listHosts();
  const facts = hosts.find((one) => one.facts.name === host)?.facts;
  if (facts === undefined) throw new CodedError('host/unknown', host);
  // It may create the VM later, when the copies are gone.
  if (isEdge(facts)) throw unreadable(`${host} is an edge host, which imports no VMs`);
  const request = parseVmRequest(withFiles(spec, () => '/file'), 'its spec');
  const lack = hardwareObstacle(hardwareNeeds(request), facts);
  if (lack !== null) throw new CodedError('preflight/device', `${host} ${lack}`);
  const addresses = request.nics?.flatMap(macAddressesOf) ?? [];
  const entries = await ledger.listVms({ keys: addressKeys(request.nics) });
  const user = entries.find(({ phase, spec: { nics } }) =>
    phase !== 'absent' && nics.flatMap(macAddressesOf).some((one) => addresses.includes(one)));
  if (user !== undefined) {
    throw new CodedError('preflight/address-taken', `the VM ${user.vm} has its MAC address`);
  }
  const { segments } = facts;
  if (spec.nics?.some(({ segment }) =>
    (typeof segment === 'string' ? !segments.includes(segment) : segments.length !== 1))) {
    throw new CodedError('preflight/segment', `${host} has the segments ${segments.join(', ')}; `
      + 'choose one for each network that --dry-run names, with --segment NETWORK=SEGMENT');
  }
  return local;
}

const volumeOf = ({ path, written = path }: SourceFile): string => written;

/** The files of a description on their way to the host. */
export class ImportedFiles {
  readonly staging: Staging;
  /** Paths of the copies, by the files' names. */
  readonly copies = new Map<string, string>();
  readonly #translation: Translation;
  readonly #options: ImportVmOptions;
  /** The files of an OVF package that were used. */
  readonly #members = new Set<string>();

  constructor(staging: Staging, translation: Translation, options: ImportVmOptions) {
    this.staging = staging;
    this.#translation = translation;
    this.#options = options;
  }

  async #locate(name: string, source: SourceFile): Promise<string> {
    const { format, home } = this.#translation;
    if (Object.hasOwn(this.#options.sources ?? {}, name)) return source.path;
    const remedy = format !== 'ova' ? `; name it with --source ${name}=FILE, or =none`
      : `; the archive has ${(await readdir(home)).slice(0, 20).join(', ')}. To choose one, ${
        unpackAdvice} with --source ${name}=FILE`;
    if (!format.startsWith('ov')) return this.staging.find(source.path, home, remedy);
    const chunks: string[] = [];
    for (const member of await membersOf(source, home)) {
      const real = await this.staging.find(member, home, remedy);
      await this.staging.check(real, { path: real }, false);
      // `copy` verifies the whole file.
      if (/\.\d{9}$/.test(member)) await this.staging.verify(real, member);
      this.#members.add(basename(real));
      chunks.push(real);
    }
    return chunks.length === 1 ? chunks[0]! : this.staging.join(name, chunks);
  }

  /** Lists the members of an archive that were neither used nor listed yet. */
  async listUnusedMembers(archive: string): Promise<void> {
    const { vm, descriptor = '' } = this.#translation;
    for (const entry of await readdir(archive, { recursive: true, withFileTypes: true })) {
      const { name } = entry;
      const isKnown = name === basename(descriptor) || this.#members.has(name)
        || /\.mf$/i.test(name) || vm.leftOut.some(({ item }) => item === `file ${name}`);
      if (entry.isFile() && !isKnown) vm.omit(`file ${name}`, 'no drive names it');
    }
  }

  /** Returns the real paths of the named files. Those in `written` must not be in use. */
  async find(names: readonly string[], written = names): Promise<Map<string, string>> {
    const { files, vm } = this.#translation;
    const found = new Map<string, string>();
    for (const [name, source] of [...files].filter(([one]) => names.includes(one))) {
      const real = await this.#locate(name, source);
      const [twin] = [...found].find(([other, path]) =>
        path === real && volumeOf(files.get(other)!) !== volumeOf(source)) ?? [];
      if (twin !== undefined) {
        throw refused(real, `as the file of ${name} it would also be ${twin}; name each with `
          + `--source ${twin}=FILE --source ${name}=FILE`);
      }
      const isWritable = name === 'nvram'
        || vm.drives.some((one) => one.name === name && !one.isCdrom);
      await this.staging.check(real, source, isWritable && written.includes(name));
      found.set(name, real);
    }
    return found;
  }

  /** Finds and checks all the named files before it copies any. Default: those not copied yet. */
  async copy(
    names = [...this.#translation.files.keys()].filter((name) => !this.copies.has(name)),
    written = names,
  ): Promise<void> {
    const { files, vm, format } = this.#translation;
    for (const [name, real] of await this.find(names, written)) {
      const source = files.get(name)!;
      this.#options.onCopy?.(format === 'ova' ? source.path : real);
      if (format.startsWith('ov')) await this.staging.verify(real, source.path);
      const kind = vm.drives.some((one) => one.name === name) ? 'disk' : 'sideFile';
      const copy = await this.staging[kind](name, real, source);
      this.copies.set(name, copy);
      if (source.diskBytes === undefined) continue;
      const bytes = await diskBytesOf(copy);
      // Formats and storages round sizes.
      if (Math.abs(bytes - source.diskBytes) < mib) continue;
      vm.change(name, `its image holds ${formatBytes(bytes)}, but the description says ${
        formatBytes(source.diskBytes)}; check that it is the right one`);
    }
  }
}

export const importKeys = [
  ...choiceKeys, 'host', 'start', 'allow', 'leaveOut', 'onCopy', 'signal', 'onWaiting',
  'onProgress',
];

/** Lets `copy` bring the VM's files to the host on this machine, and creates the VM. */
export async function createImported(
  context: ClientContext, vms: Pick<Vms, 'create'>, translation: Translation,
  options: ImportVmOptions, copy = (files: ImportedFiles): Promise<void> => files.copy(),
): Promise<VmResult & ImportPlan> {
  const { allow = [], sources = {}, signal = context.closed, onCopy, start } = options;
  const { origin, format, plan, descriptor = '' } = translation;
  const lacking = plan.leftOut.filter(({ needsConsent }) => needsConsent);
  if (lacking.length > 0 && options.leaveOut !== true) {
    throw unreadable(`${origin}: the VM would lose ${lacking.map(({ item, reason }) =>
      `${item} (${reason})`).join('; ')}. To import it anyway, add --leave-out`);
  }
  const { host, directory, imageDirectories } = await localHost(context, plan.spec, options.host);
  await mkdir(directory, { recursive: true });
  const folder = await mkdtemp(join(directory, `import-${plan.spec.name}-`));
  try {
    const archive = join(folder, 'archive.unpacked');
    if (format === 'ova') {
      onCopy?.(origin);
      await about(origin, unpackOva(origin, archive, signal));
    }
    const home = format === 'ova' ? join(archive, dirname(descriptor)) : translation.home;
    const files = new ImportedFiles(new Staging({ folder, home, signal, allowed: [
      home, ...usualFolders[format], ...format.startsWith('ov') ? [] : imageDirectories,
      ...allow.map((one) => resolve(one)),
      ...Object.values(sources).flatMap((one) => (one === 'none' ? [] : dirname(resolve(one)))),
    ] }), { ...translation, home }, options);
    await copy(files);
    if (format === 'ova') await files.listUnusedMembers(archive);
    await rm(archive, { recursive: true, force: true });
    signal.throwIfAborted();
    const { onWaiting, onProgress } = options;
    const spec = withFiles(plan.spec, (name) => files.copies.get(name) ?? '');
    return { ...plan, ...await vms.create(spec, { host, start, onWaiting, onProgress }) };
  } catch (error) {
    throw signal.aborted && !(error instanceof OutcomeError)
      ? new CodedError('migration/cancelled', `the import of ${origin}`) : error;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Creates a VM from a description and its files, on the host on this machine. */
export async function importVm(
  context: ClientContext, vms: Pick<Vms, 'create'>, file: string, options: ImportVmOptions,
): Promise<VmResult & ImportPlan> {
  refuseUnknownOptions(options, importKeys);
  return createImported(context, vms, await translateFile(resolve(file), options), options);
}
