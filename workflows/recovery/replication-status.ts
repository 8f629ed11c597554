/** Collects the state of replication. A workflow, because hosts are reached by task queue. */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { HostName } from '../../contracts/identity.ts';
import type { ReplicationStatus } from '../../contracts/recovery/protection.ts';
import { promptSteps } from './protection-steps.ts';

/** Workflow `replicationStatus`; leaves out the hosts that do not respond in time. */
export async function replicationStatus(
  { hosts }: { readonly hosts: readonly HostName[] },
): Promise<readonly ReplicationStatus[]> {
  return (await Promise.all(hosts.map((host) =>
    promptSteps(host, 2_000).replicationStatus().catch(() => [])))).flat();
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, replicationStatus);
