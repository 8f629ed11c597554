/** Work folders that a killed runner or a power cut has left. Some hold whole disk images. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { triedFilesPrefix } from '../../../lib/repository/try-point.ts';
import { subdirectories } from '../../../lib/subdirectories.ts';
import type { HostConfig } from '../../config.ts';
import { stagingPrefix } from '../../hypervisor/disk/image.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { listVmDirectories } from '../../hypervisor/vm-directory.ts';
import { returnPrefix } from '../libvirt/return/salvage.ts';
import { domainDirectory, domainsDirectory } from '../libvirt/virsh.ts';

/** Call it before any work begins. */
export async function removeLeftFolders(
  { stateDir, memoryDir }: Pick<HostConfig, 'stateDir' | 'memoryDir'>,
  hypervisor: Pick<Hypervisor, 'names' | 'paths'>, log: Pick<Logger, 'info' | 'warn'>,
): Promise<void> {
  const domains = await listVmDirectories(domainsDirectory(stateDir)).catch(() => []);
  const places = [
    ...[stateDir, memoryDir].map((parent) => ({ parent, prefix: triedFilesPrefix })),
    ...domains.map((vm) => ({ parent: domainDirectory(stateDir, vm), prefix: returnPrefix })),
    ...(await hypervisor.names())
      .map((vm) => ({ parent: hypervisor.paths(vm).disksDirectory, prefix: stagingPrefix })),
  ];
  for (const { parent, prefix } of places) {
    const names = await subdirectories(parent).catch(() => []);
    for (const name of names.filter((one) => one.startsWith(prefix))) {
      const path = join(parent, name);
      await rm(path, { recursive: true, force: true }).then(
        () => log.info({ path }, 'removed the folder of interrupted work'),
        (error: unknown) => log.warn({ path, error: String(error) }, 'remove this folder by hand'));
    }
  }
}
