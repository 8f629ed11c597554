/** `vms`. Each life-cycle method waits, and throws an OutcomeError unless it completed. */
import type { SpecChanges } from '../../contracts/guest/edit.ts';
import type { SpecVersion } from '../../contracts/guest/spec-versions.ts';
import type { VmSpecInput } from '../../contracts/input/vm-request.ts';
import type { VmLogs } from '../../contracts/vm-lifecycle.ts';
import { completedStep, endOfStep } from '../lifecycle.ts';
import type { LifecycleRun, StepListeners, VmResult } from '../lifecycle.ts';
import type { Vm } from '../vms.ts';
import type { Operations, OptionsOf } from './bound.ts';

export type VmRequestOptions = OptionsOf<'startVm', 'vm'> & StepListeners;
export type CreateVmOptions = OptionsOf<'createVm', 'spec'> & StepListeners;
export type StopVmOptions = OptionsOf<'stopVm', 'vm'> & StepListeners;
export type EditVmOptions = OptionsOf<'editVm', 'vm' | 'changes'> & StepListeners;
export type FailoverVmOptions = OptionsOf<'failoverVm', 'vm'> & StepListeners;
export interface DeleteVmOptions extends VmRequestOptions {
  /** Its edge host is destroyed or wiped: forget the VM without waiting for that host. */
  readonly destroyed?: boolean | undefined;
}

const step = async <Input>(
  start: (input: Input) => Promise<LifecycleRun>,
  { onWaiting, onProgress, ...input }: NoInfer<Input> & StepListeners,
): Promise<VmResult> =>
  completedStep(await endOfStep(await start(input as Input), { onWaiting, onProgress }));

export type Vms = ReturnType<typeof vmsOf>;
export const vmsOf = (run: Operations) => ({
  /** Sorted by name. */
  list: (): Promise<readonly Vm[]> => run.listVms(),
  get: (vm: string): Promise<Vm> => run.getVm({ vm }),
  create: (spec: VmSpecInput, options?: CreateVmOptions): Promise<VmResult> =>
    step(run.createVm, { ...options, spec }),
  start: (vm: string, options?: VmRequestOptions): Promise<VmResult> =>
    step(run.startVm, { ...options, vm }),
  stop: (vm: string, options?: StopVmOptions): Promise<VmResult> =>
    step(run.stopVm, { ...options, vm }),
  /** With `grace: 0` this is a reset. */
  reboot: (vm: string, options?: StopVmOptions): Promise<VmResult> =>
    step(run.rebootVm, { ...options, vm }),
  /** Changes its spec, e.g. `{ memory: '4G', 'disks.root.size': '40G' }`. Null removes a field. */
  edit: (vm: string, changes: SpecChanges, options?: EditVmOptions): Promise<VmResult> =>
    step(run.editVm, { ...options, vm, changes }),
  /** The latest versions of its spec after the first, newest first. */
  history: (vm: string): Promise<readonly SpecVersion[]> => run.listSpecVersions({ vm }),
  /** The ends of its serial console and of QEMU's log. */
  logs: (vm: string): Promise<VmLogs> => run.getVmLogs({ vm }),
  /** Deletes a VM and its disks. */
  delete: (vm: string, { destroyed, ...options }: DeleteVmOptions = {}): Promise<VmResult> =>
    step(destroyed ? run.abandonVm : run.deleteVm, { ...options, vm }),
  /** Resolves a VM that a migration left damaged: resume it (`accept`) or boot it (`cold`). */
  resolve: (vm: string, options: OptionsOf<'resolveVm', 'vm'> & StepListeners): Promise<VmResult> =>
    step(run.resolveVm, { ...options, vm }),
  /** Restarts a VM with shared volumes on another host after its host has failed. */
  failover: (vm: string, options?: FailoverVmOptions): Promise<VmResult> =>
    step(run.failoverVm, { ...options, vm }),
});
