/** Day-two operations on a VM: a new spec, a reboot, and its logs. */
import { patched, setWorkflowOptions } from '@temporalio/workflow';
import {
  editObstacle, withoutConversion, type EditPlan, type EditVmInput,
} from '../../contracts/guest/edit.ts';
import { restartReasons, specDifferences } from '../../contracts/guest/spec-versions.ts';
import type { HostName } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type {
  LifecycleOutcome, StopVmInput, VmInput, VmStep,
} from '../../contracts/vm-lifecycle.ts';
import {
  parseEditVmInput, parseReadVmLogsInput, parseRebootVmInput,
} from '../../contracts/workflow-input.ts';
import { withFollowedNames } from '../dns/follow-names.ts';
import { codedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, conversionSteps, creationSteps, hostSteps } from '../step-options.ts';
import { addedImages, findImages } from './find-images.ts';
import { LifecycleRun, type Reached } from './lifecycle-run.ts';
import { inspectImages } from './resolve-spec.ts';
import { shutDown } from './shut-down.ts';

/** Workflow `editVm`, id `edit/<vm>/<request>`. A refused edit changes nothing. */
export function editVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseEditVmInput, run: edit, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, editVm);

/** Workflow `rebootVm`, id `reboot/<vm>/<request>`. The guest gets a new QEMU process. */
export function rebootVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseRebootVmInput, run: reboot, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, rebootVm);

/** Workflow `readVmLogs`, id `logs/<vm>/<request>`. */
export function readVmLogs(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseReadVmLogsInput, run: logs, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, readVmLogs);

/** Stops the VM for `work`, and starts it again even if that fails or is cancelled. */
export async function whileStopped(
  run: LifecycleRun, { vm, graceMs }: StopVmInput,
  work?: (place: { host: HostName; epoch: number }) => Promise<void>,
): Promise<Reached> {
  const start = async (): Promise<Reached> => {
    const { host, epoch } = await controlSteps.desire({ vm, desired: 'running' });
    run.enter('start', host);
    return { host, ...await hostSteps(host).startVm({ version: 1, vm, epoch }) };
  };
  const { host, epoch } = await controlSteps.desire({ vm, desired: 'stopped' });
  let hasStarted = false;
  run.undo.push('start', async () => {
    // A later step may have failed because somebody stopped the VM.
    if (!hasStarted || !patched(patches.restartsOnce)) await start();
  });
  run.enter('stop', host);
  const { warnings } = await shutDown(host, { vm, epoch, graceMs });
  await work?.({ host, epoch });
  const started = await start();
  hasStarted = true;
  return warnings ? { ...started, warnings: [...warnings, ...started.warnings ?? []] } : started;
}

/** If encrypting fails, the ledger gets `plain`. Otherwise each start would begin it again. */
async function convert(
  run: LifecycleRun, host: HostName, step: VmStep, plain: Pick<EditPlan, 'spec' | 'specVersion'>,
): Promise<void> {
  try {
    await conversionSteps(host).applyEdit(step);
  } catch (error) {
    run.undo.push('undo the encryption', async () => {
      const { vm } = step;
      // Somebody may have started the VM meanwhile, which also raises its epoch.
      await controlSteps.desire({ vm, desired: 'stopped' });
      await creationSteps(host).prepareEdit({ ...step, spec: plain.spec });
      const { epoch } = await controlSteps.locate({ vm });
      await controlSteps.commitEdit({ version: 1, vm, epoch, ...plain });
    });
    throw error;
  }
}

async function edit(input: EditVmInput): Promise<LifecycleOutcome> {
  const { vm, changes } = input;
  const run = new LifecycleRun(vm, 'edit');
  return run.outcomeOf(async () => {
    const plan = await controlSteps.planEdit({ vm, changes });
    const { host, epoch, specVersion, request } = plan;
    run.enter('host', host);
    const imageSources = await findImages(addedImages(plan.spec, request), host, plan.imageHosts);
    const images = await inspectImages(request, host, false, imageSources);
    const spec = completeSpec(request, plan.defaults, images);
    const discardDisks = plan.spec.disks.map(({ name }) => name).filter((name) =>
      input.discardDisks?.includes(name) && !spec.disks.some((disk) => disk.name === name));
    const obstacle = editObstacle(plan.spec, spec, discardDisks);
    if (obstacle !== null) throw codedFailure('input/invalid', `${vm}: ${obstacle}`);
    const reasons = plan.isRunning ? restartReasons(plan.spec, spec) : [];
    if (reasons.length > 0 && !input.restart) {
      throw codedFailure('input/invalid',
        `${reasons.join(', ')} needs a restart of ${vm}: add --restart, or stop it first`);
    }
    const isLive = plan.isRunning && reasons.length === 0;
    const step = { version: 1, vm, epoch } as const;
    const mode = isLive ? 'live' : discardDisks.length > 0 && 'discard';
    run.undo.push('applyEdit', () => creationSteps(host).applyEdit({ ...step, discardDisks }));
    await creationSteps(host).prepareEdit({ ...step, spec, imageSources });
    const commit = async (place: { host: HostName; epoch: number }): Promise<void> => {
      await controlSteps.commitEdit(
        { ...step, epoch: place.epoch, spec, specVersion, ...(mode && { mode }) });
      const apply = { ...step, epoch: place.epoch, discardDisks };
      if (spec.encrypted && !plan.spec.encrypted) {
        await convert(run, place.host, apply,
          { spec: withoutConversion(spec, plan.spec), specVersion: specVersion + 1 });
      } else await creationSteps(place.host).applyEdit(apply);
    };
    const made = { changes: specDifferences(plan.spec, spec) };
    if (reasons.length === 0) await commit(plan);
    const reached: Reached = reasons.length > 0 ? await whileStopped(run, input, commit)
      : { host, epoch, runState: isLive ? 'running' : 'stopped', incarnation: null };
    // The last name is removed at once, too.
    return withFollowedNames(spec.names ? spec : plan.spec, { ...reached, ...made });
  });
}

async function reboot(input: StopVmInput): Promise<LifecycleOutcome> {
  const { vm } = input;
  const run = new LifecycleRun(vm, 'reboot');
  return run.outcomeOf(async () => {
    const { desired, edge } = await controlSteps.locate({ vm });
    if (desired === 'stopped') throw codedFailure('vm/not-running', vm);
    if (edge) throw codedFailure('input/invalid', `${vm} is on an edge host: stop it and start it`);
    return whileStopped(run, input);
  });
}

async function logs({ vm }: VmInput): Promise<LifecycleOutcome> {
  const run = new LifecycleRun(vm, 'logs');
  return run.outcomeOf(async () => {
    const { host, epoch } = await controlSteps.locate({ vm });
    run.enter('host', host);
    return { host, epoch, ...await hostSteps(host).readVmLogs({ version: 1, vm, epoch }) };
  });
}
