/** Records a history for the replay test from a run in a lab, whose payloads are encrypted. */
import { existsSync, writeFileSync } from 'node:fs';
import type { Payload } from '@temporalio/common';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import { connectLabTemporal } from '../../lab/compose.ts';
import type { LabServices } from '../../lab/compose.ts';
import { payloadEncoding } from '../../lib/codec/payload-codec.ts';
import { historyText } from './history-file.ts';

/** Records the newest run that matches a visibility query, unless that history exists already. */
export async function recordLabHistory(services: LabServices, name: string, query: string): Promise<void> {
  const path = new URL(`histories/${name}.history`, import.meta.url);
  if (existsSync(path)) return;
  const [codec] = workerDataConverter(services.payloadKeysPath).payloadCodecs ?? [];
  const decrypt = async (node: unknown): Promise<void> => {
    if (typeof node !== 'object' || node === null || node instanceof Uint8Array) return;
    const encoding = (node as Payload).metadata?.['encoding'];
    if (encoding && Buffer.from(encoding).toString() === payloadEncoding) {
      Object.assign(node, (await codec!.decode([node]))[0]);
    } else {
      for (const child of Object.values(node)) await decrypt(child);
    }
  };
  const client = await connectLabTemporal(services);
  try {
    const { value: run } = await client.workflow.list({ query })[Symbol.asyncIterator]().next();
    const history = await client.workflow.getHandle(run.workflowId, run.runId).fetchHistory();
    await decrypt(history);
    writeFileSync(path, historyText(run.workflowId, history));
  } finally {
    await client.connection.close();
  }
}
