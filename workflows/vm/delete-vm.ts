/** Deletes a VM: stops it, then removes its ledger entry, then its files. */
import { setWorkflowOptions } from '@temporalio/workflow';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { LifecycleOutcome, VmInput } from '../../contracts/vm-lifecycle.ts';
import { parseDeleteVmInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, hostSteps } from '../step-options.ts';
import { LifecycleRun } from './lifecycle-run.ts';

/**
 * Workflow `deleteVm`, id `delete/<vm>/<request>`. It has no compensations: the runner removes the
 * files of any VM that the ledger has deleted.
 */
export function deleteVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseDeleteVmInput, run: remove, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, deleteVm);

async function remove({ vm }: VmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'delete');
  return run.outcomeOf(async () => {
    run.enter('record', (await controlSteps.locate({ vm })).host);
    // The VM may have migrated since it was located.
    const { host, epoch } = await controlSteps.desire({ vm, desired: 'stopped' });
    const step = { version: 1, vm, epoch } as const;
    run.enter('stop', host);
    await hostSteps(host).stopVm({ ...step, graceMs: 0 });
    run.enter('delete');
    await controlSteps.deleteEntry({ vm, epoch });
    await hostSteps(host).destroyVmFiles(step);
    return { host, runState: 'absent', epoch: 0, incarnation: null };
  });
}
