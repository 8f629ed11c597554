/** Client for the `hearHosts` workflow, which collects the hosts' gossip views. */
import type { Client } from '@temporalio/client';
import { hearHostsType } from '../../contracts/gossip-view.ts';
import type { GossipViewInput, GossipView } from '../../contracts/gossip-view.ts';
import { hearHostsId } from '../../contracts/identity.ts';
import { runProbe } from './runs.ts';

/** Hosts get two seconds; the timeout also covers a missing control worker. */
const answerMsMax = 4_000;

/** Failures: those of Temporal; a host that does not answer is left out. */
export async function hearHosts(
  client: Client, input: GossipViewInput,
): Promise<readonly GossipView[]> {
  if (input.hosts.length === 0) return [];
  return runProbe(client, {
    type: hearHostsType, input, workflowId: hearHostsId(input.request),
    workflowExecutionTimeout: answerMsMax, staticSummary: 'gossip views of the hosts',
  });
}
