/** `cloud adopt` and `cloud release`. The mark at the provider outlasts the ledger's entry. */
import { CancellationScope } from '@temporalio/workflow';
import type { CloudResults, OperationOf } from '../../contracts/cloud/operations.ts';
import { addressesOf } from '../../contracts/cloud/ownership.ts';
import { followNames } from '../dns/follow-names.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { claim, readHolder, restoreHolder, unclaim } from './claims.ts';
import { forgetRun } from './runs.ts';
import { cloudLedger, firstCloudSteps } from './steps.ts';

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
  await CancellationScope.nonCancellable(async () => {
    await claim({ ...place, takeFrom });
    await cloudLedger.recordCloudEvent({
      kind: 'cloud-adopt', vm, spec,
      cloud: { ...place, instanceType, ...addressesOf(instance), run: null, guest: null },
    });
  }).catch(async (error: unknown) => {
    if (holder !== null && holder !== takeFrom) throw error;
    await CancellationScope.nonCancellable(() => restoreHolder(place, holder)).catch((cause) => {
      const { code, detail } = failureOf(error);
      throw codedFailure(code,
        `${detail}; ${instance.id} may keep the mark of this cluster: ${failureOf(cause).detail}`);
    });
    throw error;
  });
  return { instance, warnings: await followNames(spec) };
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
