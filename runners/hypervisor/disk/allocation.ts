/** Allocated size of a VM's disk images, as its VMM reports it. */
import { diskNode } from '../command-line.ts';
import type { QmpClient } from '../qmp/client.ts';
import { blockNodesReply } from '../qmp/replies.ts';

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
    const node = nodes.find((candidate) => candidate['node-name'] === diskNode(disk));
    const held = node?.image['actual-size'];
    if (held === undefined) return null;
    sum += Math.min(held, node?.image['virtual-size'] ?? held);
  }
  return sum;
}
