/** A launch that goes on to the next instance type when the provider refuses one. */
import { CancellationScope, patched } from '@temporalio/workflow';
import type { CloudVm, PreparedVm, PrepareRequest } from '../../contracts/cloud/adapter.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import type { CloudRun } from '../../contracts/cloud/runs.ts';
import type { FailureCode } from '../../contracts/failures.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { cloudSteps } from './steps.ts';

/** The same request would fail again, but a new one may pass. */
const refusals: readonly FailureCode[] =
  ['cloud/capacity', 'cloud/quota', 'cloud/rejected', 'cloud/not-found'];

/** It cannot be cancelled, because the clean-up could miss a part that is still being created. */
export const prepareLaunch = (cloud: CloudName, request: PrepareRequest): Promise<PreparedVm> =>
  CancellationScope.nonCancellable(() => cloudSteps.prepareInstance({ cloud, ...request }));

/** The key changes too, because providers answer a known token with its failed VM. */
export const withType = (request: PrepareRequest, instanceType: string): PrepareRequest => ({
  ...request, instanceType, key: { ...request.key, name: `${request.key.name}/${instanceType}` },
});

/** For a run of one revoked launch. Its disks would be billed and count against the quota. */
export async function removeAllButPoints({ cloud, run }: CloudRun): Promise<void> {
  const listed = await cloudSteps.listResources({ cloud, run });
  const resources = listed.filter((one) => one.run === run && one.kind !== 'point');
  await cloudSteps.removeResources({ cloud, resources });
}

interface LaunchSteps {
  readonly launch: (prepared: PreparedVm) => Promise<CloudVm>;
  /** Revokes the failed launch, and prepares another. */
  readonly replace: (failed: PreparedVm, instanceType: string) => Promise<PreparedVm>;
}

/** If all types fail, it throws the last failure and leaves that launch to the caller. */
export async function launchAnyType(
  prepared: PreparedVm, [next, ...later]: readonly string[], steps: LaunchSteps,
): Promise<{ readonly prepared: PreparedVm; readonly instance: CloudVm }> {
  try {
    return { prepared, instance: await steps.launch(prepared) };
  } catch (error) {
    const isRefused = refusals.includes(failureOf(error).code);
    if (next === undefined || !isRefused || !patched(patches.replacesLaunches)) throw error;
    return launchAnyType(await steps.replace(prepared, next), later, steps);
  }
}
