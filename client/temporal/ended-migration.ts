/**
 * The status of a migration that has ended under a build whose worker is gone, as after an upgrade.
 * Temporal sends a query only to that build, so this reads the run's input and result instead.
 */
import type { Client, WorkflowExecutionDescription } from '@temporalio/client';
import { requestId } from '../../contracts/identity.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import type { MigrationOutcome, MigrationStatus } from '../../contracts/migration.ts';
import { engines } from '../../contracts/migration/engine.ts';
import { parseMigrateVmInput } from '../../contracts/workflow-input.ts';
import { decodePayload, outcomeOf } from './runs.ts';

/** The policy is the one that the run began with, and its last progress is not known. */
export async function statusOfEnded(
  client: Client, { workflowId, runId, typedSearchAttributes }: WorkflowExecutionDescription,
): Promise<MigrationStatus> {
  const outcome = await outcomeOf<MigrationOutcome>(client, workflowId);
  const { history } = await client.workflowService.getWorkflowExecutionHistory(
    { namespace: client.options.namespace, execution: { workflowId, runId }, maximumPageSize: 1 });
  const [input] = history?.events?.[0]?.workflowExecutionStartedEventAttributes?.input?.payloads
    ?? [];
  const { policy } = parseMigrateVmInput(input && await decodePayload(client, input),
    { runId: requestId(runId), isScheduled: false });
  const engine =
    typedSearchAttributes.get({ name: migrationSearchAttributes.engine, type: 'KEYWORD' });
  const { kind, vm, source, target, torn } = outcome;
  const hasMoved = kind === 'completed' || kind === 'damaged';
  return {
    version: 1, phase: 'done', vm, source, target, torn, policy, outcome,
    engine: engines.find((one) => one === engine) ?? 'direct',
    percent: hasMoved ? 100 : 0, pointOfNoReturnPassed: hasMoved,
    size: null, progress: null, waitingFor: null,
  };
}
