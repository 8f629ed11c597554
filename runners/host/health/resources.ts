/** The storage and the networks of this host, as they are now. */
import { statfs } from 'node:fs/promises';
import type { HostResources } from '../../../contracts/status/inventory.ts';
import type { HostConfig } from '../../config.ts';
import { segmentPorts } from '../../segments.ts';
import { readSegmentLinks } from '../connectivity/segment-links.ts';

type Storage = HostResources['storage'][number];

async function measure(use: Storage['use'], path: string): Promise<Storage> {
  const disk = await statfs(path).catch(() => null);
  return {
    use, path,
    totalBytes: disk && disk.blocks * disk.bsize, freeBytes: disk && disk.bavail * disk.bsize,
  };
}

export async function measureResources(config: HostConfig): Promise<HostResources> {
  const links = await readSegmentLinks(config);
  return {
    storage: await Promise.all([
      measure('disks', config.stateDir), measure('memory', config.memoryDir),
      ...config.imageDirectories.map((path) => measure('images', path)),
    ]),
    networks: Object.entries(segmentPorts(config))
      .map(([segment, { bridge, vlan }]) => ({ segment, bridge, vlan, link: links[segment]! })),
  };
}
