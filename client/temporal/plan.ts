/** Client for the `planMove` workflow: the dry run of a migration. */
import type { Client } from '@temporalio/client';
import { planWorkflowId } from '../../contracts/identity.ts';
import { planMoveType } from '../../contracts/migration/plan.ts';
import type { MigrationPlan, PlanMigrationInput } from '../../contracts/migration/plan.ts';
import { runWorkflow } from './runs.ts';

/** Takes some seconds. Throws only for Temporal errors; the hosts' refusals are in the plan. */
export const planMigration = (client: Client, input: PlanMigrationInput): Promise<MigrationPlan> =>
  runWorkflow(client, {
    type: planMoveType, input, workflowId: planWorkflowId(input.vm, input.request),
    staticSummary: `dry run: ${input.vm} to ${input.target}`,
  });
