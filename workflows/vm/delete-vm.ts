/** Deletes a VM: stops it, then removes its ledger entry, then its files. */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { LifecycleOutcome, VmInput } from '../../contracts/vm-lifecycle.ts';
import { LifecycleRun } from './lifecycle-run.ts';
import { controlSteps, hostSteps } from '../step-options.ts';

/**
 * Workflow `deleteVm`, id `delete/<vm>/<request>`. It has no compensations: the runner removes the
 * files of any VM that the ledger has deleted.
 */
export async function deleteVm({ vm }: VmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'delete');
  return run.outcomeOf(async () => {
    const { host, epoch } = await controlSteps.locate({ vm });
    const step = { version: 1, vm, epoch } as const;
    run.enter('stop', host);
    await controlSteps.desire({ vm, desired: 'stopped' });
    await hostSteps(host).stopVm({ ...step, graceMs: 0 });
    run.enter('delete');
    await controlSteps.deleteEntry({ vm, epoch });
    await hostSteps(host).destroyVmFiles(step);
    return { host, runState: 'absent', epoch: 0, incarnation: null };
  });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, deleteVm);
