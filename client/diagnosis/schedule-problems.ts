/** Finds schedules that fail, or that outlived their VM, without describing each of thousands. */
import type { Client } from '@temporalio/client';
import type { VmEntry } from '../../contracts/ownership.ts';
import { actionOfWorkflow, type ScheduledAction } from '../scheduled-actions.ts';
import type { NewSchedule } from '../temporal/schedules.ts';

export interface ScheduleProblem {
  readonly name: string;
  readonly action: ScheduledAction;
  readonly problem: string;
}

const idsPerQuery = 200;

/** Temporal's list lags by a few seconds. */
async function listed(client: Client) {
  const schedules = [];
  for await (const { scheduleId: name, memo, state, info, ...one } of client.schedule.list()) {
    const action = actionOfWorkflow(one.action?.workflowType);
    if (action === undefined) continue;
    schedules.push({
      name, action, paused: state.paused, madeFor: memo?.['madeFor'] as NewSchedule['madeFor'],
      latest: info.recentActions.at(-1)?.action.workflow.workflowId,
    });
  }
  return schedules.sort((a, b) => a.name.localeCompare(b.name));
}

async function failedAmong(client: Client, workflowIds: readonly string[]): Promise<Set<string>> {
  const failed = new Set<string>();
  for (let at = 0; at < workflowIds.length; at += idsPerQuery) {
    const ids = workflowIds.slice(at, at + idsPerQuery).map((id) => JSON.stringify(id)).join();
    const query =
      `WorkflowId IN (${ids}) AND ExecutionStatus IN ("Failed","TimedOut","Terminated")`;
    for await (const { workflowId } of client.workflow.list({ query })) failed.add(workflowId);
  }
  return failed;
}

export async function scheduleProblems(
  client: Client, vms: readonly Pick<VmEntry, 'vm' | 'createdAtMs'>[],
): Promise<ScheduleProblem[]> {
  const active = (await listed(client)).filter(({ paused }) => !paused);
  const failed = await failedAmong(client, active.flatMap(({ latest }) => latest ?? []));
  const created = new Map<string, number>(vms.map(({ vm, createdAtMs = 0 }) => [vm, createdAtMs]));
  return active.flatMap(({ name, action, madeFor, latest = '' }) => {
    if (madeFor !== undefined && created.get(madeFor.vm) !== madeFor.createdAtMs) {
      const { vm } = madeFor;
      return { name, action, problem: created.has(vm)
        ? `it was made for an earlier ${vm}; delete it, and create it again if you need it`
        : `${vm} is deleted` };
    }
    return failed.has(latest) ? { name, action, problem: 'its latest firing failed' } : [];
  });
}

/** The schedules that migrate or back up whichever VM has this name. */
export async function schedulesNaming(client: Client, vm: string): Promise<string[]> {
  const names = [];
  for (const { name, action, madeFor } of await listed(client)) {
    if (action !== 'migrate' && action !== 'backup') continue;
    // Release 0.2.0 and Temporal's own tools write no memo.
    const named = madeFor ?? (await client.schedule.getHandle(name).describe()).action.args?.[0];
    if ((named as { readonly vm?: unknown } | undefined)?.vm === vm) names.push(name);
  }
  return names;
}
