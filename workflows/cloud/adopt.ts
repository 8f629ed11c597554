/** `cloud adopt` and `cloud release`. The mark at the provider outlasts the ledger's entry. */
import { CancellationScope } from '@temporalio/workflow';
import type { OfInstance } from '../../contracts/cloud/activities.ts';
import type { CloudVm } from '../../contracts/cloud/adapter.ts';
import type { CloudResults, OperationOf } from '../../contracts/cloud/operations.ts';
import { addressesOf } from '../../contracts/cloud/ownership.ts';
import { failureReport, type FailureReport } from '../../contracts/failures.ts';
import { followNames } from '../dns/follow-names.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { claim, readHolder, restoreHolder, unclaim } from './claims.ts';
import { forgetRun, listRuns } from './runs.ts';
import { cloudLedger, firstCloudSteps } from './steps.ts';

/** A move stops its source before its last check of the mark, so it sees a running VM's new one. */
function requireRunning({ id, power }: CloudVm, holder: string): void {
  if (power === 'running') return;
  throw codedFailure('cloud/claimed', `${id} is ${power}, so the cluster ${holder} may have moved `
    + 'it away; only if it is the current copy, start it with the provider\'s tools and repeat');
}

const takeoverWarning = (instance: string, holder: string): FailureReport => ({
  ...failureReport('cloud/claimed', `if the cluster ${holder} had already checked its mark, it can `
    + `still stop, start or delete ${instance}, and a start after you have moved the VM makes a `
    + 'second copy; revoke its cloud credentials'),
  remedy: 'Do that before you move the VM.',
});

const stoppedWarning = ({ id, power }: CloudVm): FailureReport => ({
  ...failureReport('vm/not-running', `${id} is ${power}; if it is the source that a move has left, `
    + 'starting or moving it makes a second copy'),
  remedy: 'Make sure that it is the current copy.',
});

/** The run whose record lets a plain sweep delete this VM. */
async function findSupersededRun({ cloud, instance }: OfInstance): Promise<string | null> {
  for (const { run } of (await listRuns(cloud)).filter(({ isSuperseded }) => isSuperseded)) {
    const resources = await firstCloudSteps.listResources({ cloud, run });
    if (resources.some(({ id }) => id === instance)) return run;
  }
  return null;
}

export async function adopt(
  { cloud, instance: id, vm, segment, takeFrom }: OperationOf<'adopt'>,
): Promise<CloudResults['adopt']> {
  const instance = await firstCloudSteps.describeInstance({ cloud, instance: id });
  const { instanceType, diskBytes, needs } = instance;
  const known = await cloudLedger.readCloudVm({ vm }).catch(() => null);
  const spec = known?.entry.spec
    ?? await cloudLedger.specifyAdoptedVm({ vm, needs, diskBytes, segment });
  const place = { cloud, instance: instance.id };
  const holder = await readHolder(place);
  const isTakeover = takeFrom !== undefined && holder === takeFrom;
  // Also before the claim, which would make the holder's move fail.
  if (isTakeover) requireRunning(instance, takeFrom);
  const superseded = await findSupersededRun(place);
  await CancellationScope.nonCancellable(async () => {
    await claim({ ...place, takeFrom });
    if (isTakeover) requireRunning(await firstCloudSteps.describeInstance(place), takeFrom);
    await cloudLedger.recordCloudEvent({
      kind: 'cloud-adopt', vm, spec,
      cloud: { ...place, instanceType, ...addressesOf(instance), run: null, guest: null },
    });
    if (superseded !== null) await forgetRun({ cloud, run: superseded });
  }).catch(async (error: unknown) => {
    if (holder !== null && !isTakeover) throw error;
    await CancellationScope.nonCancellable(() => restoreHolder(place, holder)).catch((cause) => {
      const { code, detail } = failureOf(error);
      throw codedFailure(code,
        `${detail}; ${instance.id} may keep the mark of this cluster: ${failureOf(cause).detail}`);
    });
    throw error;
  });
  const warnings = isTakeover ? [takeoverWarning(instance.id, takeFrom)]
    : instance.power === 'running' ? [] : [stoppedWarning(instance)];
  return { instance, warnings: [...warnings, ...await followNames(spec)] };
}

/** It also works while the cloud is out of reach, as before a recovery somewhere else. */
export async function release({ vm }: OperationOf<'release'>): Promise<CloudResults['release']> {
  const { entry: { epoch, cloud: residence } } = await cloudLedger.readCloudVm({ vm });
  if (residence === undefined) throw codedFailure('ownership/refused', `${vm} is in no cloud`);
  await cloudLedger.recordCloudEvent({ kind: 'cloud-release', vm, epoch });
  const { cloud, instance, run, launch } = residence;
  // Its user may rebuild or retag the VM, and its disks would then look like leftovers.
  if (run !== null && launch === undefined) await forgetRun({ cloud, run });
  const failure = launch === undefined ? await unclaim(residence).catch(failureOf) : undefined;
  return {
    cloud, instance, run, warnings: failure === undefined ? [] : [{
      ...failure, detail: `${instance} keeps the mark of this cluster: ${failure.detail}`,
      remedy: 'Another cluster needs `--take-from` to adopt it.',
    }],
  };
}
