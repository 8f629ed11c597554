/**
 * The files that a VM boots from: kernel, initrd and UEFI firmware. Each VM has its own copies in
 * its directory, so upgrading or removing the originals does not affect it. A migration's target
 * needs the same bytes: it takes a local file with the same digest, or fetches the source's copy.
 */
import { createHash, randomUUID } from 'node:crypto';
import { constants } from 'node:fs';
import {
  chmod, chown, copyFile, open, readFile, rm, stat, writeFile, type FileHandle,
} from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { CodedError } from '../../contracts/failures.ts';
import type { BootFile, RunningVm, VmSpec } from '../../contracts/runner.ts';
import { withSource } from './disk/source-image.ts';
import { readTailBytes, writeDurably } from './durable-file.ts';
import { luksPayloadOffset } from './encryption/luks.ts';
import { storedForm } from './encryption/small-files.ts';
import { isEncrypted } from './encryption/vault.ts';
import type { Firmware, HypervisorConfig } from './hypervisor-config.ts';
import type { QmpClient } from './qmp/client.ts';
import { blockNodesReply } from './qmp/replies.ts';
import type { VmPaths } from './vm-directory.ts';

/** Distribution initrds reach 200 MB. */
export const bootFileBytesMax = 512 * 1024 * 1024;
/** The size of the flash on Arm. That of a PC is smaller. */
const variablesBytesMax = 64 * 1024 * 1024;
const digestCountMax = 4_096;

/** UEFI images without Secure Boot, as Debian, Ubuntu, Fedora, Arch and SUSE install them. */
const distributionFirmware: readonly Firmware[] = [
  'OVMF/OVMF_CODE.fd', 'OVMF/OVMF_CODE_4M.fd', 'edk2/ovmf/OVMF_CODE.fd', 'edk2/x64/OVMF_CODE.4m.fd',
  'qemu/ovmf-x86_64-4m-code.bin',
].map((code) => ({
  uefiCode: join('/usr/share', code),
  uefiVars: join('/usr/share', code.replace('CODE', 'VARS').replace('code', 'vars')),
}));

/** Images with Secure Boot, whose variables hold Microsoft's keys. */
const secureFirmware: readonly Firmware[] = [
  ['OVMF/OVMF_CODE_4M.secboot.fd', 'OVMF/OVMF_VARS_4M.ms.fd'],
  ['OVMF/OVMF_CODE.secboot.fd', 'OVMF/OVMF_VARS.ms.fd'],
  ['edk2/ovmf/OVMF_CODE.secboot.fd', 'edk2/ovmf/OVMF_VARS.secboot.fd'],
].map(([code, vars]) => ({ uefiCode: `/usr/share/${code}`, uefiVars: `/usr/share/${vars}` }));

type BootConfig = Pick<HypervisorConfig, 'firmware' | 'imageDirectories' | 'host' | 'logger'>;
type Boot = VmSpec['boot'];
/** A VM's directory and its user. */
interface Home {
  readonly paths: VmPaths;
  readonly uid: number;
}
/** Downloads one of the source's boot files to `path`. */
export type FetchBootFile = (file: BootFile, path: string) => Promise<void>;

const sizeOf = (path: string): Promise<number | null> =>
  stat(path).then(({ size }) => size, () => null);

/** Whether a VM boots with UEFI. */
export const usesUefi = (boot: Boot): boolean => boot.kind === 'disk' && boot.firmware === 'uefi';

/** The boot files that a VM has. */
export function bootFileNames(boot: Boot): readonly BootFile['name'][] {
  if (boot.kind === 'disk') return usesUefi(boot) ? ['firmware'] : [];
  return boot.initrd === null ? ['kernel'] : ['kernel', 'initrd'];
}

/** Digests by file version, so that repeated migrations do not hash the same files again. */
const digests = new Map<string, string>();

async function describe(
  file: FileHandle, knownDigest?: string,
): Promise<Pick<BootFile, 'sizeBytes' | 'sha256'>> {
  const { dev, ino, size, ctimeNs } = await file.stat({ bigint: true });
  const version = `${dev} ${ino} ${size} ${ctimeNs}`;
  let sha256 = knownDigest ?? digests.get(version);
  if (sha256 === undefined) {
    const hash = createHash('sha256');
    await pipeline(file.createReadStream({ autoClose: false, highWaterMark: 1 << 20 }), hash);
    sha256 = hash.digest('hex');
  }
  if (digests.size >= digestCountMax) digests.clear();
  digests.set(version, sha256);
  return { sizeBytes: Number(size), sha256 };
}

