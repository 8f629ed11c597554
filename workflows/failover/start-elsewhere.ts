/**
 * The steps shared by `failoverHost` and `failoverSite`: start the affected VMs on other hosts, in
 * order and several at a time. Each VM gets a `failoverVm` child, which proposes the change of
 * owner to the ledger.
 */
import {
  CancellationScope, condition, defineQuery, ParentClosePolicy, setCurrentDetails, setHandler,
} from '@temporalio/workflow';
import { nonRetryableCodes } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { hostFailoverMessages } from '../../contracts/host-failover.ts';
import type {
  FailoverOutcome, FailoverStatus, GoneVms, HostFailoverPolicy, HostFailoverRow, OfHost, OfSite,
} from '../../contracts/host-failover.ts';
import { failoverRequest, lifecycleWorkflowId } from '../../contracts/identity.ts';
import { failoverVmType } from '../../contracts/vm-lifecycle.ts';
import type { FailoverVmInput, LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { failureOf } from '../failure-of.ts';
import { hostFailoverDetails } from '../policy/host-failover-details.ts';
import {
  endOf, isStarting, nameOf, nextRow, outcomeOf, plannedRows, rowAfterStart,
} from '../policy/host-failover-plan.ts';
import type { RunsElsewhere } from '../policy/host-failover-plan.ts';
import { runChild } from '../relay.ts';
import { failoverSteps } from '../step-options.ts';

type Mutable<T> = { -readonly [K in keyof T]: T[K] };
const statusQuery = defineQuery<FailoverStatus>(hostFailoverMessages.status);

export interface StartElsewhere<Of> {
  readonly of: Of;
  readonly policy: HostFailoverPolicy;
  /** Passed on to the children. */
  readonly throwOnFailure: boolean;
  /** Reads the affected VMs. Throws if the host or site is still alive. */
  readonly survey: () => Promise<GoneVms>;
}

/** Returns when every VM that can start has started or failed. */
export async function startElsewhere<Of extends OfHost | OfSite>(
  request: StartElsewhere<Of>,
): Promise<FailoverOutcome & Of> {
  const { of, policy, survey } = request;
  const status: Mutable<FailoverStatus> = {
    version: 1, policy, rows: [], startedAtMs: Date.now(), outcome: null,
  };
  setHandler(statusQuery, () => ({ ...of, ...status }));
  const show = (): void => setCurrentDetails(hostFailoverDetails({ ...of, ...status }));
  const change = (rows: readonly HostFailoverRow[]): void => {
    status.rows = rows;
    show();
  };
  const failure = await survey()
    .then((gone) => change(plannedRows(nameOf(of), gone, policy)))
    .then(() => startAll(status, request, change))
    .then(() => null, failureOf);
  // What has begun ends, also after a cancel.
  await CancellationScope.nonCancellable(() => condition(() => !status.rows.some(isStarting)));
  const outcome = outcomeOf(status, failure, Date.now());
  status.rows = outcome.rows;
  status.outcome = outcome;
  show();
  return { ...of, ...outcome };
}

/** Starts every VM that can start; skips those that depend on a VM that does not run. */
async function startAll(
  status: Mutable<FailoverStatus>, request: StartElsewhere<OfHost | OfSite>,
  change: (rows: readonly HostFailoverRow[]) => void,
): Promise<void> {
  for (;;) {
    await condition(() => nextRow(status) !== null || !status.rows.some(isStarting));
    const row = nextRow(status);
    if (row === null) return;
    const begun: HostFailoverRow = { ...row, state: 'starting', startedAtMs: Date.now() };
    const put = (next: HostFailoverRow): void =>
      change(status.rows.map((one) => (one.vm === row.vm ? next : one)));
    put(begun);
    void CancellationScope.nonCancellable(async () => {
      const end = await startOne(begun, request).catch(failureOf);
      put(rowAfterStart(begun, end, Date.now()));
    });
  }
}

/**
 * Runs `failoverVm`, or reads from the ledger the result of a run that is already in progress.
 * Returns where the VM runs, or why it does not.
 */
async function startOne(
  { vm, epoch, target }: HostFailoverRow,
  { of, policy: { fenceProof }, throwOnFailure }: StartElsewhere<OfHost | OfSite>,
): Promise<RunsElsewhere | FailureReport> {
  const request = failoverRequest(epoch);
  for (;;) {
    const outcome = await runChild<LifecycleOutcome>(failoverVmType, {
      workflowId: lifecycleWorkflowId('failover', vm, request),
      args: [{
        version: 1, vm, epoch, request, to: target, fenceProof, throwOnFailure,
        ...(fenceProof === null || !('host' in of) ? {} : { fencedHost: of.host }),
      } satisfies FailoverVmInput],
      workflowIdReusePolicy: 'ALLOW_DUPLICATE',
      // Terminating the parent leaves the VMs' failovers to end by themselves.
      parentClosePolicy: ParentClosePolicy.ABANDON,
      staticSummary: `failover ${vm}`,
    });
    if (outcome !== null) return endOf(outcome);
    try {
      const { host } = await failoverSteps.findStarted({ vm, epoch });
      return { host };
    } catch (error) {
      // The others' run may have failed meanwhile; then the next one is ours.
      if (nonRetryableCodes.includes(failureOf(error).code)) throw error;
    }
  }
}
