/**
 * The two ends of a cloud move. Both work from its ledger entry alone, so another workflow can end
 * a move whose own was terminated.
 */
import { captureRunOf } from '../../contracts/cloud/activities.ts';
import type { PreparedVm } from '../../contracts/cloud/adapter.ts';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import type { CloudMove } from '../../contracts/cloud/ownership.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { Compensations } from '../compensation.ts';
import { failureOf } from '../failure-of.ts';
import { hostSteps, restoreSteps } from '../step-options.ts';
import { cloudLedger, cloudSteps, persist } from './steps.ts';

/** An entry from while the move was open. */
export type MovingVm = VmEntry & { readonly cloudMove: CloudMove };
type WaitFor = (what: string) => void;

/** Queues the removal of the move's snapshots at the source and of its points. */
function removeStaging({ cloudMove: move, protection }: MovingVm, cleanUp: Compensations): void {
  const { from, run, repository } = move;
  cleanUp.push(`points in ${repository}`, () =>
    cloudSteps.releasePoints({ repository, run, vm: protection?.id ?? stagingBranch(run).vm }));
  if (!isCloudName(from)) return;
  cleanUp.push(`snapshots in ${from}`,
    () => cloudSteps.sweepRun({ cloud: from, run: captureRunOf(run) }));
}

/** Returns once the target does not run and cannot start. There is no safe way around it. */
async function revokeTarget(
  { vm, epoch, cloudMove: { to, launch } }: MovingVm, waitFor: WaitFor,
): Promise<void> {
  const what = `${to} to confirm that the new VM is stopped`;
  waitFor(what);
  await persist(() => (isCloudName(to)
    ? cloudSteps.revokeInstance({ cloud: to, prepared: JSON.parse(launch!) as PreparedVm })
    : hostSteps(to).stopVm({ version: 1, vm, epoch, graceMs: 0 })),
  ({ code, detail }) => waitFor(`${what} (${code}: ${detail})`));
}

/**
 * Gives the VM back to its source and removes what the move has created. Throws
 * ownership/refused, before it touches anything, if the ledger has settled the move.
 */
export async function undoMove(moving: MovingVm, waitFor: WaitFor): Promise<{
  readonly isRunning: boolean; readonly failures: readonly FailureReport[];
}> {
  const { vm, cloud, cloudMove: { run, from, to, stage } } = moving;
  let entry = (await cloudLedger.recordCloudEvent({ kind: 'cloud-abort', vm, run }))!;
  const wasCommitted = entry.cloudMove?.run === run;
  if (wasCommitted) {
    await revokeTarget(entry as MovingVm, waitFor);
    entry = (await cloudLedger.recordCloudEvent({ kind: 'cloud-return', vm, run }))!;
  }
  const step = { version: 1, vm, epoch: entry.epoch } as const;
  const cleanUp = new Compensations();
  let isRunning = entry.desired === 'running';
  // A repeated Abort may meet a later move, whose source must stay stopped.
  if (isRunning && stage !== 'copying' && entry.cloudMove === undefined) {
    waitFor(`the start of ${vm} on ${from}`);
    await (isCloudName(from) ? cloudSteps.startInstance({ cloud: from, instance: cloud!.instance })
      : restoreSteps(from).startVm(step)).catch((error: unknown) => {
      isRunning = false;
      cleanUp.note(`start on ${from}`, error);
    });
  }
  waitFor('the clean-up');
  removeStaging(moving, cleanUp);
  if (isCloudName(to)) cleanUp.push(to, () => cloudSteps.sweepRun({ cloud: to, run }));
  else if (wasCommitted) cleanUp.push(to, () => hostSteps(to).destroyVmFiles(step));
  return { isRunning, failures: await cleanUp.run() };
}

/** Removes the source of a settled move, and returns what could not be removed. */
export async function releaseSource(
  moving: MovingVm, waitFor: WaitFor,
): Promise<readonly FailureReport[]> {
  const { vm, epoch, cloud, cloudMove: { run, from, to } } = moving;
  const cleanUp = new Compensations();
  removeStaging(moving, cleanUp);
  if (isCloudName(to)) {
    cleanUp.push(`uploads in ${to}`, () => cloudSteps.sweepRun({ cloud: to, run, keepVms: true }));
  } else {
    waitFor(`the disks of ${vm} to fill`);
    // Until then the VM reads from the move's points, and the source is the only other copy.
    const failure = await restoreSteps(to).awaitFilled({ vm }).then(() => null, failureOf);
    if (failure !== null) return [failure];
  }
  const sourceRun = cloud?.run ?? null;
  if (!isCloudName(from)) {
    cleanUp.push(from, () => hostSteps(from).destroyVmFiles({ version: 1, vm, epoch }));
  } else if (sourceRun !== null) {
    cleanUp.push(from, () => cloudSteps.sweepRun({ cloud: from, run: sourceRun }));
  }
  waitFor(`the clean-up of ${from}`);
  return cleanUp.run();
}
