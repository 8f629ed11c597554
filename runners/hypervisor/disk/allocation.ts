/** Allocated size of a VM's disk images, as its VMM reports it. */
import { diskNode, fillNode, imageNode } from '../command-line.ts';
import type { QmpClient } from '../qmp/client.ts';
import { blockNodesReply } from '../qmp/replies.ts';

/** Finds the node that reads the format of a disk's image: the lowest one above its file. */
export const formatNodeOf = <Node extends { readonly 'node-name': string }>(
  nodes: readonly Node[], disk: string,
): Node | undefined => [fillNode, imageNode, diskNode]
  .flatMap((nameOf) => nodes.filter((node) => node['node-name'] === nameOf(disk)))[0];

/**
 * Returns the allocated bytes of these disks; null if the VMM does not report them. For estimates
 * only: a compressed or encrypted image takes a different size on the link.
 */
export async function allocatedBytes(
  qmp: QmpClient, disks: readonly string[],
): Promise<number | null> {
  const nodes = await qmp.execute('query-named-block-nodes', {
    arguments: { flat: true }, reply: blockNodesReply,
  });
  let sum = 0;
  for (const disk of disks) {
    const node = formatNodeOf(nodes, disk);
    const held = node?.image['actual-size'];
    if (held === undefined) return null;
    sum += Math.min(held, node?.image['virtual-size'] ?? held);
  }
  return sum;
}

/** Returns the disks whose unallocated clusters read as zeros: qcow2 without a backing image. */
export async function selfContainedQcow2(
  qmp: QmpClient, disks: readonly string[],
): Promise<readonly string[]> {
  const nodes = await qmp.execute('query-named-block-nodes', {
    arguments: { flat: true }, reply: blockNodesReply,
  });
  return disks.filter((disk) => {
    const node = formatNodeOf(nodes, disk);
    return node?.drv === 'qcow2' && node.backing_file_depth === 0;
  });
}
