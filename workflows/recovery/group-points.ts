/**
 * The common points of a consistency group; runners/host/recovery/replication/group-cut.ts has the
 * rule.
 */
import {
  continueAsNew, ParentClosePolicy, setCurrentDetails, setWorkflowOptions, sleep, startChild, uuid4,
  WorkflowIdReusePolicy,
} from '@temporalio/workflow';
import { groupPointsId } from '../../contracts/recovery/protection.ts';
import type { GroupStep, ProtectedVm } from '../../contracts/recovery/protection.ts';
import { failureOf } from '../failure-of.ts';
import { throwIfCancelled } from '../late-cancel.ts';
import { policySteps, promptSteps } from './protection-steps.ts';

const everyMs = 60_000;
/** After a failure the next try comes sooner, at first. */
const retryMs = 2_000;
/** Activities of one run; each takes six history events. */
const stepCountMax = 600;

/** Starts the group's workflow unless it is running. */
export async function keepGroupPoints(group: string): Promise<void> {
  await startChild(groupPoints, {
    workflowId: groupPointsId(group), args: [{ group }], staticSummary: `points of group ${group}`,
    parentClosePolicy: ParentClosePolicy.ABANDON,
    workflowIdReusePolicy: WorkflowIdReusePolicy.ALLOW_DUPLICATE,
  }).catch((error: unknown) => {
    if ((error as Error).name !== 'WorkflowExecutionAlreadyStartedError') throw error;
  });
}

async function takeSet(group: string, members: readonly ProtectedVm[]): Promise<void> {
  const names = members.map(({ protection }) => protection.id);
  const set = { id: `${group}-${uuid4()}`, members: names };
  const all = (step: GroupStep['step']): Promise<unknown> => Promise.all(members.map(
    ({ vm, host }) => promptSteps(host, everyMs).stepGroupPoint({ vm, set, step })));
  await all('prepare');
  await all('cut');
  await all('release');
}

/** Workflow `groupPoints`, id `group-points/<group>`. It ends when the group has no members. */
export async function groupPoints({ group }: { readonly group: string }): Promise<void> {
  let setAtMs = Date.now();
  for (let [stepCount, failedCount] = [0, 0]; stepCount < stepCountMax; stepCount += 1) {
    try {
      const members = await policySteps.listProtected({ group });
      if (members.length === 0) return;
      const running = members.filter(({ desired }) => desired === 'running');
      stepCount += 3 * running.length;
      // Without sets of its own, a sole member would be recovered to an ever older one.
      if (running.length > 1 || (running.length === 1 && Date.now() - setAtMs >= everyMs)) {
        await takeSet(group, running);
        setAtMs = Date.now();
      }
      failedCount = running.length > 1 ? 0 : failedCount + 1;
      setCurrentDetails(`${running.length} running members at ${new Date().toISOString()}`);
    } catch (error) {
      const { code, detail } = failureOf(error);
      if (code === 'migration/cancelled') throw error;
      failedCount += 1;
      setCurrentDetails(`the last set is incomplete: ${code}: ${detail}`);
    }
    await sleep(failedCount === 0 ? everyMs : Math.min(everyMs, retryMs * failedCount));
  }
  throwIfCancelled();
  await continueAsNew<typeof groupPoints>({ group });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, groupPoints);
