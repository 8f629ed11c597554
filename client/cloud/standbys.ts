/** Standby disks: a recovery plan's VMs, kept current in each of its clouds. */
import type { Client } from '@temporalio/client';
import { providerOf, type CloudName } from '../../contracts/cloud/places.ts';
import {
  keepStandbyType, standbyMessages, standbyWorkflowId, type StandbySettings, type StandbyVm,
} from '../../contracts/cloud/standby.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { describeRun } from '../../contracts/run-description.ts';
import type { ClientContext } from '../context.ts';
import { readRecoveryPlan, type PlanSource } from '../recovery/plan-file.ts';
import { nullIfUnknown } from '../temporal/errors.ts';

export interface Standby {
  readonly cloud: CloudName;
  /** Null if no standby is kept there. */
  readonly vms: readonly StandbyVm[] | null;
}

export type CloudPlan = RecoveryPlan & { readonly clouds: readonly CloudName[] };

export function readCloudPlan(source: PlanSource, _: string, { warn }: ClientContext): CloudPlan {
  const { clouds = [], ...plan } = readRecoveryPlan(source, warn);
  if (clouds.length > 0) return { ...plan, clouds };
  const name = typeof source === 'string' ? source : 'the plan';
  throw new CodedError('input/invalid', `${name} names no cloud: add clouds: [aws:eu-west-1]`);
}

async function runningStandby(client: Client, plan: string, cloud: CloudName) {
  const handle = client.workflow.getHandle(standbyWorkflowId(plan, cloud));
  const run = await handle.describe().catch(nullIfUnknown);
  return run?.status.name === 'RUNNING' ? handle : null;
}

/** Starts the standbys, or applies the plan to those that run. */
export async function keepStandbys(
  client: Client, { name: plan, clouds, repository, vms }: CloudPlan,
  { everyMs, maxCost }: Pick<StandbySettings, 'everyMs' | 'maxCost'>,
): Promise<void> {
  for (const cloud of clouds) {
    const settings: StandbySettings = {
      plan, cloud, repository, vms: vms.map(({ name }) => name), maxCost,
      everyMs: Math.max(everyMs, cloudTraits[providerOf(cloud)].writeIntervalMsMin),
    };
    await client.workflow.signalWithStart(keepStandbyType, {
      workflowId: standbyWorkflowId(plan, cloud), taskQueue: controlTaskQueue, args: [settings],
      signal: standbyMessages.configure, signalArgs: [settings],
      ...describeRun(keepStandbyType, settings), staticSummary: `standby of ${plan} in ${cloud}`,
    });
  }
}

export const readStandbys = (client: Client, { name, clouds }: CloudPlan): Promise<Standby[]> =>
  Promise.all(clouds.map(async (cloud) => {
    const handle = await runningStandby(client, name, cloud);
    return { cloud, vms: await handle?.query<StandbyVm[]>(standbyMessages.status) ?? null };
  }));

/** Returns when the standby disks are gone. */
export async function endStandbys(client: Client, { name, clouds }: CloudPlan): Promise<void> {
  await Promise.all(clouds.map(async (cloud) => {
    const handle = await runningStandby(client, name, cloud);
    await handle?.cancel();
    await handle?.result();
  }));
}
