/** Collects the hosts' gossip views. A workflow, because hosts are reached by task queue. */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { GossipViewInput, GossipView } from '../../contracts/gossip-view.ts';
import type { HostName } from '../../contracts/identity.ts';
import { hintSteps } from '../step-options.ts';

/** Workflow `hearHosts`; returns the views of the hosts that respond in time. */
export async function hearHosts({ hosts }: GossipViewInput): Promise<readonly GossipView[]> {
  const ask = async (by: HostName): Promise<readonly GossipView[]> => {
    try {
      return [{ by, heard: await hintSteps(by).tellHeardHosts() }];
    } catch {
      return [];
    }
  };
  return (await Promise.all(hosts.map(ask))).flat();
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, hearHosts);