async function describePath(path: string, knownDigest?: string): ReturnType<typeof describe> {
  const file = await open(path, constants.O_RDONLY);
  return describe(file, knownDigest).finally(() => file.close());
}

/** Describes the VM's own boot files, for a migration's target. */
export const describeBootFiles = (paths: VmPaths, boot: Boot): Promise<readonly BootFile[]> =>
  Promise.all(bootFileNames(boot).map(async (name) =>
    ({ name, ...await describePath(paths[name]) })));

const isSecure = (boot: Boot): boolean => boot.kind === 'disk' && boot.secureBoot === true;
const firmwareFor = (config: BootConfig, boot: Boot): readonly Firmware[] =>
  (isSecure(boot) ? secureFirmware : [config.firmware, ...distributionFirmware]);

/**
 * Returns the configured firmware, or else the distribution's. With `varsBytes`, only one that fits
 * a variable store of that size. Failure: host/files.
 */
async function installedFirmware(
  config: BootConfig, boot: Boot, varsBytes?: number,
): Promise<Firmware> {
  for (const firmware of firmwareFor(config, boot)) {
    const [code, vars] = await Promise.all([sizeOf(firmware.uefiCode), sizeOf(firmware.uefiVars)]);
    if (code === null || vars === null || vars !== (varsBytes ?? vars)) continue;
    if (firmware !== config.firmware && !isSecure(boot)) {
      config.logger.warn({ firmware, configured: config.firmware }, 'using other UEFI firmware');
    }
    return firmware;
  }
  const which = (isSecure(boot) ? ' with Secure Boot' : '')
    + (varsBytes === undefined ? '' : ` for a variable store of ${varsBytes} bytes`);
  throw new CodedError('host/files', `${config.host} has no UEFI firmware${which}; install the `
    + 'ovmf package, or set "firmware" in the host\'s configuration');
}

/** Root owns the code, so that the VMM can only read it. */
const writeFirmware = (code: Buffer, { paths, uid }: Home): Promise<void> =>
  writeDurably(paths.firmware, code, { mode: 0o640, uid: 0, gid: uid });

async function writeVariables(variables: Buffer, { paths, uid }: Home): Promise<void> {
  const stored = await storedForm(paths, 'firmwareVars', variables);
  await writeFile(paths.firmwareVars, stored, { mode: 0o600, flag: 'wx', flush: true });
  await chown(paths.firmwareVars, uid, uid);
}

const specPath = (boot: Boot, name: BootFile['name']): string | null =>
  (boot.kind === 'kernel' && name !== 'firmware' ? boot[name] : null);

/** Unlike a disk it has no holes to keep, so it is not worth starting `cp`. */
async function copyKernelFile(
  { imageDirectories }: BootConfig, sourcePath: string, path: string, uid: number,
): Promise<void> {
  await withSource({ sourcePath, bytesMax: bootFileBytesMax }, imageDirectories, ({ fd }) =>
    copyFile(`/proc/self/fd/${fd}`, path, constants.COPYFILE_FICLONE).catch((error: Error) => {
      throw new CodedError('disk/full', `${path}: ${error.message}`, error);
    }));
  await chown(path, uid, uid);
  await chmod(path, 0o600);
}

/** Gives a new VM its boot files from this host. Failures: vm/image-refused, host/files. */
export async function installBootFiles(
  config: BootConfig, boot: Boot, home: Home, variables?: Buffer,
): Promise<void> {
  for (const name of bootFileNames(boot)) {
    const sourcePath = specPath(boot, name);
    if (sourcePath !== null) await copyKernelFile(config, sourcePath, home.paths[name], home.uid);
  }
  if (!usesUefi(boot)) return;
  const { uefiCode, uefiVars } = await installedFirmware(config, boot, variables?.length);
  await writeFirmware(await readFile(uefiCode), home);
  await writeVariables(variables ?? await readFile(uefiVars), home);
}

