/** The dry run of a move, between hosts or with a cloud at either end. */
import type { CloudMoveOptions, CloudMovePlan } from '../../contracts/cloud/move.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import type { MigrateVmInput, MigrationPolicy } from '../../contracts/migration.ts';
import type { MigrationPlan } from '../../contracts/migration/plan.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { cloudRequest, cloudResult, cloudWorkflow } from '../cloud/requests.ts';
import type { ClientContext } from '../context.ts';
import { startRunFor } from '../definition.ts';
import { placeVm } from '../operations/placement.ts';
import { planWorkflow } from '../temporal/migration.ts';
import { runToEnd } from '../temporal/workflow.ts';

export type HostPlan = Exclude<MigrationPlan, { kind: 'failed' }>;
export type MovePlan =
  | { readonly via: 'hosts'; readonly plan: HostPlan; readonly policy: MigrationPolicy }
  | { readonly via: 'cloud'; readonly plan: CloudMovePlan };

/** The named target, or the choice of placement. Failure: evacuation/no-target. */
async function targetOf(context: ClientContext, { vm, target }: MigrateVmInput): Promise<HostName> {
  if (target !== anyHost) return target;
  const { choice, failure } = await placeVm.run(context, { vm });
  if (failure !== null) throw new CodedError(failure.code, failure.detail);
  return choice as HostName;
}

export async function planOnHosts(
  context: ClientContext, input: MigrateVmInput,
): Promise<HostPlan> {
  if (input.far !== undefined) {
    throw new CodedError('input/invalid',
      `${context.optionName('plan')} works only for hosts of this site`);
  }
  const target = await targetOf(context, input);
  const plan = await runToEnd(await context.backend.temporal(), planWorkflow, { ...input, target });
  if (plan.kind === 'failed') throw new CodedError(plan.failure.code, plan.failure.detail);
  return plan;
}

export const planInCloud = async (
  context: ClientContext, vm: VmName, to: string, options: CloudMoveOptions | undefined,
): Promise<CloudMovePlan> => cloudResult(await startRunFor(context, cloudWorkflow<'plan'>(),
  cloudRequest(context, { op: 'plan', vm, to: to as CloudName, options })));

export async function planMove(context: ClientContext, input: MigrateVmInput): Promise<MovePlan> {
  const target = await targetOf(context, input);
  if (!target.includes(':')) {
    try {
      const plan = await planOnHosts(context, { ...input, target });
      return { via: 'hosts', plan, policy: input.policy };
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'vm/in-cloud')) throw error;
    }
  }
  return { via: 'cloud', plan: await planInCloud(context, input.vm, target, input.cloud) };
}
