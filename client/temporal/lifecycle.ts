/** The life-cycle workflows of a VM. */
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
import { heartbeatOf } from './heartbeat.ts';
import { outcomeOf } from './runs.ts';
import { runToEnd, type Workflow } from './workflow.ts';

interface Inputs {
  readonly create: CreateVmInput;
  readonly delete: DeleteVmInput;
  readonly start: VmInput;
  readonly logs: VmInput;
  readonly stop: StopVmInput;
  readonly reboot: StopVmInput;
  readonly edit: EditVmInput;
  readonly resolve: ResolveVmInput;
  readonly failover: FailoverVmInput;
}
export type LifecycleStep = keyof Inputs;
export type LifecycleRequest =
  { [Step in LifecycleStep]: { readonly step: Step; readonly input: Inputs[Step] } }[LifecycleStep];

const types = {
  create: createVmType, delete: deleteVmType, start: startVmType, stop: stopVmType,
  resolve: resolveVmType, failover: failoverVmType, edit: editVmType, reboot: rebootVmType,
  logs: readVmLogsType,
};

const vmOf = (input: Inputs[LifecycleStep]): VmName =>
  ('spec' in input ? input.spec.name as VmName : input.vm);

export const lifecycleWorkflow = <Step extends LifecycleStep>(
  step: Step,
): Workflow<Inputs[Step], LifecycleOutcome, CreateProgress> => ({
  type: types[step],
  id: (input) => lifecycleWorkflowId(step, vmOf(input), input.request),
  // An unsuccessful failover is retried under the same id.
  repeat: step === 'failover' ? 'join' : 'once',
  summary: (input) => `${step} ${vmOf(input)}`,
  ...(step === 'create' && { progress: heartbeatOf<CreateProgress>('createVmFiles') }),
  ...(step === 'edit' && { progress: heartbeatOf<CreateProgress>('applyEdit') }),
});

/** Waits for the failover that ended this epoch, from any caller. */
export async function failoverOutcome(
  client: Client, { vm, epoch }: { readonly vm: VmName; readonly epoch: number },
): Promise<LifecycleOutcome> {
  return outcomeOf(client, lifecycleWorkflowId('failover', vm, failoverRequest(epoch)));
}

/** Runs or joins the request; a finished one returns its recorded outcome. */
export async function runLifecycle(
  client: Client, { step, input }: LifecycleRequest,
): Promise<{ readonly workflowId: string; readonly outcome: LifecycleOutcome }> {
  const workflow = lifecycleWorkflow(step);
  return { workflowId: workflow.id(input), outcome: await runToEnd(client, workflow, input) };
}
