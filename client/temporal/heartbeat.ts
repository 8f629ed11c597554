/** Reads the progress that a running activity reports in its heartbeats. */
import type { Client, WorkflowExecutionDescription } from '@temporalio/client';
import { decodePayload } from './runs.ts';

export type PendingActivity =
  NonNullable<WorkflowExecutionDescription['raw']['pendingActivities']>[number];

/** Returns the detail of an activity's last heartbeat, or null. */
export async function heartbeatDetail<Detail>(
  client: Client, activity: PendingActivity | undefined,
): Promise<Detail | null> {
  const [first] = activity?.heartbeatDetails?.payloads ?? [];
  return first === undefined ? null : decodePayload<Detail | null>(client, first);
}

/** Reads a workflow's progress from its activity of this name, or else from its first. */
export const heartbeatOf = <Detail>(name?: string) =>
  async (client: Client, workflowId: string): Promise<Detail | null> => {
    const { raw } = await client.workflow.getHandle(workflowId).describe();
    return heartbeatDetail<Detail>(client, raw.pendingActivities
      ?.find(({ activityType }) => name === undefined || activityType?.name === name));
  };
