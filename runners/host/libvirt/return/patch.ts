/** Makes the files of a shut-off domain equal to a point, fetching only the blocks that differ. */
import { existsSync } from 'node:fs';
import { chmod, mkdir, open, readFile, rename, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { CodedError } from '../../../../contracts/failures.ts';
import type { Point } from '../../../../contracts/recovery/repository.ts';
import type { ImageFile } from '../../../../lib/repository/disk-source.ts';
import type { PointReader } from '../../../../lib/repository/point-reader.ts';
import { flushDirectory, writeDurably } from '../../../hypervisor/durable-file.ts';
import type { HostContext } from '../../host-context.ts';
import { unknownDomain } from '../virsh.ts';
import { requireWhole, type Domain, type DomainParts } from './domain.ts';
import { qemuImg, writablePaths } from './salvage.ts';

const unfit = (detail: string): CodedError => new CodedError('libvirt/unfit', detail);

async function sizeOf(context: HostContext, { path, format }: ImageFile): Promise<number> {
  const info = await qemuImg(context, 'info', '--force-share', '--output=json', '-f', format, path);
  return (JSON.parse(info) as { 'virtual-size': number })['virtual-size'];
}

/** The packaged unit lets the runner only read block devices. */
async function requireWritable({ host }: HostContext, path: string): Promise<void> {
  await open(path, 'r+').then((file) => file.close(), (error: NodeJS.ErrnoException) => {
    throw unfit(error.code !== 'EPERM' ? `${path} cannot be written: ${error.code}`
      : `the runner may not write to ${path}; on ${host}, add \`DeviceAllow=${path} rw\` to its `
        + '[Service] with `systemctl edit novacron-runner`, and restart it');
  });
}

/** QEMU's locks protect another domain's image only while that domain runs. */
export async function requireUnshared(
  { libvirt, uuid }: Domain, paths: readonly string[],
): Promise<void> {
  const others = (await libvirt.domains()).filter((other) => other.uuid !== uuid);
  if (others.length === 0) return;
  const lists =
    await libvirt.script(others.map((other) => ['domblklist', other.uuid]), unknownDomain);
  for (const [at, list] of lists.entries()) {
    const path = list.match(/\/.*\S/g)?.find((one) => paths.includes(libvirt.path(one)));
    if (path !== undefined) throw unfit(`${path} is a disk of the domain ${others[at]?.name}`);
  }
}

/** Changes nothing. Failure: libvirt/unfit. */
export async function requireFit(
  context: HostContext, domain: Domain, parts: DomainParts, point: Point,
): Promise<void> {
  const { name, disks } = parts;
  requireWhole(parts);
  await requireUnshared(domain, writablePaths(parts));
  for (const { name: disk, cdrom } of point.spec.disks) {
    if (disks.has(disk) || cdrom) continue;
    throw unfit(`the point has a disk ${disk}, which ${name} lacks; add one with that target`);
  }
  for (const [disk, image] of disks) {
    const { path, access } = image;
    const sizeBytes = point.disks[disk];
    if (access === 'shared') throw unfit(`${disk} is shared with other domains; detach it`);
    if (sizeBytes === undefined) {
      if (access === 'own') throw unfit(`${name} has ${disk}, which the point lacks; detach it`);
    } else if (!existsSync(path)) {
      if (path.startsWith('/dev/')) throw unfit(`${path} is missing; give it ${sizeBytes} bytes`);
    } else if (access === 'own' && (await stat(path)).isBlockDevice()) {
      await requireWritable(context, path);
      if (image.format === 'raw' && await sizeOf(context, image) !== sizeBytes) {
        throw unfit(`the device ${path} must have exactly ${sizeBytes} bytes`);
      }
    }
  }
}

/** QEMU runs as another user, and the runner's umask would keep it out. */
async function makeFolder(path: string): Promise<void> {
  if (existsSync(path)) return;
  await makeFolder(dirname(path));
  await mkdir(path);
  await chmod(path, 0o711);
  await flushDirectory(dirname(path));
}

/** Keeps the owner and mode of the file that it replaces. libvirt gives a new one its owner. */
async function replace(path: string, content: Buffer): Promise<void> {
  await makeFolder(dirname(path));
  const { mode = 0o600, uid = 0, gid = 0 } = await stat(path).catch(() => null) ?? {};
  await writeDurably(path, content, { mode: mode & 0o777, uid, gid });
}

/** Returns the size of the blocks that differed. `folder` is for temporary files. */
export async function patchDomain(
  context: HostContext, domain: Domain,
  { parts, reader, folder }:
    { readonly parts: DomainParts; readonly reader: PointReader; readonly folder: string },
): Promise<number> {
  const { point } = reader;
  // It belongs to the old disks, and would corrupt the new ones.
  if ((await domain.facts())?.hasSavedMemory) await domain.virsh('managedsave-remove');
  let changedBytes = 0;
  for (const [disk, target] of parts.disks) {
    const [{ path, format, access }, sizeBytes] = [target, point.disks[disk]];
    if (sizeBytes === undefined) continue;
    if (access === 'read-only' && existsSync(path)) continue;
    if (access === 'own' && existsSync(path) && await sizeOf(context, target) !== sizeBytes) {
      await qemuImg(context, 'resize', '--shrink', '-f', format, path, `${sizeBytes}`);
    }
    // A medium is never patched again, so it gets its name only when it is complete.
    const partial = access === 'own' ? path : `${path}.partial`;
    if (!existsSync(partial)) {
      await makeFolder(dirname(path));
      await qemuImg(context, 'create', '-f', format, partial, `${sizeBytes}`);
    }
    changedBytes += (await reader.patch({ disk, target: { path: partial, format } })).changedBytes;
    if (partial !== path) await rename(partial, path);
    await flushDirectory(dirname(path));
  }
  const missing = [...parts.bootFiles].filter(([, { path }]) => !existsSync(path));
  for (const [name, { path, format }] of [...parts.stateFiles, ...missing]) {
    if (!Object.hasOwn(point.files, name)) continue;
    const [raw, converted] = [join(folder, 'raw'), join(folder, 'converted')];
    await reader.saveFile({ name, path: raw });
    if (format !== 'raw') {
      await qemuImg(context, 'convert', '-f', 'raw', '-O', format, raw, converted);
    }
    await replace(path, await readFile(format === 'raw' ? raw : converted));
  }
  return changedBytes;
}
