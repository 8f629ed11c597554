/** The Temporal Schedule of a pool. The control worker copies it to the ledger, as any other. */
import type { Client } from '@temporalio/client';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { poolScheduleId, reconcilePoolType } from '../../contracts/pools/reconciliation.ts';
import { describeRun } from '../../contracts/run-description.ts';
import { isTemporalError } from '../temporal/errors.ts';

/** The longest pause between two runs. */
const everyMs = 30_000;

export async function schedulePool({ schedule }: Client, name: string): Promise<void> {
  await schedule.create({
    scheduleId: poolScheduleId(name), spec: { intervals: [{ every: everyMs }] },
    policies: { overlap: 'SKIP', catchupWindow: 2 * everyMs }, state: { triggerImmediately: true },
    action: {
      type: 'startWorkflow', workflowType: reconcilePoolType, workflowId: `pool/${name}`,
      args: [{ name }], taskQueue: controlTaskQueue,
      workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      ...describeRun(reconcilePoolType, { name }), staticSummary: `pool ${name}`,
    },
  }).catch((error: unknown) => {
    if (!isTemporalError(error, 'ScheduleAlreadyRunning')) throw error;
  });
}

export async function unschedulePool({ schedule }: Client, name: string): Promise<void> {
  await schedule.getHandle(poolScheduleId(name)).delete().catch((error: unknown) => {
    if (!isTemporalError(error, 'ScheduleNotFoundError')) throw error;
  });
}
