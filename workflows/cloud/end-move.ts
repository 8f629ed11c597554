/**
 * The two ends of a cloud move. Both work from its ledger entry alone, so another workflow can end
 * a move whose own was terminated.
 */
import { CancellationScope, patched } from '@temporalio/workflow';
import { captureRunOf } from '../../contracts/cloud/activities.ts';
import type { PreparedVm } from '../../contracts/cloud/adapter.ts';
import type { CloudResults, OperationOf } from '../../contracts/cloud/operations.ts';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import type { CloudMove } from '../../contracts/cloud/ownership.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { CloudRun } from '../../contracts/cloud/runs.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { Compensations } from '../compensation.ts';
import { followNames } from '../dns/follow-names.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { hostSteps, restoreSteps } from '../step-options.ts';
import { claim, confirmSource, unclaim } from './claims.ts';
import { forgetRun, recordRun, removeRun } from './runs.ts';
import { cloudLedger, cloudSteps, firstCloudSteps, persist, readEntry } from './steps.ts';

/** An entry from while the move was open. */
export type MovingVm = VmEntry & { readonly cloudMove: CloudMove };
type WaitFor = (what: string) => void;

/** Queues the removal of the move's snapshots at the source and of its points. */
function removeStaging({ cloudMove: move, protection }: MovingVm, cleanUp: Compensations): void {
  const { from, run, repository } = move;
  cleanUp.push(`points in ${repository}`, () =>
    cloudSteps.releasePoints({ repository, run, vm: protection?.id ?? stagingBranch(run).vm }));
  if (!isCloudName(from)) return;
  cleanUp.push(`snapshots in ${from}`, () => removeRun({ cloud: from, run: captureRunOf(run) }));
}

/** How an undo learns that the target does not run and cannot start. */
type Confirmation =
  | { readonly kind: 'wait'; readonly waitFor: WaitFor }
  | { readonly kind: 'ask-once' }
  /** The operator's word. If it is wrong, the target runs, but never gets its network. */
  | { readonly kind: 'fence'; readonly fence: string };

const showWait = (how: Confirmation, what: string): void =>
  (how.kind === 'wait' ? how.waitFor(what) : undefined);

/** Returns null when the source may start, or a failure if an operator has ended the move. */
async function revokeTarget(
  { vm, epoch, cloudMove: { run, to, launch } }: MovingVm, how: Confirmation,
): Promise<FailureReport | null> {
  if (how.kind === 'fence') {
    if (isCloudName(to)) await recordRun({ cloud: to, run, abandonedLaunch: launch });
    return null;
  }
  const what = `${to} to confirm that the new VM is stopped`;
  const wayOn = `to go on without it: novacron cloud abandon ${vm} --fence HOW`;
  showWait(how, `${what}; ${wayOn}`);
  return persist(() => (isCloudName(to)
    ? firstCloudSteps.revokeInstance({ cloud: to, prepared: JSON.parse(launch!) as PreparedVm })
    : hostSteps(to).stopVm({ version: 1, vm, epoch, graceMs: 0 })), {
    isNeeded: async () => (await readEntry(vm))?.cloudMove?.run === run,
    onFailure: ({ code, detail }) => {
      const text = `${what} (${code}: ${detail}); ${wayOn}`;
      if (how.kind === 'ask-once' && patched(patches.endsCloudWaits)) {
        throw codedFailure(code, `its move needs ${text}`);
      }
      showWait(how, text);
    },
  });
}

/** Returns warnings. A cloud VM may get another public address when it starts. */
async function startSource(
  moving: MovingVm, { vm, epoch, spec }: VmEntry,
): Promise<readonly FailureReport[]> {
  const { cloud, cloudMove: { from, isSourceMarked } } = moving;
  if (!isCloudName(from)) {
    await restoreSteps(from).startVm({ version: 1, vm, epoch });
    return [];
  }
  const source = { cloud: from, instance: cloud!.instance };
  await (isSourceMarked ? confirmSource(moving) : claim(source, cloudSteps));
  await cloudSteps.startInstance(source);
  return followNames(spec);
}

/**
 * Gives the VM back to its source and removes what the move has created. Throws
 * ownership/refused, before it touches anything, if the ledger has settled the move.
 */
