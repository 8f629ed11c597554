/**
 * Independent work on many VMs, in child workflows that keep each history small. Slow work goes on
 * in its child after the parent has ended, so that a schedule's next firing is not skipped for it.
 */
import {
  condition, defineSignal, getExternalWorkflowHandle, ParentClosePolicy, setHandler, sleep,
  startChild, Trigger, workflowInfo,
} from '@temporalio/workflow';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { batchSummary } from '../../contracts/run-description.ts';

export interface BatchOutcome<Result> {
  readonly results: readonly Result[];
  /** The VMs whose work has not ended. */
  readonly running: readonly string[];
}

const roomPauseMs = { first: 5_000, max: 1_800_000 };
const movedOn = defineSignal<[BatchOutcome<unknown>]>('batchMovedOn');

export const batchIdOf = (vms: readonly string[]): string =>
  `vm-batch/${workflowInfo().runId}/${vms[0]}`;

/** The parent's side. It runs one batch at a time. */
export async function runBatch<Result>(
  type: string, input: { readonly vms: readonly string[]; readonly repository?: string },
): Promise<BatchOutcome<Result>> {
  const early = new Trigger<BatchOutcome<unknown>>();
  setHandler(movedOn, (outcome) => early.resolve(outcome));
  const child = await startChild(type, {
    workflowId: batchIdOf(input.vms), args: [input],
    taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
    parentClosePolicy: ParentClosePolicy.ABANDON,
    staticSummary: batchSummary(input.vms),
  });
  return await Promise.race([child.result(), early]) as BatchOutcome<Result>;
}

interface BatchWork<Vm, Result> {
  readonly laneCount: number;
  /** After this time a lane takes the next VM, and leaves the work running. */
  readonly waitMsMax: number;
  /** Returns a failure as its result. After `no-room` the lane waits, and tries the VM again. */
  readonly work: (vm: Vm) => Promise<Result | 'no-room'>;
}

/** The child's side. */
export async function workOnBatch<Vm extends string, Result>(
  vms: readonly Vm[], { laneCount, waitMsMax, work }: BatchWork<Vm, Result>,
): Promise<BatchOutcome<Result>> {
  const [waiting, running] = [vms.values(), new Set<string>()];
  const results: Result[] = [];
  const workOn = async (vm: Vm, leave: () => void): Promise<void> => {
    running.add(vm);
    for (let pauseMs = roomPauseMs.first; ; pauseMs = Math.min(2 * pauseMs, roomPauseMs.max)) {
      let hasEnded = false;
      const attempt = work(vm).finally(() => { hasEnded = true; });
      if (!await condition(() => hasEnded, waitMsMax)) leave();
      const result = await attempt;
      if (result !== 'no-room') {
        results.push(result);
        running.delete(vm);
        return;
      }
      await sleep(pauseMs);
    }
  };
  await Promise.all(Array.from({ length: laneCount }, async () => {
    for (const vm of waiting) {
      await new Promise<void>((leave, fail) => void workOn(vm, leave).then(leave, fail));
    }
  }));
  const { parent } = workflowInfo();
  if (running.size > 0 && parent !== undefined) {
    // The parent may have been terminated.
    await getExternalWorkflowHandle(parent.workflowId, parent.runId)
      .signal(movedOn, { results, running: [...running] }).catch(() => undefined);
  }
  await condition(() => running.size === 0);
  return { results, running: [] };
}
