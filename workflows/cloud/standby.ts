/**
 * Workflow `keepStandby`: uploads the changes of a plan's VMs to a cloud, so that a drill or a
 * recovery there sends only the last few. Cancelling it deletes the disks.
 */
import {
  CancellationScope, condition, continueAsNew, defineQuery, defineSignal, getExternalWorkflowHandle,
  isCancellation, patched, setCurrentDetails, setHandler, setWorkflowOptions, workflowInfo,
} from '@temporalio/workflow';
import { standbyMessages, standbyRun } from '../../contracts/cloud/standby.ts';
import type { StandbyLoan, StandbySettings, StandbyVm } from '../../contracts/cloud/standby.ts';
import { throwIfCancelled } from '../late-cancel.ts';
import { patches } from '../patches.ts';
import { borrow, endLoan, lent } from './cloud-disks.ts';
import { recordRun, removeRun } from './runs.ts';
import { isBackingOff, prune, runOf, update, updateAll } from './standby-update.ts';
import type { StandbyRow, StandbyState } from './standby-update.ts';
import { cloudLedger, cloudSteps } from './steps.ts';

const configure = defineSignal<[StandbySettings]>(standbyMessages.configure);
const status = defineQuery<readonly StandbyVm[]>(standbyMessages.status);

/** A loan whose borrower was terminated ends by itself. */
const loanMsMax = 24 * 3_600_000;

type Request = StandbyLoan & { readonly loan: StandbyState['loans'][number] };

function problemOf({ pruneFailure }: StandbyState, row: StandbyRow): StandbyVm['failure'] {
  const { failure } = row;
  if (failure === null) {
    return pruneFailure
      ? { ...pruneFailure, detail: `replaced disks stay: ${pruneFailure.detail}` } : null;
  }
  if (!isBackingOff(row)) return failure;
  const time = new Date(row.failed!.retryAtMs).toISOString();
  return { ...failure, detail: `paused until ${time} or \`standby start\`: ${failure.detail}` };
}

const statusOf = (state: StandbyState): StandbyVm[] =>
  state.vms.map((row) => ({ vm: row.vm, current: row.current, failure: problemOf(state, row) }));

/** Returns the queue of requests for disks. */
function listen(state: StandbyState): Request[] {
  const requests: Request[] = [];
  setHandler(status, () => statusOf(state));
  setHandler(configure, (settings) => {
    state.settings = settings;
    // The operator may have changed the prices, or mended the account.
    delete state.account;
    for (const row of state.vms) delete row.failed;
  });
  setHandler(borrow, (request) => {
    const loan = { borrower: request.borrower, untilMs: Date.now() + loanMsMax };
    requests.push({ ...request, loan });
    state.loans.push(loan);
  });
  setHandler(endLoan, (id) => { state.loans = state.loans.filter((one) => one.borrower !== id); });
  return requests;
}

async function lend(state: StandbyState, { vm, point, borrower, loan }: Request): Promise<void> {
  const row = await update(state, vm, async () => point);
  if (patched(patches.boundsStandbys)) loan.disks = row.current?.disks.map(({ id }) => id) ?? [];
  await getExternalWorkflowHandle(borrower).signal(lent, row).catch(() => undefined);
}

async function serve(state: StandbyState, requests: Request[]): Promise<void> {
  while (requests.length > 0 || !workflowInfo().continueAsNewSuggested) {
    const request = requests.shift();
    if (request === undefined) {
      await updateAll(state);
      await prune(state);
      setCurrentDetails(statusOf(state).map(({ vm, current, failure }) => `- \`${vm}\`: ${
        failure?.detail ?? `as of ${new Date(current?.takenAtMs ?? 0).toISOString()}`}`)
        .join('\n'));
      await condition(() => requests.length > 0, state.settings.everyMs);
    } else {
      await lend(state, request);
      if (requests.length === 0) await condition(() => requests.length > 0, state.settings.everyMs);
    }
  }
}

async function removeDisks(state: StandbyState): Promise<void> {
  const { cloud, run } = runOf(state);
  const current = state.vms.flatMap((row) => row.current ?? []);
  if (state.run === undefined && patched(patches.recordsCloudRuns)) {
    // Another cluster may have disks in the same run.
    const resources = [...state.obsolete, ...current.flatMap(({ disks }) => disks)];
    await cloudSteps.removeResources({ cloud, resources });
  } else {
    await removeRun({ cloud, run });
  }
  for (const { point: { repository, vm } } of current) {
    await cloudSteps.releasePoints({ repository, run, vm });
  }
}

export async function keepStandby(
  { carried, ...settings }: StandbySettings & { readonly carried?: StandbyState },
): Promise<void> {
  const state = carried ?? { settings, vms: [], obsolete: [], loans: [] };
  const requests = listen(state);
  try {
    if (carried === undefined && patched(patches.recordsCloudRuns)) {
      state.run = standbyRun(settings, await cloudLedger.readClusterId());
      await recordRun(runOf(state));
    }
    await serve(state, requests);
    throwIfCancelled();
  } catch (error) {
    if (!isCancellation(error)) throw error;
    return CancellationScope.nonCancellable(() => removeDisks(state));
  }
  await continueAsNew<typeof keepStandby>({ ...state.settings, carried: state });
}
// It never ends, so a pin would keep an old worker for ever.
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, keepStandby);
