/**
 * Resolves a damaged VM as the operator chose: it resumes as it is, or cold-boots from the target's
 * disk. The migration is then settled and the source's memory image deleted.
 */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { StepInput } from '../../contracts/migration.ts';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { LifecycleOutcome, ResolveVmInput } from '../../contracts/vm-lifecycle.ts';
import { parseResolveVmInput } from '../../contracts/workflow-input.ts';
import { codedFailure } from '../failure-of.ts';
import { endOpenMigration } from '../migration/finish-migration.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, hostSteps } from '../step-options.ts';
import { LifecycleRun } from './lifecycle-run.ts';

/** Workflow `resolveVm`, id `resolve/<vm>/<request>`. */
export function resolveVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseResolveVmInput, run: resolve, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, resolveVm);

async function resolve({ vm, choice }: ResolveVmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'resolve');
  return run.outcomeOf(async () => {
    const open = await controlSteps.readOpenMigration({ vm });
    if (open === null || !open.started) {
      const detail = `no migration of ${vm} waits for a decision`;
      throw codedFailure('migration/unknown', detail);
    }
    const { migration, source, target } = open;
    const step: StepInput = { version: 1, migration, vm, source, target, epoch: open.epoch - 1 };
    run.enter('start', target);
    const reached = await hostSteps(target).resolveDamage({ ...step, choice });
    run.enter('record');
    await endOpenMigration(open, `resolved: ${choice}`);
    return { host: target, ...reached };
  });
}
