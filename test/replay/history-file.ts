/** The files of recorded histories. First line: workflow id; second: the protobuf in base64. */
import { existsSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { WorkflowHandle } from '@temporalio/client';
import proto from '@temporalio/proto';

const pathOf = (name: string): string => fileURLToPath(new URL(`histories/${name}.history`, import.meta.url));

/** Those named on the command line, or else those without a file. */
export function isToRecord(name: string): boolean {
  const wanted = process.argv.slice(2);
  return wanted.length === 0 ? !existsSync(pathOf(name)) : wanted.includes(name);
}

export async function saveHistory(name: string, handle: WorkflowHandle): Promise<void> {
  const history = await handle.fetchHistory();
  // A replay does not ask why earlier attempts of a step failed; the words name folders of this machine.
  for (const { activityTaskStartedEventAttributes: started } of history.events ?? []) {
    if (started) started.lastFailure = null;
  }
  const bytes = proto.temporal.api.history.v1.History.encode(history).finish();
  writeFileSync(pathOf(name), `${handle.workflowId}\n${Buffer.from(bytes).toString('base64')}\n`);
  console.log(`${name}: ${history.events?.length} events`);
}
