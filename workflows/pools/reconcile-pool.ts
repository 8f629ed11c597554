/** Repeats the check of one pool. The state is in the ledger, so a run may end at any point. */
import { WorkflowExecutionAlreadyStartedError } from '@temporalio/common';
import {
  proxyActivities, setCurrentDetails, setWorkflowOptions, sleep, startChild, workflowInfo,
} from '@temporalio/workflow';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { MemberRun, PoolActivities } from '../../contracts/pools/reconciliation.ts';
import { isScheduled } from '../search-attributes.ts';
import { hostDefaults } from '../step-options.ts';

/** About an hour of a steady pool. A run for each pass would bury the users' runs in the UI. */
const eventCountMax = 1_500;

const steps = proxyActivities<PoolActivities>({
  taskQueue: controlTaskQueue, heartbeatTimeout: 10_000, startToCloseTimeout: '10 minutes',
  retry: { ...hostDefaults.retry, maximumInterval: 30_000 },
});

/** Later passes read the outcome, so a slow creation does not keep a dead member in DNS. */
async function start({ type, workflowId, args }: MemberRun): Promise<void> {
  await startChild(type, {
    workflowId, args: [...args], workflowIdReusePolicy: 'REJECT_DUPLICATE',
    parentClosePolicy: 'ABANDON', cancellationType: 'ABANDON',
    workflowTaskTimeout: timing.workflowTaskTimeoutMs,
  }).catch((error: unknown) => {
    if (!(error instanceof WorkflowExecutionAlreadyStartedError)) throw error;
  });
}

/** Workflow `reconcilePool`. When a run ends, the pool's schedule starts the next. */
export async function reconcilePool(input: { readonly name: string }): Promise<string> {
  for (;;) {
    const { runs, summary, details, waitMs } = await steps.checkPool(input);
    setCurrentDetails(details);
    for (const run of runs) await start(run);
    const { historyLength, continueAsNewSuggested } = workflowInfo();
    const isFull = historyLength > eventCountMax || continueAsNewSuggested;
    if (waitMs === null || isFull || !isScheduled()) return summary;
    await sleep(waitMs, { summary });
  }
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, reconcilePool);
