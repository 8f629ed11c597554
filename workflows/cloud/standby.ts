/**
 * Workflow `keepStandby`: uploads the changes of a plan's VMs to a cloud, so that a drill or a
 * recovery there sends only the last few. Cancelling it deletes the disks.
 */
import {
  CancellationScope, condition, continueAsNew, defineQuery, defineSignal, getExternalWorkflowHandle,
  isCancellation, setCurrentDetails, setHandler, setWorkflowOptions, workflowInfo,
} from '@temporalio/workflow';
import type { CopyCursor } from '../../contracts/cloud/activities.ts';
import type { DiskPoint } from '../../contracts/cloud/adapter.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import {
  standbyMessages, standbyRun, standbyWorkflowId,
} from '../../contracts/cloud/standby.ts';
import type { StandbyLoan, StandbySettings, StandbyVm } from '../../contracts/cloud/standby.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import { failureOf } from '../failure-of.ts';
import { requireResidency } from './recovery-steps.ts';
import { cloudSteps } from './steps.ts';

const configure = defineSignal<[StandbySettings]>(standbyMessages.configure);
const borrow = defineSignal<[StandbyLoan]>(standbyMessages.borrow);
const endLoan = defineSignal<[string]>(standbyMessages.endLoan);
const lent = defineSignal<[StandbyVm]>(standbyMessages.lent);

/** A loan whose borrower was terminated ends by itself. */
const loanMsMax = 24 * 3_600_000;
/** A borrower then uploads the disks itself. */
const lendingMsMax = 3_600_000;

async function upload(
  { cloud, run }: { readonly cloud: CloudName; readonly run: string },
  point: PointSource, parent: StandbyVm['current'],
): Promise<readonly DiskPoint[]> {
  // A standby reuses its run's name, and providers remember the tokens of deleted resources.
  const round = Date.now();
  for (let cursor: CopyCursor | null = null; ;) {
    const result = await cloudSteps.uploadDisks({
      cloud, run, round, point, parent, cursor, bandwidthBytesPerSecond: 0, bytesBefore: 0 });
    if (result.isDone) return result.cursor.disks;
    cursor = result.cursor as CopyCursor;
  }
}

interface StandbyState {
  settings: StandbySettings;
  vms: StandbyVm[];
  /** Replaced points, which are deleted once no loan is open. */
  obsolete: DiskPoint[];
  loans: { readonly borrower: string; readonly untilMs: number }[];
}

async function newestPoint(
  { cloud, repository }: StandbySettings, vm: VmName,
): Promise<StandbyLoan['point']> {
  const point = await cloudSteps.findNewest({ repository, vm });
  requireResidency(cloud, point.spec);
  return point;
}

async function update(
  state: StandbyState, vm: VmName, wanted?: StandbyLoan['point'],
): Promise<StandbyVm> {
  const { plan, cloud } = state.settings;
  let current = state.vms.find((one) => one.vm === vm)?.current ?? null;
  const failure = await (async () => {
    const { source: point, takenAtMs } = wanted ?? await newestPoint(state.settings, vm);
    const isSameBranch = (['repository', 'vm', 'branch'] as const)
      .every((key) => current?.point[key] === point[key]);
    if (isSameBranch && current?.point.sequence === point.sequence) return null;
    // After a failed upload the next one is a full copy, because its parent may be half written.
    const parent = isSameBranch && state.vms.find((one) => one.vm === vm)?.failure === null
      ? current : null;
    const disks = await upload({ cloud, run: standbyRun(plan, cloud) }, point, parent);
    state.obsolete.push(...current?.disks ?? []);
    current = { point, takenAtMs, disks };
    return null;
  })().catch((error: unknown) => {
    if (isCancellation(error)) throw error;
    return failureOf(error);
  });
  const row = { vm, current, failure };
  state.vms = [...state.vms.filter((one) => one.vm !== vm), row];
  return row;
}

async function prune(state: StandbyState): Promise<void> {
  const { cloud, vms } = state.settings;
  const dropped = state.vms.filter(({ vm }) => !vms.includes(vm));
  state.vms = state.vms.filter((one) => !dropped.includes(one));
  state.obsolete.push(...dropped.flatMap(({ current }) => current?.disks ?? []));
  state.loans = state.loans.filter(({ untilMs }) => untilMs > Date.now());
  if (state.loans.length > 0 || state.obsolete.length === 0) return;
  await cloudSteps.removeResources({ cloud, resources: state.obsolete })
    .then(() => { state.obsolete = []; }, () => undefined);
}

