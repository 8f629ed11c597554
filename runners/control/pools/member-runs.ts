/** The lifecycle workflows that carry out the phases of members. */
import type { Client } from '@temporalio/client';
import { firingOf } from '../../../client/temporal/schedules.ts';
import { identityOf, withExpectedVm } from '../../../contracts/api/expected-vm.ts';
import { failureReport } from '../../../contracts/failures.ts';
import { lifecycleWorkflowId, requestId, vmName } from '../../../contracts/identity.ts';
import type { VmRequest } from '../../../contracts/input/vm-request.ts';
import type { Member, MemberPhase } from '../../../contracts/pools/pool.ts';
import type { MemberRun } from '../../../contracts/pools/reconciliation.ts';
import { createVmType, deleteVmType, stopVmType } from '../../../contracts/vm-lifecycle.ts';
import { entryOfMember, type Draft, type RunState } from './observation.ts';

const steps: { readonly [Phase in MemberPhase]?: ['create' | 'stop' | 'delete', string] } = {
  creating: ['create', createVmType], stopping: ['stop', stopVmType],
  deleting: ['delete', deleteVmType],
};

/** The id follows from the stored state, so a repeated pass finds the same run. */
function runOf({ vm, phase, token, sinceMs }: Member) {
  const [step, request] = [steps[phase], requestId(`pool-${token}-${sinceMs.toString(36)}`)];
  return step
    && { type: step[1], request, workflowId: lifecycleWorkflowId(step[0], vmName(vm), request) };
}

export async function readRuns(
  client: Client, members: readonly Member[],
): Promise<Map<string, RunState>> {
  const runs = new Map<string, RunState>();
  for (const member of members) {
    const { workflowId } = runOf(member) ?? {};
    if (workflowId === undefined) continue;
    const { outcome, failure } = await firingOf(client, { workflowId, startedAtMs: 0 });
    runs.set(member.vm, outcome === 'expired' ? 'absent'
      : outcome === 'running' || outcome === 'completed' ? outcome
        : failure ?? failureReport('internal', `${workflowId} was ${outcome}`));
  }
  return runs;
}

export const dueRuns = (
  { seen, state }: Draft, specOf: (member: Member) => VmRequest,
): MemberRun[] => state.members.flatMap((member): MemberRun[] => {
  const [run, entry] = [runOf(member), entryOfMember(seen, member)];
  const isDue = member.sinceMs === seen.nowMs || seen.runs.get(member.vm) === 'absent';
  if (run === undefined || !isDue || seen.pool.mode === 'paused') return [];
  const { request, ...named } = run;
  const input = { request, throwOnFailure: true };
  if (member.phase === 'creating') {
    return member.revision !== state.revision ? []
      : [{ ...named, args: [{ ...input, spec: specOf(member) }] }];
  }
  // However late the run starts, it treats any other VM of the name as absent.
  return entry === undefined || seen.silentHosts.has(entry.owner) ? []
    : [{ ...named, args: withExpectedVm([{ ...input, vm: member.vm }], identityOf(entry)) }];
});
