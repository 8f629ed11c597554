/** A run is recorded before its first resource is made, and forgotten after its last is gone. */
import { patched, workflowInfo } from '@temporalio/workflow';
import type { CloudRun, RunRecord } from '../../contracts/cloud/runs.ts';
import { patches } from '../patches.ts';
import { cloudLedger, cloudSteps } from './steps.ts';

export async function recordRun(run: Omit<RunRecord, 'workflow'>): Promise<void> {
  if (!patched(patches.recordsCloudRuns)) return;
  await cloudLedger.recordRun({ ...run, workflow: workflowInfo().workflowId });
}

export const listRuns = async (cloud: CloudRun['cloud']) =>
  (patched(patches.recordsCloudRuns) ? cloudLedger.listRuns({ cloud }) : []);

type Points = NonNullable<RunRecord['preparedFrom']>;

async function releasePoints({ run }: CloudRun, points: Points): Promise<void> {
  for (const { repository, vm } of points) await cloudSteps.releasePoints({ repository, run, vm });
}

/** Deletes the prepared copies of a run that stays, and takes them off its record. */
export async function discardCopies(run: CloudRun, preparedFrom: Points): Promise<void> {
  await releasePoints(run, preparedFrom);
  await recordRun(run);
}

/** `cloud sweep` then deletes the run only if it is named. */
export async function forgetRun(run: CloudRun): Promise<void> {
  if (patched(patches.recordsCloudRuns)) await cloudLedger.forgetRun(run);
}

/** After a failure the record stays, so that `cloud sweep` can finish. */
export async function removeRun(run: CloudRun, preparedFrom: Points = []): Promise<void> {
  await cloudSteps.sweepRun(run);
  // Even an empty `await` would reorder the commands of an older history.
  if (preparedFrom.length > 0) await releasePoints(run, preparedFrom);
  await forgetRun(run);
}
