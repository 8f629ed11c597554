/** Deletes a VM: stops it, then removes its ledger entry, then its files. */
import { setWorkflowOptions } from '@temporalio/workflow';
import { CodedError } from '../../contracts/failures.ts';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { DeleteVmInput, LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { parseDeleteVmInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, hostSteps } from '../step-options.ts';
import { runOnEdge } from './edge-command.ts';
import { LifecycleRun } from './lifecycle-run.ts';

/**
 * Workflow `deleteVm`, id `delete/<vm>/<request>`. It has no compensations: files that it leaves
 * are set aside when another VM takes the name.
 */
export function deleteVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseDeleteVmInput, run: remove, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, deleteVm);

async function remove({ vm, destroyed = false }: DeleteVmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'delete');
  return run.outcomeOf(async () => {
    const { host: owner, edge, project } = await controlSteps.locate({ vm });
    const owned = project === undefined ? {} : { project };
    run.enter('record', owner);
    if (destroyed && edge?.isAbsent !== true) {
      throw new CodedError('input/invalid',
        `${owner} is not an absent edge host; delete ${vm} without declaring it destroyed`);
    }
    if (edge && !destroyed) {
      const reached = await runOnEdge({ vm, host: owner, command: 'delete', desired: 'stopped' });
      return { ...reached, ...owned };
    }
    // The VM may have migrated since it was located.
    const { host, epoch, createdAtMs } = await controlSteps.desire({ vm, desired: 'stopped' });
    const step = { version: 1, vm, epoch, createdAtMs } as const;
    run.enter('stop', host);
    if (!destroyed) await hostSteps(host).stopVm({ ...step, graceMs: 0 });
    run.enter('delete');
    await controlSteps.deleteEntry({ vm, epoch });
    if (!destroyed) await hostSteps(host).destroyVmFiles(step);
    return { host, runState: 'absent', epoch: 0, incarnation: null, ...owned };
  });
}
