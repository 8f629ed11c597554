/** `cloud sweep`: deletes the runs that this cluster has recorded and nothing uses any more. */
import { isCancellation, patched } from '@temporalio/workflow';
import { isCaptureRun } from '../../contracts/cloud/activities.ts';
import { uploadKinds } from '../../contracts/cloud/adapter.ts';
import type { CloudResource, PreparedVm } from '../../contracts/cloud/adapter.ts';
import type { CloudResults, OperationOf, SweptRun } from '../../contracts/cloud/operations.ts';
import type { RunRecord } from '../../contracts/cloud/runs.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { codedFailure, failureOf, ReportedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { claim, readHolder } from './claims.ts';
import { undoAbandoned } from './end-move.ts';
import type { MovingVm } from './end-move.ts';
import { discardCopies, listRuns, removeRun } from './runs.ts';
import { cloudLedger, cloudSteps, firstCloudSteps } from './steps.ts';

type Request = OperationOf<'sweep'>;

interface Found extends Omit<SweptRun, 'keptFor'> {
  readonly record: RunRecord | undefined;
  readonly user: string | undefined;
  readonly isSettled: boolean;
}

/** A released VM, or one that a restored ledger has forgotten, may be in production. */
function productionVms({ run, resources, record }: Found): CloudResource[] {
  const hasOnlyCopies = /^(drill|verify)-/.test(run) || record?.abandonedLaunch !== undefined;
  const hasOnlyExporters = record !== undefined && isCaptureRun(run);
  return hasOnlyCopies || hasOnlyExporters ? [] : resources.filter(({ kind }) => kind === 'vm');
}

/** Read in this order, a run that starts or settles meanwhile is never taken for unused. */
async function findRuns({ cloud, run: named }: Request): Promise<Found[]> {
  const owned = await firstCloudSteps.listResources({ cloud });
  const records = await listRuns(cloud);
  const runs = [...new Set([...owned, ...records].map(({ run }) => run))]
    .filter((run) => run === (named ?? run));
  const { users, settled = [], adopted = [] } = await cloudLedger.findRunUsers({ runs });
  return runs.map((run) => {
    const record = records.find((one) => one.run === run);
    const resources = owned.filter((resource) => resource.run === run);
    const managed = adopted.find((one) =>
      one.cloud === cloud && resources.some(({ id }) => id === one.instance));
    return {
      run, record, resources,
      user: users[run] ?? (managed && `the VM ${managed.vm}`)
        ?? (record?.isActive ? `the workflow ${record.workflow}` : undefined),
      isSettled: settled.includes(run) && !record?.isActive,
    };
  });
}

async function reasonToKeep(
  found: Found, request: Request, cluster: string | undefined,
): Promise<string | null> {
  const [{ run, record, user }, vms] = [found, productionVms(found)];
  if (user !== undefined) return user;
  let mayBeInUse = vms.length > 0 && !record?.isSuperseded;
  for (const { id: instance } of vms) {
    const holder = await readHolder({ cloud: request.cloud, instance });
    if (holder === null || holder === request.takeFrom) mayBeInUse = true;
    else if (holder !== cluster) return `the cluster ${holder}`;
  }
  if (request.run !== undefined) return null;
  const isUnrecorded =
    patched(patches.recordsCloudRuns) ? record === undefined : run.startsWith('recover-');
  const doubt = mayBeInUse ? 'a VM that the ledger does not know'
    : isUnrecorded ? 'another cluster, a released VM or an earlier release' : null;
  return doubt && `${doubt}; --run ${run} deletes it`;
}

async function remove(found: Found, { cloud, takeFrom }: Request): Promise<void> {
  for (const { id: instance } of productionVms(found)) await claim({ cloud, instance, takeFrom });
  const launch = found.record?.abandonedLaunch;
  if (launch !== undefined) {
    await cloudSteps.revokeInstance({ cloud, prepared: JSON.parse(launch) as PreparedVm });
  }
  await removeRun({ cloud, run: found.run }, found.record?.preparedFrom);
}

async function removeSurplus(
  { run, record }: Found, uploads: readonly CloudResource[], { cloud }: Request,
): Promise<void> {
  if (uploads.length > 0) await cloudSteps.sweepRun({ cloud, run, keepVms: true });
  if (record?.preparedFrom?.length) await discardCopies({ cloud, run }, record.preparedFrom);
}

async function undoIfAbandoned(vm: VmName): Promise<void> {
  const { entry, isAbandoned } = await cloudLedger.readCloudVm({ vm });
  if (!isAbandoned) return;
  const { isRunning, failures } = await undoAbandoned(entry as MovingVm, { kind: 'ask-once' });
  if (isRunning || failures[0] === undefined) return;
  if (patched(patches.recordsCloudRuns)) throw new ReportedFailure(failures[0]);
}

export async function sweep(request: Request): Promise<CloudResults['sweep']> {
  const { cloud, dryRun } = request;
  const failures: FailureReport[] = [];
  // What cannot be removed must not keep the rest billed.
  const note = (subject: string) => (error: unknown): void => {
    if (isCancellation(error) || !patched(patches.recordsCloudRuns)) throw error;
    const failure = failureOf(error);
    failures.push({ ...failure, detail: `${subject}: ${failure.detail}` });
  };
  const { abandoned } = await cloudLedger.findRunUsers({ runs: [] });
  for (const vm of dryRun ? [] : abandoned) await undoIfAbandoned(vm).catch(note(vm));
  const cluster = patched(patches.claimsCloudVms) ? await cloudLedger.readClusterId() : undefined;
  const runs: SweptRun[] = [];
  for (const found of await findRuns(request)) {
    const { run, resources } = found;
    const keptFor = await reasonToKeep(found, request, cluster).catch((error: unknown) => {
      note(run)(error);
      return `a VM whose mark cannot be read (${failureOf(error).detail})`;
    });
    const surplus = resources.filter(({ kind }) => found.isSettled && uploadKinds.includes(kind));
    if (resources.length > 0) runs.push({ run, resources, keptFor, surplus });
    if (dryRun) continue;
    if (keptFor === null) await remove(found, request).catch(note(run));
    else if (found.isSettled) await removeSurplus(found, surplus, request).catch(note(run));
  }
  if (failures[0] !== undefined && !dryRun) {
    throw codedFailure(failures[0].code,
      `${failures.map(({ detail }) => detail).join('; ')}; the rest was swept`);
  }
  const unproven = patched(patches.recordsCloudRuns)
    ? await firstCloudSteps.listUnproven({ cloud, run: request.run }) : [];
  return { runs, undone: abandoned, unproven };
}
