/**
 * Signals from a migration to its evacuation, which let the next migration prepare in time so that
 * the link is never idle. They are hints: a failed signal only delays the next migration.
 */
import {
  CancellationScope, deprecatePatch, getExternalWorkflowHandle, workflowInfo,
} from '@temporalio/workflow';
import { evacuationMessages } from '../../contracts/evacuation.ts';
import { patches } from '../patches.ts';
import { waitingSteps } from '../step-options.ts';
import { mayNotifyWithinLimit } from './event-limit.ts';
import type { MigrationRun } from './migration-run.ts';

/** The next migration prepares while others copy, so it takes longer than this one did. */
const slowdownFactor = 1.5;

function evacuationOf(run: MigrationRun, patch: string): string | null {
  const { parent } = workflowInfo();
  if (parent === undefined || run.input.isRelayed === true) return null;
  if (run.hasEventLimit && !mayNotifyWithinLimit()) return null;
  deprecatePatch(patch);
  return parent.workflowId;
}

const signal = (evacuation: string, name: string, { input }: MigrationRun): void =>
  void getExternalWorkflowHandle(evacuation).signal(name, input.vm).catch(() => undefined);

/** Signals that the VM runs on the target. */
export function notifySwitchover(run: MigrationRun): void {
  const evacuation = evacuationOf(run, patches.tellsHandOver);
  if (evacuation !== null) signal(evacuation, evacuationMessages.handedOver, run);
}

/** Signals, once, when the time left is about what the next migration needs to prepare. */
export function notifyEnding(run: MigrationRun): void {
  run.background.ending ??= CancellationScope.nonCancellable(async () => {
    const evacuation = evacuationOf(run, patches.tellsEnding);
    if (evacuation === null) return;
    const { step } = run;
    const leftMs = (Date.now() - workflowInfo().startTime.getTime()) * slowdownFactor;
    if (await waitingSteps(step.source, run.remainingMs).awaitEnding({ ...step, leftMs })) {
      signal(evacuation, evacuationMessages.ending, run);
    }
  }).catch(() => { delete run.background.ending; });
}
