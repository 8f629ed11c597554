/** Work folders that a killed runner or a power cut has left. Some hold whole disk images. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { isVmName, vmName } from '../../../contracts/identity.ts';
import { triedFilesPrefix } from '../../../lib/repository/try-point.ts';
import type { HostConfig } from '../../config.ts';
import { stagingPrefix } from '../../hypervisor/disk/image.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { returnPrefix } from '../libvirt/return/salvage.ts';
import { domainDirectory } from '../libvirt/virsh.ts';

async function foldersIn(parent: string): Promise<string[]> {
  const entries = await readdir(parent, { withFileTypes: true }).catch(() => []);
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
}

/** Call it before any work begins. */
export async function removeLeftFolders(
  { stateDir, memoryDir }: Pick<HostConfig, 'stateDir' | 'memoryDir'>,
  hypervisor: Pick<Hypervisor, 'names' | 'paths'>, log: Pick<Logger, 'info' | 'warn'>,
): Promise<void> {
  const domains = (await foldersIn(join(stateDir, 'libvirt'))).filter(isVmName).map(vmName);
  const places = [
    ...[stateDir, memoryDir].map((parent) => ({ parent, prefix: triedFilesPrefix })),
    ...domains.map((vm) => ({ parent: domainDirectory(stateDir, vm), prefix: returnPrefix })),
    ...(await hypervisor.names())
      .map((vm) => ({ parent: hypervisor.paths(vm).disksDirectory, prefix: stagingPrefix })),
  ];
  for (const { parent, prefix } of places) {
    for (const name of (await foldersIn(parent)).filter((one) => one.startsWith(prefix))) {
      const path = join(parent, name);
      await rm(path, { recursive: true, force: true }).then(
        () => log.info({ path }, 'removed the folder of interrupted work'),
        (error: unknown) => log.warn({ path, error: String(error) }, 'remove this folder by hand'));
    }
  }
}
