/**
 * What only Temporal knows and a new one needs: schedules, and the workflows that never end. A
 * history is not saved, because an old one would repeat steps that have happened.
 */
import type { Client } from '@temporalio/client';
import { decodeArrayFromPayloads } from '@temporalio/common/lib/internal-non-workflow/index.js';
import proto from '@temporalio/proto';
import { z } from 'zod';
import { actionOfWorkflow } from '../../../client/scheduled-actions.ts';
import { isTemporalError } from '../../../client/temporal/errors.ts';
import { keepStandbyType, standbyMessages } from '../../../contracts/cloud/standby.ts';
import { controlTaskQueue } from '../../../contracts/identity.ts';
import { describeRun } from '../../../contracts/run-description.ts';

const { Schedule } = proto.temporal.api.schedule.v1;
const endlessTypes = ['groupPoints', keepStandbyType];
const grpcNotFound = 5;

export const definitionsSchema = z.object({
  /** Each is Temporal's message `Schedule` in base64, with its input still encrypted. */
  schedules: z.array(z.object({ name: z.string(), schedule: z.base64() })),
  workflows: z.array(z.object({ type: z.string(), workflowId: z.string(), input: z.unknown() })),
});
export type Definitions = z.infer<typeof definitionsSchema>;

async function readSchedules(client: Client): Promise<Definitions['schedules']> {
  const schedules: Definitions['schedules'] = [];
  for await (const { scheduleId, action } of client.schedule.list()) {
    if (actionOfWorkflow(action?.workflowType) === undefined) continue;
    const found = await client.workflowService
      .describeSchedule({ namespace: client.options.namespace, scheduleId })
      .catch((error: { code?: number }) => {
        if (error.code === grpcNotFound) return null;
        throw error;
      });
    if (!found?.schedule) continue;
    const bytes = Schedule.encode(found.schedule).finish();
    schedules.push({ name: scheduleId, schedule: Buffer.from(bytes).toString('base64') });
  }
  return schedules;
}

/** The settings in force. A standby's progress is dropped, because its disks will have changed. */
async function settingsOf(client: Client, workflowId: string): Promise<unknown> {
  const { events } = await client.workflow.getHandle(workflowId).fetchHistory();
  const inputs = (events ?? []).flatMap((event) => {
    const signal = event.workflowExecutionSignaledEventAttributes;
    return (signal?.signalName === standbyMessages.configure
      ? signal.input : event.workflowExecutionStartedEventAttributes?.input) ?? [];
  });
  const [input] =
    await decodeArrayFromPayloads(client.options.loadedDataConverter, inputs.at(-1)?.payloads);
  return { ...input as object, carried: undefined };
}

export async function readDefinitions(client: Client): Promise<Definitions> {
  const workflows: Definitions['workflows'] = [];
  for (const type of endlessTypes) {
    const query = `WorkflowType = '${type}' AND ExecutionStatus = 'Running'`;
    for await (const { workflowId } of client.workflow.list({ query })) {
      workflows.push({ type, workflowId, input: await settingsOf(client, workflowId) });
    }
  }
  return { schedules: await readSchedules(client), workflows };
}

/** Starts those that are not running, as they still are in a Temporal that has survived. */
export async function startWorkflows(client: Client, { workflows }: Definitions): Promise<void> {
  for (const { type, workflowId, input } of workflows) {
    await client.workflow.start(type, {
      workflowId, taskQueue: controlTaskQueue, args: [input], ...describeRun(type, input),
    }).catch((error: unknown) => {
      if (!isTemporalError(error, 'WorkflowExecutionAlreadyStartedError')) throw error;
    });
  }
}
