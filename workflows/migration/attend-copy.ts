/**
 * Waits for a copy activity. Meanwhile it polls the progress for Temporal's UI, and continues as
 * new when that is due. The session belongs to the source's runner, so the next run joins it and
 * nothing is copied twice.
 */
import { CancellationScope, condition, sleep, workflowInfo } from '@temporalio/workflow';
import { pollIntervalMs } from '../policy/intervals.ts';
import { commandSteps } from '../step-options.ts';
import { restorePause } from './commands.ts';
import { mayPollWithinLimit } from './event-limit.ts';
import type { MigrationRun } from './migration-run.ts';
import { notifyEnding } from './notify-evacuation.ts';
import { continueInNewRun } from './resume.ts';

export function attendCopy<Result>(
  run: MigrationRun, copy: () => Promise<Result>,
): Promise<Result> {
  return run.interruptible(async () => {
    const watchers = new CancellationScope({ cancellable: true });
    const polling = watchers.run(() => pollProgress(run)).catch(() => undefined);
    notifyEnding(run);
    const copied = copy();
    restorePause(run);
    try {
      const isDue = watchers.run(() => condition(() => run.needsNewRun))
        .then(() => true, () => false);
      if (await Promise.race([copied.then(() => false), isDue])) await continueInNewRun(run);
      return await copied;
    } finally {
      watchers.cancel();
      await polling;
    }
  });
}

async function pollProgress(run: MigrationRun): Promise<void> {
  const { step } = run;
  for (let count = 0; !run.hasEventLimit || mayPollWithinLimit(count); count += 1) {
    await sleep(pollIntervalMs(Date.now() - workflowInfo().startTime.getTime()));
    // A failed poll only leaves the UI behind; the copy activity reports what matters.
    const progress = await commandSteps(step.source).peekSession(step).catch(() => null);
    if (progress !== null) run.showProgress(progress);
  }
}
