/** What a client does to learn what hosts have heard of each other: it runs a short workflow. */
import type { Client } from '@temporalio/client';
import { hearHostsType } from '../../contracts/gossip-view.ts';
import type { GossipViewInput, GossipView } from '../../contracts/gossip-view.ts';
import { hearHostsId } from '../../contracts/identity.ts';
import { runWorkflow } from './run-workflow.ts';

/** The hosts have two seconds; without a control worker nobody asks them. */
const answerMsMax = 4_000;

/** Failures: those of Temporal; a host that does not answer is left out. */
export async function hearHosts(
  client: Client, input: GossipViewInput,
): Promise<readonly GossipView[]> {
  if (input.hosts.length === 0) return [];
  return runWorkflow(client, {
    type: hearHostsType, input, workflowId: hearHostsId(input.request),
    workflowExecutionTimeout: answerMsMax, staticSummary: 'what hosts have heard of each other',
  });
}
