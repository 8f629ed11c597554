/**
 * Starting requests and reading their outcomes. This client's runs are Failed or Canceled in
 * Temporal when they do not succeed; its functions still return the outcome.
 */
import type { Client, WorkflowHandle, WorkflowStartOptions } from '@temporalio/client';
import type { Payload, SearchAttributePair } from '@temporalio/common';
import { withExpectedVm, type ExpectedVm } from '../../contracts/api/expected-vm.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import { describeRun } from '../../contracts/run-description.ts';
import { outcomeInFailure, type RunActivities } from '../../contracts/run-end.ts';
import { grpcStatus } from '../failure-of-error.ts';
import { codedError, isTemporalError } from './errors.ts';

/** For whom the API starts a run. It is stored in the run's memo. */
export interface Origin {
  readonly actor?: string;
  readonly project?: string | undefined;
  /** The VM that was authorised. The run acts on no other of that name. */
  readonly expected?: ExpectedVm;
  /** The actor's right came from the project, not from the cluster. */
  readonly byMember?: true;
}

/** A workflow type with its input and start options. */
export type WorkflowRun = Pick<WorkflowStartOptions,
  'workflowId' | 'workflowExecutionTimeout' | 'workflowIdConflictPolicy' | 'workflowIdReusePolicy'
  | 'staticSummary' | 'typedSearchAttributes' | 'memo' | 'versioningOverride'>
  & { readonly type: string; readonly input: object; readonly origin?: Origin | undefined };

/** A handle whose `result` returns the outcome of a Failed or Canceled run too. */
export type OutcomeHandle<Outcome> = WorkflowHandle<() => Promise<Outcome>>;

export const keywords = (
  values: Partial<Record<keyof typeof migrationSearchAttributes, string>>,
): SearchAttributePair[] => Object.entries(values).map(([name, value]) => (
  { value, key: { name: migrationSearchAttributes[name as keyof typeof values], type: 'KEYWORD' } }
));

/** Decodes a payload that the client returns raw, as in histories and heartbeats. */
export async function decodePayload<T>(client: Client, raw: Payload): Promise<T> {
  const { payloadCodecs, payloadConverter } = client.options.loadedDataConverter;
  let payload = raw;
  for (const codec of payloadCodecs.toReversed()) [payload = raw] = await codec.decode([payload]);
  return payloadConverter.fromPayload<T>(payload);
}

async function outcomeOfCancelled(client: Client, handle: WorkflowHandle): Promise<unknown> {
  const { events } = await handle.fetchHistory();
  const [input] = events?.map((event) => event.activityTaskScheduledEventAttributes)
    .findLast((activity) => activity?.activityType?.name === 'cancelRun')?.input?.payloads ?? [];
  return input && (await decodePayload<{ readonly outcome: unknown }>(client, input)).outcome;
}

function withOutcome<Outcome>(client: Client, handle: WorkflowHandle): OutcomeHandle<Outcome> {
  const result = (): Promise<Outcome> => handle.result().catch(async (error: unknown) => {
    if (!isTemporalError(error, 'WorkflowFailedError')) throw error;
    const outcome: unknown = isTemporalError(error.cause, 'CancelledFailure')
      ? await outcomeOfCancelled(client, handle) : outcomeInFailure(error.cause);
    if (outcome === null || outcome === undefined) throw error;
    return outcome;
  });
  return { ...handle, result };
}

export const outcomeHandle = <Outcome>(
  client: Client, workflowId: string, runId?: string,
): OutcomeHandle<Outcome> => withOutcome(client, client.workflow.getHandle(workflowId, runId));

/** Waits for the latest run's outcome. Failures: migration/unknown, migration/cancelled. */
export const outcomeOf = <Outcome>(client: Client, workflowId: string): Promise<Outcome> =>
  outcomeHandle<Outcome>(client, workflowId).result().catch((error: unknown) => {
    throw codedError(error, workflowId);
  });

/** Starts a run on the control queue. Returns null if the id's policies refuse another one. */
export async function startRun<Outcome>(
  client: Client, { type, input, origin, ...options }: WorkflowRun,
): Promise<OutcomeHandle<Outcome> | null> {
  const args = [{ throwOnFailure: true, ...input }];
  try {
    return withOutcome(client, await client.workflow.start(type, {
      ...describeRun(type, input), ...options,
      ...(origin && { memo: { ...options.memo, ...origin } }),
      args: origin?.expected ? withExpectedVm(args, origin.expected) : args,
      taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
    }));
  } catch (error) {
    if (isTemporalError(error, 'WorkflowExecutionAlreadyStartedError')) return null;
    throw codedError(error, options.workflowId);
  }
}

