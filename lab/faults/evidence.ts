/** Saves what is needed to explain a run that went wrong. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import type { Cluster } from './inject/inject-fault.ts';
import { within } from './waiting.ts';

const historiesMsMax = 10_000;

/** Writes each one's pending tasks and history to `folder`. Payloads stay encrypted. */
async function keepOpenMigrations(client: Client, folder: string): Promise<void> {
  const query = 'WorkflowType = "migrateVm" AND ExecutionStatus = "Running"';
  for await (const { workflowId, runId } of client.workflow.list({ query })) {
    const handle = client.workflow.getHandle(workflowId, runId);
    const [{ raw }, history] = await Promise.all([handle.describe(), handle.fetchHistory()]);
    writeFileSync(join(folder, `run-${runId}.json`), JSON.stringify({ ...raw, history }));
  }
}

/** The logs, and the histories of unfinished migrations, since no log says where one waits. */
export async function keepEvidence(
  { lab, client }: Pick<Cluster, 'lab' | 'client'>, folder: string,
): Promise<void> {
  lab.keepLogs(folder);
  // Temporal may be the part that has failed.
  await within(keepOpenMigrations(client, folder), historiesMsMax);
}
