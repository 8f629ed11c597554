/**
 * The private directories of libvirt's QEMU processes, `domain-ID-NAME`. libvirt removes one with
 * its process, but a crash of the host leaves them all, and IDs start again at 1.
 */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { subdirectories } from '../../../lib/subdirectories.ts';
import { isRefusal, unknownDomain, type Libvirt } from './virsh.ts';

const parent = '/var/lib/libvirt/qemu';

/** By libvirt's path. It shortens the domain's name, at a place that depends on its locale. */
export async function processDirectory(
  libvirt: Libvirt, id: string, domain: string,
): Promise<string> {
  const prefix = `domain-${id}-`;
  const names = (await subdirectories(libvirt.path(parent))).filter((one) => one.startsWith(prefix))
    .toSorted((one, other) => other.length - one.length);
  const name = names.find((one) => `${prefix}${domain}`.startsWith(one));
  return `${parent}/${name ?? names[0] ?? prefix}`;
}

async function isInUse(libvirt: Libvirt, id: string, directory: string): Promise<boolean> {
  const domain = await libvirt.virsh(['domname', id]).catch((error: unknown) => {
    if (isRefusal(error, unknownDomain)) return null;
    throw error;
  });
  return domain !== null && await processDirectory(libvirt, id, domain.trimEnd()) === directory;
}

/** A job that was open at a crash leaves scratch files, with guest data and reserved space. */
export async function removeCrashedJobs(libvirt: Libvirt): Promise<void> {
  for (const name of await subdirectories(libvirt.path(parent))) {
    const [id, directory] = [/^domain-(\d+)-/.exec(name)?.[1], `${parent}/${name}`];
    if (id === undefined) continue;
    const files = (await readdir(libvirt.path(directory)).catch(() => []))
      .filter((file) => file.startsWith('novacron.'));
    if (files.length === 0 || await isInUse(libvirt, id, directory)) continue;
    for (const file of files) await rm(join(libvirt.path(directory), file), { force: true });
  }
}