export async function undoMove(moving: MovingVm, how: Confirmation): Promise<{
  readonly isRunning: boolean; readonly failures: readonly FailureReport[];
}> {
  const { vm, cloudMove: { run, from, to, stage } } = moving;
  let entry = (await cloudLedger.recordCloudEvent({ kind: 'cloud-abort', vm, run }))!;
  const wasCommitted = entry.cloudMove?.run === run;
  if (wasCommitted) {
    const failure = await revokeTarget(entry as MovingVm, how);
    if (failure !== null) {
      const detail = `an operator has abandoned the new VM on ${to}: ${failure.detail}`;
      const isRunning = (await readEntry(vm))?.desired === 'running';
      return { isRunning, failures: [{ ...failure, detail }] };
    }
    entry = (await cloudLedger.recordCloudEvent(
      { kind: 'cloud-return', vm, run, ...(how.kind === 'fence' && { fence: how.fence }) }))!;
  }
  const cleanUp = new Compensations();
  let isRunning = entry.desired === 'running';
  let warnings: readonly FailureReport[] = [];
  // A repeated event may meet a later move, whose source and target must stay as they are.
  const isLatest = entry.cloudMove === undefined;
  if (isRunning && stage !== 'copying' && isLatest) {
    showWait(how, `the start of ${vm} on ${from}`);
    warnings = await startSource(moving, entry).catch((error: unknown) => {
      isRunning = false;
      cleanUp.note(`start on ${from}`, error);
      return [];
    });
  }
  showWait(how, 'the clean-up');
  removeStaging(moving, cleanUp);
  if (how.kind !== 'fence') {
    const step = { version: 1, vm, epoch: entry.epoch } as const;
    if (isCloudName(to)) cleanUp.push(to, () => removeRun({ cloud: to, run }));
    else if (wasCommitted && isLatest) cleanUp.push(to, () => hostSteps(to).destroyVmFiles(step));
  }
  return { isRunning, failures: [...warnings, ...await cleanUp.run()] };
}

/** Undoes a move that has lost its workflow, unless that could delete the only copy. */
export async function undoAbandoned(
  moving: MovingVm, how: Confirmation,
): ReturnType<typeof undoMove> {
  const { vm, cloudMove: { stage } } = moving;
  const source = stage !== 'revoking' && await confirmSource(moving).catch((error: unknown) => {
    if (failureOf(error).code !== 'cloud/claimed') throw error;
  });
  if (source !== 'deleted') return undoMove(moving, how);
  throw codedFailure('ownership/refused', 'the source of its terminated move was deleted, so the '
    + `move may have the only copy; to give that up: novacron cloud abandon ${vm} --fence HOW`);
}

/** `cloud abandon`: undoes a failed move without its target. */
export async function abandon(
  { vm, fence }: OperationOf<'abandon'>,
): Promise<CloudResults['abandon']> {
  const { entry, isAbandoned } = await cloudLedger.readCloudVm({ vm });
  const { cloudMove: move } = entry;
  if (move === undefined) throw codedFailure('ownership/refused', `${vm} has no open cloud move`);
  if (move.stage !== 'revoking' && !isAbandoned) {
    throw codedFailure('migration/open', `${move.migration} has not failed; cancel it first`);
  }
  const { isRunning, failures } = await CancellationScope.nonCancellable(
    () => undoMove(entry as MovingVm, { kind: 'fence', fence }));
  return { from: move.from, to: move.to, isRunning, warnings: failures };
}

async function removeSource(moving: MovingVm, run: CloudRun): Promise<void> {
  if (moving.cloudMove.isSourceMarked) {
    await recordRun({ ...run, isSuperseded: true });
    // An adoption from now on forgets that record itself.
    const { adopted = [] } = await cloudLedger.findRunUsers({ runs: [] });
    const { cloud, instance } = moving.cloud!;
    const isAdopted = adopted.some((one) => one.cloud === cloud && one.instance === instance);
    if (isAdopted) return forgetRun(run);
  }
  await confirmSource(moving);
  await removeRun(run);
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
    cleanUp.push(from, () => removeSource(moving, { cloud: from, run: sourceRun }));
  } else {
    cleanUp.push(`the mark in ${from}`, () => unclaim(cloud!));
  }
  waitFor(`the clean-up of ${from}`);
  return cleanUp.run();
}
