/** Client for the lifecycle workflows: start or join a request, and wait for its outcome. */
import type { Client } from '@temporalio/client';
import {
  editVmType, readVmLogsType, rebootVmType, type EditVmInput,
} from '../../contracts/guest/edit.ts';
import { failoverRequest, lifecycleWorkflowId } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import {
  createVmType, deleteVmType, failoverVmType, resolveVmType, startVmType, stopVmType,
} from '../../contracts/vm-lifecycle.ts';
import type {
  CreateProgress, CreateVmInput, DeleteVmInput, FailoverVmInput, LifecycleOutcome, ResolveVmInput,
  StopVmInput, VmInput,
} from '../../contracts/vm-lifecycle.ts';
import { pollUntil } from '../../lib/poll.ts';
import { heartbeatDetail } from './heartbeat.ts';
import { outcomeOf, startOnce, startRun } from './runs.ts';

const types = {
  create: createVmType, delete: deleteVmType, start: startVmType, stop: stopVmType,
  resolve: resolveVmType, failover: failoverVmType, edit: editVmType, reboot: rebootVmType,
  logs: readVmLogsType,
};

/** One lifecycle request. */
export type LifecycleRequest =
  | { readonly step: 'create'; readonly input: CreateVmInput }
  | { readonly step: 'delete'; readonly input: DeleteVmInput }
  | { readonly step: 'start' | 'logs'; readonly input: VmInput }
  | { readonly step: 'stop' | 'reboot'; readonly input: StopVmInput }
  | { readonly step: 'edit'; readonly input: EditVmInput }
  | { readonly step: 'resolve'; readonly input: ResolveVmInput }
  | { readonly step: 'failover'; readonly input: FailoverVmInput };

const vmOf = (request: LifecycleRequest): VmName =>
  request.step === 'create' ? (request.input.spec.name as VmName) : request.input.vm;

/** Starts or joins the request; returns its workflow id. */
export async function startLifecycle(client: Client, request: LifecycleRequest): Promise<string> {
  const { step, input } = request;
  const vm = vmOf(request);
  const workflowId = lifecycleWorkflowId(step, vm, input.request);
  const run = { type: types[step], input, workflowId, staticSummary: `${step} ${vm}` };
  // An unsuccessful failover is retried under the same id.
  await (step !== 'failover' ? startOnce(client, run) : startRun(client, {
    ...run, workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE' }));
  return workflowId;
}

/** Waits for the failover that ended this epoch, from any caller. */
export async function failoverOutcome(
  client: Client, { vm, epoch }: { readonly vm: VmName; readonly epoch: number },
): Promise<LifecycleOutcome> {
  return outcomeOf(client, lifecycleWorkflowId('failover', vm, failoverRequest(epoch)));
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
  const ended = new AbortController();
  if (onProgress !== undefined && request.step === 'create') {
    void followCreation(client, workflowId, { onProgress, signal: ended.signal });
  }
  try {
    return { workflowId, outcome: await outcomeOf(client, workflowId) };
  } finally {
    ended.abort();
  }
}
