/** The hosts' gossip views: a hint for lists and for placement, which also work without it. */
import { randomUUID } from 'node:crypto';
import { hearHostsType, whomToAsk, type GossipView } from '../../contracts/gossip-view.ts';
import { hearHostsId, requestId } from '../../contracts/identity.ts';
import type { HostView } from '../../contracts/ownership.ts';
import { statusReportFeature } from '../../contracts/status/reports.ts';
import { askByWorkflow, type StatusSources } from './sources.ts';

/** The views that hosts have reported. Without any, it asks the hosts that cannot report. */
export async function hearHosts(
  { backend }: { readonly backend: StatusSources }, all: readonly HostView[],
): Promise<readonly GossipView[]> {
  if (whomToAsk(all).length === 0) return [];
  const reported = await (await backend.ledger()).readReports('gossip').catch(() => []);
  if (reported !== null && reported.length > 0) return reported;
  const hosts = whomToAsk(all.filter(({ facts }) =>
    reported === null || !facts.features.includes(statusReportFeature)));
  if (hosts.length === 0) return [];
  const request = requestId(randomUUID());
  return askByWorkflow(backend, {
    type: hearHostsType, input: { version: 1, request, hosts }, workflowId: hearHostsId(request),
    staticSummary: 'gossip views of the hosts',
  });
}
