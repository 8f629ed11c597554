/** Standby disks: a recovery plan's VMs, kept current in each of its clouds. */
import type { Client } from '@temporalio/client';
import { providerOf } from '../../contracts/cloud/places.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import {
  keepStandbyType, standbyMessages, standbyWorkflowId,
} from '../../contracts/cloud/standby.ts';
import type { StandbySettings, StandbyVm } from '../../contracts/cloud/standby.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { describeRun } from '../../contracts/run-description.ts';
import type { RecoveryPlan } from '../../contracts/replication/plan.ts';
import type { ClientContext } from '../context.ts';
import { durationText, readDurationMs } from '../parse.ts';
import type { Duration } from '../parse.ts';
import { readRecoveryPlan, type PlanSource } from '../restore/plan-file.ts';

export interface Standby {
  readonly cloud: CloudName;
  /** Null if no standby is kept there. */
  readonly vms: readonly StandbyVm[] | null;
}

/** Each method takes a recovery plan or its path. */
export interface Standbys {
  /** Starts the standbys, or applies the plan to those that run. `every` defaults to a minute. */
  start(plan: PlanSource, options?: { readonly every?: Duration }): Promise<readonly CloudName[]>;
  get(plan: PlanSource): Promise<readonly Standby[]>;
  /** Deletes the standby disks, and returns when they are gone. */
  stop(plan: PlanSource): Promise<readonly CloudName[]>;
}

function readPlan(source: PlanSource): RecoveryPlan & { readonly clouds: readonly CloudName[] } {
  const { clouds = [], ...plan } = readRecoveryPlan(source);
  if (clouds.length > 0) return { ...plan, clouds };
  const name = typeof source === 'string' ? source : 'the plan';
  throw new CodedError('input/invalid', `${name} names no cloud: add clouds: [aws:eu-west-1]`);
}

async function runningStandby(client: Client, plan: string, cloud: CloudName) {
  const handle = client.workflow.getHandle(standbyWorkflowId(plan, cloud));
  const run = await handle.describe().catch((error: Error) => {
    if (error.name === 'WorkflowNotFoundError') return null;
    throw error;
  });
  return run?.status.name === 'RUNNING' ? handle : null;
}

export const standbysOf = ({ backend, optionName }: ClientContext): Standbys => ({
  start: async (source, { every = '1min' } = {}) => {
    const { name: plan, clouds, repository, vms } = readPlan(source);
    const everyMs =
      readDurationMs({ text: durationText(every), option: optionName('every'), bareUnit: 's' });
    const client = await backend.temporal();
    for (const cloud of clouds) {
      const settings: StandbySettings = {
        plan, cloud, repository, vms: vms.map(({ name }) => name),
        everyMs: Math.max(everyMs, cloudTraits[providerOf(cloud)].writeIntervalMsMin),
      };
      await client.workflow.signalWithStart(keepStandbyType, {
        workflowId: standbyWorkflowId(plan, cloud), taskQueue: controlTaskQueue, args: [settings],
        signal: standbyMessages.configure, signalArgs: [settings],
        ...describeRun(keepStandbyType, settings), staticSummary: `standby of ${plan} in ${cloud}`,
      });
    }
    return clouds;
  },
  get: async (source) => {
    const { name, clouds } = readPlan(source);
    const client = await backend.temporal();
    return Promise.all(clouds.map(async (cloud) => ({ cloud, vms: await (await runningStandby(
      client, name, cloud))?.query<StandbyVm[]>(standbyMessages.status) ?? null })));
  },
  stop: async (source) => {
    const { name, clouds } = readPlan(source);
    const client = await backend.temporal();
    await Promise.all(clouds.map(async (cloud) => {
      const handle = await runningStandby(client, name, cloud);
      await handle?.cancel();
      await handle?.result();
    }));
    return clouds;
  },
});
