/** Reads the progress that a running activity reports in its heartbeats. */
import type { Client, WorkflowExecutionDescription } from '@temporalio/client';
import type { Payload } from '@temporalio/common';

export type PendingActivity =
  NonNullable<WorkflowExecutionDescription['raw']['pendingActivities']>[number];

/** Returns the detail of an activity's last heartbeat, or null. */
export async function heartbeatDetail<Detail>(
  client: Client, activity: PendingActivity | undefined,
): Promise<Detail | null> {
  const [first] = activity?.heartbeatDetails?.payloads ?? [];
  if (first === undefined) return null;
  const { payloadCodecs, payloadConverter } = client.options.loadedDataConverter;
  let decoded: Payload[] = [first];
  for (const codec of payloadCodecs.toReversed()) decoded = await codec.decode(decoded);
  const [payload] = decoded;
  return payload === undefined ? null : payloadConverter.fromPayload<Detail | null>(payload);
}
