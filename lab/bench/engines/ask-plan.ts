/** What the product says that a move would be like, just before it is made. */
import type { Client } from '@temporalio/client';
import { planWorkflow } from '../../../client/temporal/migration.ts';
import { runToEnd } from '../../../client/temporal/workflow.ts';
import type { PlanMigrationInput } from '../../../contracts/migration/plan.ts';

/** Only for show: the plan's figures, or why there are none. */
export async function askPlan(
  client: Client, input: PlanMigrationInput,
): Promise<Readonly<Record<string, unknown>>> {
  const plan = await runToEnd(client, planWorkflow, input);
  if (plan.kind !== 'planned') return { planned: plan };
  const { prediction, link, writes, sendBytesPerSecond, memoryBytes, gaps } = plan.survey ?? {};
  return {
    planned: { ...prediction, link, writes, sendBytesPerSecond, memoryBytes, gaps,
      obstacles: plan.obstacles.map(({ code }) => code) },
  };
}
