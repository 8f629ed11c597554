/**
 * The parts of the control worker, shared by the long-lived process (main.ts) and the serverless
 * function (lambda.ts). Nothing here touches a host.
 */
import { WorkflowNotFoundError } from '@temporalio/client';
import type { Client } from '@temporalio/client';
import type { InjectedSinks, WorkerOptions } from '@temporalio/worker';
import { createControlActivities } from '../../activities/control-activities.ts';
import { repositoryCheckActivities } from '../../activities/repository-check.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import type { SiteName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type { RunSinks } from '../../contracts/run-end.ts';
import type { OwnSite } from '../../contracts/sites/ownership.ts';
import { hearHosts } from '../../client/host-status/gossip.ts';
import type { ExplainedLedger } from '../../client/diagnosis/why.ts';
import type { RecordLedger } from '../../client/ledger/records.ts';
import { commandMigration } from '../../client/temporal/migration.ts';
import { runActivities } from '../../client/temporal/runs.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { tryAsMaintainer } from '../../lib/repository/maintenance-rights.ts';
import { connectSite } from '../../client/site-client.ts';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import type { ControlConfig } from '../config.ts';
import type { ControlMetrics } from '../metrics/control-metrics.ts';
import { dnsActivities, type DnsParts } from './dns/activities.ts';
import { planHookActivities } from './hooks.ts';
import { incidentActivities } from './incidents/activities.ts';
import { experimentActivities } from './incidents/experiment-activities.ts';
import { noteDesire } from './incidents/stop-wishes.ts';
import { cloudRunActivities } from './cloud-runs.ts';
import { copyActivities } from './repository-copy.ts';
import { maintenanceActivities } from './repository-maintenance.ts';
import { rolloutActivities, type RolloutParts } from './rollout/activities.ts';
import { drillReportActivities, type DrillReportSettings } from './drill-reports.ts';
import { withKeyGrants } from './key-grants.ts';
import { placementTools } from './placement-tools.ts';
import { poolActivities, type PoolParts } from './pools/activities.ts';
import { recoveryActivities } from './recovery-activities.ts';
import { workflowBundle } from './workflow-bundle.ts';

export { controlDeployment } from '../../contracts/identity.ts';

/** True while a workflow with that id runs. Activities use it to find orphaned migrations. */
const workflowRuns = (client: Client) => async (workflowId: string): Promise<boolean> => {
  try {
    const { status } = await client.workflow.getHandle(workflowId).describe();
    return status.name === 'RUNNING';
  } catch (error) {
    if (error instanceof WorkflowNotFoundError) return false;
    throw error;
  }
};

export interface ControlParts {
  readonly ledger: Ledger & RecordLedger & ExplainedLedger;
  /** Null where this site is in no group of sites. */
  readonly site: OwnSite | null;
  /** Used to check on workflows and to forward an evacuation's commands to its migrations. */
  readonly client: Client;
  readonly payloadKeysPath: string | null;
  /** Absent in a worker that serves no rollouts. */
  readonly rollouts?: RolloutParts;
  /** A worker without it cannot finish drills. */
  readonly reports?: DrillReportSettings;
  /** Absent in a worker that writes no DNS names and runs no hooks. */
  readonly dns?: DnsParts;
  /** Absent in a worker that reconciles no pools. */
  readonly pools?: PoolParts;
  readonly metrics?: ControlMetrics;
}

/** This site's replica as configured, connected on first use. */
export function ownSiteOf(
  { site, tls }: Pick<ControlConfig, 'site' | 'tls'>, revoked: RevocationList,
): OwnSite & { readonly close: () => void } | null {
  return site === null ? null
    : { name: site.name as SiteName, ...connectSite({ places: site.voices, tls, revoked }) };
}

/** Queue, workflows, activities and converter. The caller adds connection and version. */
export async function controlWorkerOptions(
  { ledger, site, client, payloadKeysPath, rollouts, reports, dns, pools, metrics }: ControlParts,
): Promise<Pick<WorkerOptions,
  'taskQueue' | 'workflowBundle' | 'activities' | 'dataConverter' | 'maxCachedWorkflows'
  | 'stickyQueueScheduleToStartTimeout' | 'sinks'>> {
  const sinks: InjectedSinks<RunSinks> = {
    runs: { ended: { fn: ({ workflowType }, result) => metrics?.noteRun(workflowType, result) } },
  };
  const cluster = { ledger, payloadKeysPath };
  const backend = { ledger: async () => ledger, temporal: async () => client };
  return {
    taskQueue: controlTaskQueue, sinks,
    workflowBundle: await workflowBundle(),
    activities: {
      ...cloudRunActivities(ledger, workflowRuns(client)),
      ...copyActivities(cluster),
      ...maintenanceActivities(cluster),
      ...incidentActivities(cluster, client),
      ...withKeyGrants(recoveryActivities(cluster), cluster),
      ...repositoryCheckActivities(ledger, (entry, mark) =>
        tryAsMaintainer(entry, { machine: 'the control worker', payloadKeysPath, mark })),
      ...createControlActivities({
        ledger, site, isWorkflowRunning: workflowRuns(client), runs: runActivities(client),
        commandMigration: async (migration, command) => {
          await commandMigration(client, migration, command);
        },
        hearHosts: (hosts) => hearHosts({ backend }, hosts), placement: placementTools(),
        noteDesire: (entry, desired) => noteDesire(ledger, entry, desired),
      }),
      ...(rollouts && rolloutActivities(rollouts, client, workflowRuns(client))),
      ...(rollouts && experimentActivities(rollouts)),
      ...(dns && { ...dnsActivities(dns, site), ...planHookActivities(dns) }),
      ...(pools && poolActivities(pools, client)),
      ...(reports && drillReportActivities(reports, metrics?.noteDrill)),
    },
    dataConverter: workerDataConverter(payloadKeysPath),
    // This bounds the worker's memory. Further workflows are replayed, which takes milliseconds.
    maxCachedWorkflows: 200,
    // How long a workflow task waits for a killed worker before another one takes it.
    stickyQueueScheduleToStartTimeout: timing.workflowTaskTimeoutMs,
  };
}
