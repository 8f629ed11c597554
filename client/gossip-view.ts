/** The hosts' gossip views, for commands that also work without them. */
import { whomToAsk } from '../contracts/gossip-view.ts';
import type { GossipView } from '../contracts/gossip-view.ts';
import type { HostView } from '../contracts/ownership.ts';
import type { ClientContext } from './context.ts';
import { readRequestId } from './parse.ts';

/** Queries a few hosts. Returns no views when gossip or Temporal is unavailable. */
export async function hearHosts(
  context: ClientContext, all: readonly HostView[],
): Promise<readonly GossipView[]> {
  const hosts = whomToAsk(all);
  if (hosts.length === 0) return [];
  try {
    const request = readRequestId({ text: undefined, world: context.world });
    return await (await context.backend.workflows()).hearHosts({ version: 1, request, hosts });
  } catch {
    return [];
  }
}
