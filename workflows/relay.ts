/**
 * Running a request as a child workflow under its canonical id. The sweep, the CLI and Temporal's
 * one-run-per-id rule all rely on that id, but a Schedule or a user may choose any other. Their
 * workflow then only relays: updates and cancellation go to the child, and its outcome comes back.
 */
import { WorkflowExecutionAlreadyStartedError } from '@temporalio/common';
import {
  CancellationScope, ChildWorkflowFailure, getExternalWorkflowHandle, isCancellation,
  ParentClosePolicy, patched, setDefaultUpdateHandler, startChild, TerminatedFailure, workflowInfo,
} from '@temporalio/workflow';
import type { ChildWorkflowOptions } from '@temporalio/workflow';
import { controlTaskQueue } from '../contracts/identity.ts';
import { timing } from '../contracts/limits.ts';
import { outcomeInFailure } from '../contracts/run-end.ts';
import { codedFailure, rethrowCoded } from './failure-of.ts';
import { patches } from './patches.ts';
import { controlSteps, forwardingSteps } from './step-options.ts';

export const isForeignId = (canonicalId: string): boolean =>
  workflowInfo().workflowId !== canonicalId && patched(patches.relaysForeignIds);

/** Forwards every update to that workflow. */
export function forwardUpdatesTo(workflowId: string): void {
  setDefaultUpdateHandler((name, ...args) =>
    forwardingSteps.forwardUpdate({ workflowId, name, args }).catch(rethrowCoded));
}

/**
 * Runs a public workflow as a child and returns its outcome, even if the child ends as Failed or
 * Canceled. Returns null if the id is taken. By default, terminating the parent cancels the child.
 */
export async function runChild<Outcome>(
  type: string,
  options: ChildWorkflowOptions & { readonly workflowId: string; readonly args: [object] },
): Promise<Outcome | null> {
  const { workflowId } = options;
  const start = () => startChild<(input: object) => Promise<Outcome>>(type, {
    taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
    parentClosePolicy: ParentClosePolicy.REQUEST_CANCEL, ...options,
  });
  try {
    if (!CancellationScope.current().cancellable || !patched(patches.cancelsLatestRun)) {
      return await (await start()).result();
    }
    const child = await CancellationScope.nonCancellable(start);
    return await cancellingLatestRun(workflowId, child.result());
  } catch (error) {
    if (error instanceof WorkflowExecutionAlreadyStartedError) return null;
    if (!(error instanceof ChildWorkflowFailure)) throw error;
    if (error.cause instanceof TerminatedFailure) {
      throw codedFailure('migration/cancelled', `${workflowId} was terminated`);
    }
    const outcome = isCancellation(error)
      ? await CancellationScope.nonCancellable(() => controlSteps.awaitOutcome({ workflowId }))
      : outcomeInFailure(error.cause);
    if (outcome === null) throw error;
    return outcome as Outcome;
  }
}

/** Passes a cancellation on by id: the SDK would cancel only the child's first run. */
function cancellingLatestRun<Result>(workflowId: string, result: Promise<Result>): Promise<Result> {
  let hasEnded = false;
  CancellationScope.current().cancelRequested.catch(async () => {
    if (hasEnded) return;
    // This fails only if the child has ended meanwhile.
    await CancellationScope.nonCancellable(() => getExternalWorkflowHandle(workflowId).cancel())
      .catch(() => undefined);
  });
  return result.finally(() => { hasEnded = true; });
}
