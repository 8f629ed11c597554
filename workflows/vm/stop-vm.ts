/** Stops a VM on the host that owns it. */
import { setWorkflowOptions } from '@temporalio/workflow';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { LifecycleOutcome, StopVmInput } from '../../contracts/vm-lifecycle.ts';
import { parseStopVmInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps } from '../step-options.ts';
import { runOnEdge } from './edge-command.ts';
import { LifecycleRun } from './lifecycle-run.ts';
import { shutDown } from './shut-down.ts';

/**
 * Workflow `stopVm`, id `stop/<vm>/<request>`. It has no compensations: the desired state stays in
 * the ledger, and an unreachable runner applies it when it returns.
 */
export function stopVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseStopVmInput, run: stop, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, stopVm);

async function stop({ vm, graceMs }: StopVmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'stop');
  return run.outcomeOf(async () => {
    const { host: owner, edge } = await controlSteps.locate({ vm });
    run.enter('record', owner);
    if (edge) return runOnEdge({ vm, host: owner, command: 'stop', desired: 'stopped', graceMs });
    // The VM may have migrated since it was located.
    const { host, epoch } = await controlSteps.desire({ vm, desired: 'stopped' });
    run.enter('stop', host);
    const stopped = await shutDown(host, { vm, epoch, graceMs });
    return { host, runState: 'stopped', epoch, incarnation: null, ...stopped };
  });
}
