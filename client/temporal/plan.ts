/** What a client does to learn what a move would be like: it runs the workflow to its answer. */
import type { Client } from '@temporalio/client';
import { planWorkflowId } from '../../contracts/identity.ts';
import { planMoveType } from '../../contracts/migration/plan.ts';
import type { MigrationPlan, PlanMigrationInput } from '../../contracts/migration/plan.ts';
import { runWorkflow } from './run-workflow.ts';

/** Takes some seconds. Failures: those of Temporal; what the hosts refuse is in the answer. */
export const planMigration = (client: Client, input: PlanMigrationInput): Promise<MigrationPlan> =>
  runWorkflow(client, {
    type: planMoveType, input, workflowId: planWorkflowId(input.vm, input.request),
    staticSummary: `what a move of ${input.vm} to ${input.target} would be like`,
  });
