/** Saves what Temporal knows about unfinished migrations, since no log says where one waits. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';

/** Writes each one's pending tasks and history to `folder`. Payloads stay encrypted. */
export async function keepOpenMigrations(client: Client, folder: string): Promise<void> {
  const query = 'WorkflowType = "migrateVm" AND ExecutionStatus = "Running"';
  for await (const { workflowId, runId } of client.workflow.list({ query })) {
    const handle = client.workflow.getHandle(workflowId, runId);
    const [{ raw }, history] = await Promise.all([handle.describe(), handle.fetchHistory()]);
    writeFileSync(join(folder, `run-${runId}.json`), JSON.stringify({ ...raw, history }));
  }
}
