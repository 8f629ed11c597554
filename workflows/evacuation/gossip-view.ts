/** Asks hosts what they have heard of all: only through their task queues are they reached. */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { HearHostsInput, Hearsay } from '../../contracts/gossip-view.ts';
import type { HostName } from '../../contracts/identity.ts';
import { hintSteps } from '../step-options.ts';

/** Workflow `hearHosts`; answers with what those said that answered in time. */
export async function hearHosts({ hosts }: HearHostsInput): Promise<readonly Hearsay[]> {
  const ask = async (by: HostName): Promise<readonly Hearsay[]> => {
    try {
      return [{ by, heard: await hintSteps(by).tellHeardHosts() }];
    } catch {
      return [];
    }
  };
  return (await Promise.all(hosts.map(ask))).flat();
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, hearHosts);
