/** Starts a VM on the host that owns it. */
import { setWorkflowOptions } from '@temporalio/workflow';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { LifecycleOutcome, VmInput } from '../../contracts/vm-lifecycle.ts';
import { parseStartVmInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, hostSteps } from '../step-options.ts';
import { runOnEdge } from './edge-command.ts';
import { LifecycleRun } from './lifecycle-run.ts';

/** Workflow `startVm`, id `start/<vm>/<request>`. A VM that already runs is a success. */
export function startVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseStartVmInput, run: start, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, startVm);

async function start({ vm }: VmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'start');
  return run.outcomeOf(async () => {
    const { host, epoch, desired, edge } = await controlSteps.locate({ vm });
    run.enter('record', host);
    if (edge) return runOnEdge({ vm, host, command: 'start', desired: 'running' });
    if (desired === 'stopped') {
      run.undo.push('desire stopped', async () => {
        await controlSteps.desire({ vm, desired: 'stopped' });
      });
      await controlSteps.desire({ vm, desired: 'running' });
    }
    run.enter('start');
    return { host, ...(await hostSteps(host).startVm({ version: 1, vm, epoch })) };
  });
}