async function serve(state: StandbyState): Promise<void> {
  const requests: StandbyLoan[] = [];
  setHandler(defineQuery<readonly StandbyVm[]>(standbyMessages.status), () => state.vms);
  setHandler(configure, (settings) => { state.settings = settings; });
  setHandler(borrow, (loan) => {
    requests.push(loan);
    state.loans.push({ borrower: loan.borrower, untilMs: Date.now() + loanMsMax });
  });
  setHandler(endLoan, (id) => { state.loans = state.loans.filter((one) => one.borrower !== id); });
  while (requests.length > 0 || !workflowInfo().continueAsNewSuggested) {
    const loan = requests.shift();
    if (loan === undefined) {
      await Promise.all(state.settings.vms.map((vm) => update(state, vm)));
      await prune(state);
      setCurrentDetails(state.vms.map(({ vm, current, failure }) => `- \`${vm}\`: ${failure?.detail
        ?? `as of ${new Date(current?.takenAtMs ?? 0).toISOString()}`}`).join('\n'));
      await condition(() => requests.length > 0, state.settings.everyMs);
    } else {
      const row = await update(state, loan.vm, loan.point);
      await getExternalWorkflowHandle(loan.borrower).signal(lent, row).catch(() => undefined);
      if (requests.length === 0) await condition(() => requests.length > 0, state.settings.everyMs);
    }
  }
}

export async function keepStandby(
  { carried, ...settings }: StandbySettings & { readonly carried?: StandbyState },
): Promise<void> {
  const state = carried ?? { settings, vms: [], obsolete: [], loans: [] };
  try {
    await serve(state);
  } catch (error) {
    if (!isCancellation(error)) throw error;
    const run = standbyRun(settings.plan, settings.cloud);
    return CancellationScope.nonCancellable(() =>
      removeRun(settings.cloud, run, state.vms.flatMap(({ current }) => current?.point ?? [])));
  }
  await continueAsNew<typeof keepStandby>({ ...state.settings, carried: state });
}
// It never ends, so a pin would keep an old worker for ever.
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, keepStandby);

async function removeRun(cloud: CloudName, run: string, points: readonly PointSource[]) {
  await cloudSteps.sweepRun({ cloud, run });
  for (const { repository, vm } of points) await cloudSteps.releasePoints({ repository, run, vm });
}

/** Brings points into a cloud: from the plan's standby, or else by a full upload. */
export class CloudDisks {
  /** The VMs that had no standby. */
  readonly uploaded = new Map<VmName, { readonly point: PointSource; readonly run: string }>();
  readonly #answers = new Map<VmName, StandbyVm>();
  readonly #cloud: CloudName;
  readonly #standby: ReturnType<typeof getExternalWorkflowHandle>;

  constructor(plan: string, cloud: CloudName) {
    this.#cloud = cloud;
    this.#standby = getExternalWorkflowHandle(standbyWorkflowId(plan, cloud));
    setHandler(lent, (row) => void this.#answers.set(row.vm, row));
  }

  async of(
    vm: VmName, { source, takenAtMs }: StandbyLoan['point'], run: string,
  ): Promise<readonly DiskPoint[]> {
    const loan = { borrower: workflowInfo().workflowId, vm, point: { source, takenAtMs } };
    this.#answers.delete(vm);
    if (await this.#standby.signal(borrow, loan).then(() => true, () => false)) {
      await condition(() => this.#answers.has(vm), lendingMsMax);
    }
    const answer = this.#answers.get(vm);
    if (answer?.failure === null && answer.current !== null) return answer.current.disks;
    this.uploaded.set(vm, { point: source, run });
    return upload({ cloud: this.#cloud, run }, source, null);
  }

  /** Call it once the images are deleted. */
  async release(): Promise<void> {
    await this.#standby.signal(endLoan, workflowInfo().workflowId).catch(() => undefined);
    for (const { point: { repository, vm }, run } of this.uploaded.values()) {
      await cloudSteps.releasePoints({ repository, run, vm });
    }
  }
}
