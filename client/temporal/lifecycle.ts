/** Client for the lifecycle workflows: start or join a request, and wait for its outcome. */
import { WorkflowExecutionAlreadyStartedError } from '@temporalio/client';
import type { Client } from '@temporalio/client';
import {
  controlTaskQueue, failoverRequest, lifecycleWorkflowId,
} from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import {
  createVmType, deleteVmType, failoverVmType, resolveVmType, startVmType, stopVmType,
} from '../../contracts/vm-lifecycle.ts';
import type {
  CreateProgress, CreateVmInput, FailoverVmInput, LifecycleOutcome, ResolveVmInput, StopVmInput,
  VmInput,
} from '../../contracts/vm-lifecycle.ts';
import { pollUntil } from '../../lib/poll.ts';
import { heartbeatDetail } from './heartbeat.ts';
import { codedError } from './migration.ts';

const types = {
  create: createVmType, delete: deleteVmType, start: startVmType, stop: stopVmType,
  resolve: resolveVmType, failover: failoverVmType,
};

/** One lifecycle request. */
export type LifecycleRequest =
  | { readonly step: 'create'; readonly input: CreateVmInput }
  | { readonly step: 'delete' | 'start'; readonly input: VmInput }
  | { readonly step: 'stop'; readonly input: StopVmInput }
  | { readonly step: 'resolve'; readonly input: ResolveVmInput }
  | { readonly step: 'failover'; readonly input: FailoverVmInput };

const vmOf = (request: LifecycleRequest): VmName =>
  request.step === 'create' ? (request.input.spec.name as VmName) : request.input.vm;

/** Starts or joins the request; returns its workflow id. */
export async function startLifecycle(client: Client, request: LifecycleRequest): Promise<string> {
  const { step, input } = request;
  const vm = vmOf(request);
  const workflowId = lifecycleWorkflowId(step, vm, input.request);
  try {
    await client.workflow.start(types[step], {
      workflowId,
      taskQueue: controlTaskQueue,
      args: [input],
      workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      workflowIdConflictPolicy: 'USE_EXISTING',
      // A failover that did not come about is tried again under its one name.
      workflowIdReusePolicy: step === 'failover'
        ? 'ALLOW_DUPLICATE' : 'ALLOW_DUPLICATE_FAILED_ONLY',
      staticSummary: `${step} ${vm}`,
    });
  } catch (error) {
    if (!(error instanceof WorkflowExecutionAlreadyStartedError)) {
      throw codedError(error, workflowId);
    }
  }
  return workflowId;
}

/** Waits for the failover that ended this epoch, from any caller. */
export async function failoverOutcome(
  client: Client, { vm, epoch }: { readonly vm: VmName; readonly epoch: number },
): Promise<LifecycleOutcome> {
  const workflowId = lifecycleWorkflowId('failover', vm, failoverRequest(epoch));
  const begun = client.workflow.getHandle<() => Promise<LifecycleOutcome>>(workflowId);
  try {
    return await begun.result();
  } catch (error) {
    throw codedError(error, workflowId);
  }
}

/** Reports the progress of a creation's image copy every second, until `signal` aborts. */
async function followCreation(
  client: Client, workflowId: string,
  { onProgress, signal }: { onProgress: (progress: CreateProgress) => void; signal: AbortSignal },
): Promise<void> {
  const report = async (): Promise<null> => {
    const { raw } = await client.workflow.getHandle(workflowId).describe();
    const copy = raw.pendingActivities?.find((one) => one.activityType?.name === 'createVmFiles');
    const progress = await heartbeatDetail<CreateProgress>(client, copy);
    if (progress !== null && !signal.aborted) onProgress(progress);
    return null;
  };
  // Progress is only a hint: the wait for the outcome reports errors.
  await pollUntil(() => report().catch(() => null),
    { timeoutMs: Infinity, intervalMs: 1_000, signal }).catch(() => null);
}

/** Runs or joins the request; a finished one returns its recorded outcome. */
export async function runLifecycle(
  client: Client,
  request: LifecycleRequest,
  onProgress?: (progress: CreateProgress) => void,
): Promise<{ readonly workflowId: string; readonly outcome: LifecycleOutcome }> {
  const workflowId = await startLifecycle(client, request);
  const join = client.workflow.getHandle<() => Promise<LifecycleOutcome>>(workflowId);
  const ended = new AbortController();
  if (onProgress !== undefined && request.step === 'create') {
    void followCreation(client, workflowId, { onProgress, signal: ended.signal });
  }
  try {
    return { workflowId, outcome: await join.result() };
  } catch (error) {
    throw codedError(error, workflowId);
  } finally {
    ended.abort();
  }
}
