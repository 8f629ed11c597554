/** Client for the workflows `recoverVms` and `handOverVms`. */
import type { Client } from '@temporalio/client';
import { parseRecoverVmsInput } from '../../contracts/replication/recovery-input.ts';
import {
  handOverVmsType, recoverVmsType, recoveryRowsQuery,
} from '../../contracts/replication/recovery.ts';
import type {
  HandoverOutcome, HandOverVmsInput, RecoverVmsInput, RecoveryOutcome, RecoveryRow,
} from '../../contracts/replication/recovery.ts';
import { runWorkflow } from './runs.ts';

const recoveryId = ({ plan, request }: RecoverVmsInput): string =>
  `recover/${plan.name}/${request}`;

/** Runs a recovery once; a repeated request gets the first one's outcome. */
export function runRecovery(client: Client, input: RecoverVmsInput): Promise<RecoveryOutcome> {
  parseRecoverVmsInput(input, { runId: input.request, isScheduled: false });
  return runWorkflow(client, {
    type: recoverVmsType, input, workflowId: recoveryId(input),
    workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'REJECT_DUPLICATE',
    staticSummary: `${input.mode} ${input.plan.name}`,
  });
}

export const readRecoveryRows = (
  client: Client, input: RecoverVmsInput,
): Promise<readonly RecoveryRow[]> =>
  client.workflow.getHandle(recoveryId(input)).query(recoveryRowsQuery);

/** Runs or joins the handover. After its end, a new run continues with the remaining VMs. */
export const runHandover = (client: Client, input: HandOverVmsInput): Promise<HandoverOutcome> =>
  runWorkflow(client, {
    type: handOverVmsType, input, workflowId: `handover/${input.plan.name}`,
    workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE',
    staticSummary: `hand over ${input.plan.name}`,
  });
