/** Creates a VM on a host: its ledger entry, its files and, if requested, its first start. */
import { patched, setWorkflowOptions } from '@temporalio/workflow';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { lifecycleRunEnd } from '../../contracts/run-end.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { CreateVmInput, LifecycleOutcome, VmLocation } from '../../contracts/vm-lifecycle.ts';
import { parseCreateVmInput } from '../../contracts/workflow-input.ts';
import { Compensations } from '../compensation.ts';
import { withFollowedNames } from '../dns/follow-names.ts';
import { patches } from '../patches.ts';
import { burstNewVm, untilRulesHold } from '../placement/choose-target.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, creationSteps, hostSteps } from '../step-options.ts';
import { runOnEdge } from './edge-command.ts';
import { LifecycleRun } from './lifecycle-run.ts';
import { resolveSpec } from './resolve-spec.ts';
import type { ResolvedVm } from './resolve-spec.ts';

/** Workflow `createVm`, id `create/<vm>/<request>`. A failed creation leaves nothing behind. */
export function createVm(raw: unknown): Promise<LifecycleOutcome> {
  return runPublic(raw, { parse: parseCreateVmInput, run: create, endOf: lifecycleRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, createVm);

/** Chooses the host and creates the ledger's entry. */
async function record(input: CreateVmInput): Promise<ResolvedVm & { location: VmLocation }> {
  const { recovery } = input;
  const resolved = patched(patches.resolvesSpec) ? await resolveSpec(input)
    : { spec: input.spec as VmSpec, host: input.host as HostName, isRepeat: false };
  const { spec, host } = resolved;
  return { ...resolved, location: await controlSteps.createEntry(
    { spec, host, ...(recovery === undefined ? {} : { recovery }) }) };
}

async function create(input: CreateVmInput): Promise<LifecycleOutcome> {
  const vm = input.spec.name as VmName;
  const run = new LifecycleRun(vm, 'create');
  return run.outcomeOf(async () => {
    run.enter('record', input.host ?? null);
    const { spec, host, isRepeat, bursts, location, imageSources = {}, ...images } =
      await untilRulesHold(input.host === undefined, () => record(input));
    const { epoch, edge, desired, createdAtMs } = location;
    // A repeated request that fails must not delete the VM that the first one created.
    const undo = isRepeat ? new Compensations() : run.undo;
    if (edge) {
      undo.push('delete', async () => {
        await runOnEdge({ vm, host, command: 'delete', desired: 'stopped' });
      });
      return runOnEdge(
        { vm, host, command: 'create', desired: input.start ? 'running' : desired, ...images });
    }
    const step = { version: 1, vm, epoch, createdAtMs } as const;
    // The files may go only after the ledger entry; compensations run in reverse order.
    undo.push('destroyVmFiles', () => hostSteps(host).destroyVmFiles(step));
    undo.push('deleteEntry', () => controlSteps.deleteEntry({ vm, epoch }));
    run.enter('host', host);
    const { warnings = [] } =
      await creationSteps(host).createVmFiles({ ...step, spec, imageSources }) ?? {};
    const created = { host, ...(warnings.length === 0 ? {} : { warnings }) };
    if (!input.start) return { ...created, runState: 'stopped', epoch, incarnation: null };
    run.enter('start');
    if (bursts === true && spec.placement?.burst !== undefined) {
      const moved = await burstNewVm(vm, spec.placement.burst);
      return { ...created, ...moved, runState: 'running', incarnation: null };
    }
    undo.push('stopVm', async () => void await hostSteps(host).stopVm({ ...step, graceMs: 0 }));
    undo.push('desire stopped', async () => {
      await controlSteps.desire({ vm, desired: 'stopped' });
    });
    await controlSteps.desire({ vm, desired: 'running' });
    const started = await hostSteps(host).startVm(step);
    return withFollowedNames(spec, { ...created, ...started,
      ...(started.warnings && { warnings: [...warnings, ...started.warnings] }) });
  });
}
