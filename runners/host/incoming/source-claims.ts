/** What a target does not take on trust in a source's description of a VM. Pure. */
import { CodedError } from '../../../contracts/failures.ts';
import type { StepInput } from '../../../contracts/migration.ts';
import type { RunningVm, VmSpec } from '../../../contracts/runner.ts';

/** The name chooses the VM's directory and baseline. */
export function requireSameVm({ vm, source }: StepInput, running: RunningVm): void {
  if (running.name === vm) return;
  throw new CodedError('preflight/layout', `${source} has described another VM than ${vm}`);
}

/** The ledger decides whose pages the VM may reuse, and a source cannot drop its firewall. */
export const withIsolationOf = <Vm extends RunningVm | VmSpec>(spec: VmSpec, described: Vm): Vm =>
  ({ ...described, pageGroup: spec.pageGroup, firewall: spec.firewall ?? described.firewall });