/** Runs a workflow, or joins it if its policies say so, and returns its outcome. */
export async function runWorkflow<Outcome>(client: Client, run: WorkflowRun): Promise<Outcome> {
  const handle = await startRun<Outcome>(client, run)
    ?? outcomeHandle<Outcome>(client, run.workflowId);
  return handle.result().catch((error: unknown) => { throw codedError(error, run.workflowId); });
}

/** Runs a workflow that only reads, then deletes it: Temporal's list is for users' requests. */
export async function runProbe<Outcome>(client: Client, run: WorkflowRun): Promise<Outcome> {
  const outcome = await runWorkflow<Outcome>(client, run);
  // Without the right to delete, the run stays until its retention ends.
  await client.workflowService.deleteWorkflowExecution({
    namespace: client.options.namespace, workflowExecution: { workflowId: run.workflowId },
  }).catch(() => undefined);
  return outcome;
}

/** The outcome of the latest run, `running`, or null if it ended without one. */
async function recordedOutcome(
  client: Client, workflowId: string,
): Promise<object | 'running' | null> {
  const handle = outcomeHandle<object>(client, workflowId);
  try {
    return (await handle.describe()).status.name === 'RUNNING' ? 'running' : await handle.result();
  } catch (error) {
    if (isTemporalError(error, 'WorkflowFailedError')) return null;
    throw codedError(error, workflowId);
  }
}

/**
 * Starts a request once. A repeat joins it while it runs and afterwards gets its recorded outcome.
 * Only a run that left no outcome, such as a terminated one, is started again.
 */
export async function startOnce<Outcome>(
  client: Client, run: WorkflowRun,
): Promise<OutcomeHandle<Outcome>> {
  const start = (workflowIdReusePolicy: 'REJECT_DUPLICATE' | 'ALLOW_DUPLICATE_FAILED_ONLY') =>
    startRun<Outcome>(
      client, { ...run, workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy });
  const handle = await start('REJECT_DUPLICATE') ?? (
    await recordedOutcome(client, run.workflowId) === null
      ? await start('ALLOW_DUPLICATE_FAILED_ONLY') : null);
  return handle ?? outcomeHandle(client, run.workflowId);
}

/**
 * The canonical id of the request that a workflow of this type runs or relays to; null if there is
 * no such workflow.
 */
export async function canonicalIdOf(
  client: Client, { type, workflowId }: Pick<WorkflowRun, 'type' | 'workflowId'>,
): Promise<string | null> {
  try {
    // A relay starts its child in its first workflow task.
    const { history } = await client.workflowService.getWorkflowExecutionHistory({
      namespace: client.options.namespace, execution: { workflowId }, maximumPageSize: 20 });
    const events = history?.events ?? [];
    const started = events[0]?.workflowExecutionStartedEventAttributes;
    if (started?.workflowType?.name !== type) return null;
    return events.map((event) => event.startChildWorkflowExecutionInitiatedEventAttributes)
      .find((child) => child?.workflowType?.name === type)?.workflowId ?? workflowId;
  } catch (error) {
    const { code } = error as { readonly code?: unknown };
    if (code === grpcStatus.notFound || code === grpcStatus.invalidArgument) return null;
    throw error;
  }
}

/** The control worker's activities that need a client. */
export const runActivities = (client: Client): RunActivities => ({
  awaitOutcome: async ({ workflowId }) => {
    const outcome = await recordedOutcome(client, workflowId);
    if (outcome !== 'running') return outcome;
    throw new CodedError('migration/not-here', `${workflowId} has not ended yet`);
  },
  cancelRun: async ({ workflowId, runId }) => {
    await client.workflow.getHandle(workflowId, runId).cancel();
  },
  forwardUpdate: ({ workflowId, name, args }) => client.workflow.getHandle(workflowId)
    .executeUpdate(name, { args: args as [unknown] })
    .catch((error: unknown) => { throw codedError(error, workflowId); }),
});
