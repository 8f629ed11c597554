/**
 * What the control worker consists of, for both of its shapes: a long-lived process (main.ts) and a
 * function that is invoked when there is work (lambda.ts). Nothing here touches a host.
 */
import { randomUUID } from 'node:crypto';
import { WorkflowNotFoundError } from '@temporalio/client';
import type { Client } from '@temporalio/client';
import type { WorkerOptions } from '@temporalio/worker';
import { createControlActivities } from '../../activities/control-activities.ts';
import { whomToAsk } from '../../contracts/gossip-view.ts';
import type { GossipView } from '../../contracts/gossip-view.ts';
import { controlTaskQueue, requestId } from '../../contracts/identity.ts';
import type { SiteName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { HostView, Ledger } from '../../contracts/ownership.ts';
import type { OwnSite } from '../../contracts/sites/ownership.ts';
import { hearHosts } from '../../client/temporal/gossip-view.ts';
import { commandMigration } from '../../client/temporal/migration.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectSite } from '../../client/site-client.ts';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import type { ControlConfig } from '../config.ts';
import { workflowBundle } from './workflow-bundle.ts';

/** Name of the worker deployment whose versions are the build ids of control workers. */
export const controlDeployment = 'novacron-control';

/** True while a workflow of that id runs; how activities learn who drives a migration. */
const workflowRuns = (client: Client) => async (workflowId: string): Promise<boolean> => {
  try {
    const { status } = await client.workflow.getHandle(workflowId).describe();
    return status.name === 'RUNNING';
  } catch (error) {
    if (error instanceof WorkflowNotFoundError) return false;
    throw error;
  }
};

/** A hint for placement, which does without it where nobody answers. */
const gossipViewOf = (client: Client, hosts: readonly HostView[]): Promise<readonly GossipView[]> =>
  hearHosts(client, { version: 1, request: requestId(randomUUID()), hosts: whomToAsk(hosts) })
    .catch(() => []);

export interface ControlParts {
  readonly ledger: Ledger;
  /** Null where this site is in no group of sites. */
  readonly site: OwnSite | null;
  /** Asks who drives a migration, and passes an evacuation's commands on to its moves. */
  readonly client: Client;
  readonly payloadKeysPath: string | null;
}

/** What the configuration names; it is connected to when it is first asked. */
export function ownSiteOf(
  { site, tls }: Pick<ControlConfig, 'site' | 'tls'>, revoked: RevocationList,
): OwnSite & { readonly close: () => void } | null {
  return site === null ? null
    : { name: site.name as SiteName, ...connectSite({ places: site.voices, tls, revoked }) };
}

/** Queue, workflows, activities and converter; connection and version are the shape's. */
export async function controlWorkerOptions(
  { ledger, site, client, payloadKeysPath }: ControlParts,
): Promise<Pick<WorkerOptions,
  'taskQueue' | 'workflowBundle' | 'activities' | 'dataConverter' | 'maxCachedWorkflows'
  | 'stickyQueueScheduleToStartTimeout'>> {
  return {
    taskQueue: controlTaskQueue,
    workflowBundle: await workflowBundle(),
    activities: createControlActivities({
      ledger, site, isWorkflowRunning: workflowRuns(client),
      commandMigration: async (migration, command) => {
        await commandMigration(client, migration, command);
      },
      hearHosts: (hosts) => gossipViewOf(client, hosts),
    }),
    dataConverter: workerDataConverter(payloadKeysPath),
    // A cached move takes about 1 MB; more moves than that are replayed, which takes milliseconds.
    maxCachedWorkflows: 200,
    // The next step of a move whose worker was killed waits so long for that very worker.
    stickyQueueScheduleToStartTimeout: timing.workflowTaskTimeoutMs,
  };
}