/** Throws what `installBootFiles` would, without copying anything. */
export async function requireBootFiles(config: BootConfig, boot: Boot): Promise<void> {
  for (const name of bootFileNames(boot)) {
    const sourcePath = specPath(boot, name);
    await (sourcePath === null ? installedFirmware(config, boot) : withSource(
      { sourcePath, bytesMax: bootFileBytesMax }, config.imageDirectories, async () => null));
  }
}

/** Returns the path of a file on this host with the same content, or null. */
export async function findBootFile(
  config: BootConfig, boot: Boot, { name, sha256, sizeBytes }: BootFile,
): Promise<string | null> {
  const sourcePath = specPath(boot, name);
  if (sourcePath !== null) {
    const found = await withSource(
      { sourcePath, bytesMax: sizeBytes }, config.imageDirectories, describe).catch(() => null);
    return found?.sha256 === sha256 ? sourcePath : null;
  }
  for (const { uefiCode } of firmwareFor(config, boot)) {
    if (await sizeOf(uefiCode) !== sizeBytes) continue;
    if ((await describePath(uefiCode)).sha256 === sha256) return uefiCode;
  }
  return null;
}

/** Gives an incoming VM the boot files that it has at its source. Failure: preflight/boot-file. */
export async function receiveBootFiles(
  config: BootConfig, running: RunningVm, home: Home, fetch?: FetchBootFile,
): Promise<void> {
  const { boot, bootFiles, firmwareVarsBytes } = running;
  // An older source does not describe them.
  if (bootFiles === undefined) return installBootFiles(config, boot, home);
  if ((firmwareVarsBytes ?? 0) > variablesBytesMax) {
    throw new CodedError('preflight/boot-file', 'the UEFI variables take more than 64 MiB');
  }
  for (const file of bootFiles) {
    // The source chooses the name, and must not reach the VM's other files with it.
    if (!bootFileNames(boot).includes(file.name)) {
      throw new CodedError('preflight/boot-file', `${running.host} names an unknown boot file`);
    }
    const path = home.paths[file.name];
    const local = await findBootFile(config, boot, file);
    if (local === null) await fetch?.(file, path);
    else if (file.name === 'firmware') await writeFirmware(await readFile(local), home);
    else await copyKernelFile(config, local, path, home.uid);
    const isEqual = local === null
      ? (await describePath(path).catch(() => null))?.sha256 === file.sha256
      : await findBootFile(config, boot, file) === local;
    if (!isEqual) {
      throw new CodedError('preflight/boot-file', `${config.host} did not get the ${file.name}`);
    }
    await chown(path, 0, home.uid);
    await chmod(path, 0o640);
    await describePath(path, file.sha256);
  }
  // Erased flash. The variables come with the device state, and QEMU then writes them here.
  if (firmwareVarsBytes !== undefined) {
    await writeVariables(Buffer.alloc(firmwareVarsBytes, 0xff), home);
  }
}

/** For a running VM without its own firmware file: saves the firmware from its flash memory. */
export async function keepRunningFirmware(qmp: QmpClient, home: Home): Promise<void> {
  if (await sizeOf(home.paths.firmware) !== null) return;
  const nodes = await qmp.execute(
    'query-named-block-nodes', { arguments: { flat: true }, reply: blockNodesReply });
  const size = nodes.find((node) => node['node-name'] === 'firmware-code')?.image['virtual-size'];
  if (size === undefined) throw new CodedError('preflight/layout', 'the VMM has no UEFI flash');
  const filename = join(home.paths.runDirectory, `firmware-${randomUUID()}`);
  try {
    // The code flash ends at 4 GiB.
    await qmp.execute('pmemsave', { arguments: { val: 2 ** 32 - size, size, filename } });
    await writeFirmware(await readTailBytes(filename, Math.min(size, bootFileBytesMax)), home);
  } finally {
    await rm(filename, { force: true });
  }
}

/** For a stopped VM without its own firmware file: copies the one that fits its variables. */
export async function keepInstalledFirmware(
  config: BootConfig, boot: Boot, home: Home,
): Promise<void> {
  if (await sizeOf(home.paths.firmware) !== null) return;
  const headerBytes = isEncrypted(home.paths) ? luksPayloadOffset : 0;
  const size = (await stat(home.paths.firmwareVars)).size - headerBytes;
  await writeFirmware(await readFile((await installedFirmware(config, boot, size)).uefiCode), home);
}
