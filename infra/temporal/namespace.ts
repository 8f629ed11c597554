/** Prepares a Temporal namespace for NovaCron: search attributes and schedules. */
import { ScheduleAlreadyRunning, ScheduleOverlapPolicy } from '@temporalio/client';
import type { Client } from '@temporalio/client';
import { msToTs, optionalTsToMs } from '@temporalio/common/time';
import { grpcErrorOf, grpcStatus } from '../../client/failure-of-error.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';

/** `INDEXED_VALUE_TYPE_KEYWORD` of Temporal's API. */
const keywordType = 2;
export const sweepScheduleId = 'novacron-sweep-migrations';
/** An orphaned migration is found within this time; an idle sweep costs 11 events. */
const sweepEveryMs = 60_000;

/** Retention of closed workflows in Temporal; their effects are in the ledger anyway. */
const retentionMs = 7 * 86_400_000;
const developmentRetentionMs = 86_400_000;
/** Key in the namespace's data. */
const retentionMarker = 'novacron.retentionChecked';

/** Registers the client's namespace. Returns false if it exists, and leaves it unchanged. */
export async function registerNamespace(client: Client): Promise<boolean> {
  try {
    await client.workflowService.registerNamespace({
      namespace: client.options.namespace,
      workflowExecutionRetentionPeriod: msToTs(retentionMs),
    });
    return true;
  } catch (error) {
    if (grpcErrorOf(error)?.code !== grpcStatus.alreadyExists) throw error;
    return false;
  }
}

/** Registers the missing search attributes of migrations, all of type keyword. */
export async function registerSearchAttributes(client: Client): Promise<void> {
  const { namespace } = client.options;
  const { operatorService } = client.connection;
  for (const name of Object.values(migrationSearchAttributes)) {
    try {
      await operatorService.addSearchAttributes({
        namespace, searchAttributes: { [name]: keywordType },
      });
    } catch (error) {
      if (grpcErrorOf(error)?.code !== grpcStatus.alreadyExists) throw error;
    }
  }
}

/** Creates the schedule that ends migrations whose workflow is gone, unless it exists. */
export async function createSchedules(client: Client): Promise<void> {
  try {
    await client.schedule.create({
      scheduleId: sweepScheduleId,
      spec: { intervals: [{ every: sweepEveryMs }] },
      policies: { overlap: ScheduleOverlapPolicy.SKIP, catchupWindow: sweepEveryMs },
      action: {
        type: 'startWorkflow',
        workflowType: 'sweepMigrations',
        workflowId: 'sweep-migrations',
        taskQueue: controlTaskQueue,
        workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      },
    });
  } catch (error) {
    if (!(error instanceof ScheduleAlreadyRunning)) throw error;
  }
}

/** Raises the development server's default once, so that an operator's later choice stands. */
async function raiseDefaultRetention(client: Client): Promise<void> {
  const { namespace } = client.options;
  const { config, namespaceInfo } = await client.workflowService.describeNamespace({ namespace });
  if (namespaceInfo?.data?.[retentionMarker] !== undefined) return;
  const currentMs = optionalTsToMs(config?.workflowExecutionRetentionTtl);
  const isDefault = currentMs === developmentRetentionMs;
  await client.workflowService.updateNamespace({
    namespace, updateInfo: { data: { [retentionMarker]: 'true' } },
    ...(isDefault && { config: { workflowExecutionRetentionTtl: msToTs(retentionMs) } }),
  });
}

/**
 * Prepares the namespace of a Temporal that is NovaCron's alone. Idempotent. It throws until the
 * server's cache has the new namespace, so the caller retries.
 */
export async function prepareEmbeddedNamespace(client: Client): Promise<void> {
  await registerNamespace(client);
  await raiseDefaultRetention(client);
  await registerSearchAttributes(client);
  await createSchedules(client);
}
