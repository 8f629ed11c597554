/** The files of recorded histories. First line: workflow id; second: the protobuf in base64. */
import { existsSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { WorkflowHandle } from '@temporalio/client';
import proto from '@temporalio/proto';
import { installationRoot } from '../../lib/installation.ts';

const pathOf = (name: string): string => fileURLToPath(new URL(`histories/${name}.history`, import.meta.url));

/** Those named on the command line, or else those without a file. */
export function isToRecord(name: string): boolean {
  const wanted = process.argv.slice(2);
  return wanted.length === 0 ? !existsSync(pathOf(name)) : wanted.includes(name);
}

/** The file's text, without the folders of this machine, which a replay does not read. */
export function historyText(workflowId: string, history: proto.temporal.api.history.v1.IHistory): string {
  for (const { activityTaskStartedEventAttributes: started } of history.events ?? []) {
    if (started) started.lastFailure = null;
  }
  // Stack traces name them too. A filler of the same length keeps the encoding valid.
  const encoded = Buffer.from(proto.temporal.api.history.v1.History.encode(history).finish()).toString('latin1')
    .replaceAll(installationRoot, '/'.padEnd(installationRoot.length, '_'));
  return `${workflowId}\n${btoa(encoded)}\n`;
}

export async function saveHistory(name: string, handle: WorkflowHandle): Promise<void> {
  const history = await handle.fetchHistory();
  writeFileSync(pathOf(name), historyText(handle.workflowId, history));
  console.log(`${name}: ${history.events?.length} events`);
}
