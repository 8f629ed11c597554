/**
 * What only Temporal knows and a new one needs: schedules, and the workflows that never end. A
 * history is not saved, because an old one would repeat steps that have happened.
 */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { Client } from '@temporalio/client';
import { decodeArrayFromPayloads } from '@temporalio/common/internal/internal-non-workflow';
import proto from '@temporalio/proto';
import { z } from 'zod';
import { grpcErrorOf, grpcStatus } from '../../../client/failure-of-error.ts';
import { actionOfWorkflow } from '../../../client/scheduled-actions.ts';
import { isTemporalError } from '../../../client/temporal/errors.ts';
import { keepStandbyType, standbyMessages } from '../../../contracts/cloud/standby.ts';
import { controlTaskQueue } from '../../../contracts/identity.ts';
import { describeRun } from '../../../contracts/run-description.ts';

const { Schedule } = proto.temporal.api.schedule.v1;
export const endlessTypes: readonly string[] = ['groupPoints', keepStandbyType];

const definitionsSchema = z.object({
  /** Differs in every Temporal. */
  namespaceId: z.string(),
  /** Each is Temporal's message `Schedule` in base64, with its input still encrypted. */
  schedules: z.array(z.object({ name: z.string(), schedule: z.base64() })),
  workflows: z.array(z.object({ type: z.string(), workflowId: z.string(), input: z.unknown() })),
});
type Definitions = z.infer<typeof definitionsSchema>;

const unless = (status: number) => (error: unknown): null => {
  if (grpcErrorOf(error)?.code === status) return null;
  throw error;
};

const namespaceIdOf = async ({ workflowService, options: { namespace } }: Client) =>
  (await workflowService.describeNamespace({ namespace })).namespaceInfo?.id ?? '';

/** An outside Temporal may have other programs' schedules. */
type Scope = 'own' | 'all';

async function readSchedules(client: Client, scope: Scope): Promise<Definitions['schedules']> {
  const schedules: Definitions['schedules'] = [];
  for await (const { scheduleId, action } of client.schedule.list()) {
    if (scope === 'own' && actionOfWorkflow(action?.workflowType) === undefined) continue;
    const found = await client.workflowService
      .describeSchedule({ namespace: client.options.namespace, scheduleId })
      .catch(unless(grpcStatus.notFound));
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

export async function readDefinitions(client: Client, scope: Scope = 'own'): Promise<Definitions> {
  const workflows: Definitions['workflows'] = [];
  for (const type of endlessTypes) {
    const query = `WorkflowType = '${type}' AND ExecutionStatus = 'Running'`;
    for await (const { workflowId } of client.workflow.list({ query })) {
      workflows.push({ type, workflowId, input: await settingsOf(client, workflowId) });
    }
  }
  const namespaceId = await namespaceIdOf(client);
  return { namespaceId, schedules: await readSchedules(client, scope), workflows };
}

/** Creates what is missing. A Temporal that has survived knows better, and is left alone. */
export async function restoreDefinitions(client: Client, path: string): Promise<void> {
  const { namespaceId, schedules, workflows } =
    definitionsSchema.parse(JSON.parse(await readFile(path, 'utf8')));
  if (await namespaceIdOf(client) === namespaceId) return;
  const { namespace, identity } = client.options;
  for (const { name: scheduleId, schedule } of schedules) {
    await client.workflowService.createSchedule({
      namespace, identity, scheduleId, requestId: randomUUID(),
      schedule: Schedule.decode(Buffer.from(schedule, 'base64')),
    }).catch(unless(grpcStatus.alreadyExists));
  }
  for (const { type, workflowId, input } of workflows) {
    await client.workflow.start(type, {
      workflowId, taskQueue: controlTaskQueue, args: [input], ...describeRun(type, input),
    }).catch((error: unknown) => {
      if (!isTemporalError(error, 'WorkflowExecutionAlreadyStartedError')) throw error;
    });
  }
}
