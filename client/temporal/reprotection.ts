/** Client for the `reprotectVm` workflow, which sets a VM's recovery sites. */
import type { Client } from '@temporalio/client';
import { reprotectionId } from '../../contracts/identity.ts';
import { reprotectVmType } from '../../contracts/sites/reprotection.ts';
import type { ReprotectionOutcome, ReprotectVmInput } from '../../contracts/sites/reprotection.ts';
import { runWorkflow } from './runs.ts';

/** Runs it to its outcome, replacing an older request that still waits. */
export const runReprotection = (
  client: Client, input: ReprotectVmInput,
): Promise<ReprotectionOutcome> => runWorkflow(client, {
  type: reprotectVmType, input, workflowId: reprotectionId(input.vm),
  workflowIdConflictPolicy: 'TERMINATE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE',
  staticSummary: `recovery sites of ${input.vm}`,
});
