/**
 * A recovery whose site is a cloud. Disks and images are ready before the first seal, and the
 * ledger records each launch before it is requested, so a repeated run completes or replaces that
 * launch, and never starts a second one beside it.
 */
import { CancellationScope, patched } from '@temporalio/workflow';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { withPlanNames } from '../../contracts/recovery/plan-addresses.ts';
import type { PlanVm } from '../../contracts/recovery/plan.ts';
import type { RecoverVmsInput } from '../../contracts/recovery/recovery.ts';
import { followNames } from '../dns/follow-names.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { claimVms, forEachRow, surveyVms, unconfirmedLoss } from '../recovery/claim.ts';
import type { Candidate } from '../recovery/claim.ts';
import { recoverInOrder } from '../recovery/plan-hooks.ts';
import { CloudDisks } from './cloud-disks.ts';
import { prepareLaunch } from './launch.ts';
import { judgeGuests } from './plan-guests.ts';
import { pendingResidence, RecoveryLaunch, recoveryRunPrefix } from './recovery-launch.ts';
import { checkConsole, fitInCloud, fitTogether, plannedType } from './recovery-steps.ts';
import type { Fitted } from './recovery-steps.ts';
import { recordRun, removeRun } from './runs.ts';
import { asHost, cloudLedger, cloudSteps, newRun, readEntry } from './steps.ts';

type Row = Candidate['row'];
/** Each VM has a run of its own, because a later move of one VM sweeps its whole run. */
type Placed = Candidate & Fitted & { readonly run: string };

function warn(row: Row, warnings: readonly FailureReport[]): void {
  if (warnings.length > 0) row.warnings = [...row.warnings ?? [], ...warnings];
}

class CloudRecovery {
  readonly #input: RecoverVmsInput;
  readonly #rows: readonly Row[];
  readonly #cloud: CloudName;
  readonly #disks: CloudDisks;
  readonly #beganAtMs = Date.now();
  readonly #placed = new Map<VmName, Placed>();
  readonly #toPrepare = new Set<VmName>();
  readonly #cleanUps = new Map<VmName, () => Promise<void>>();

  constructor(input: RecoverVmsInput, rows: readonly Row[], cloud: CloudName) {
    [this.#input, this.#rows, this.#cloud] = [input, rows, cloud];
    this.#disks = new CloudDisks(input.plan.name, cloud);
  }

  get #hasFailed(): boolean {
    return this.#rows.some(({ failure }) => failure !== null);
  }

  async run(): Promise<FailureReport | null> {
    const [input, rows] = [this.#input, this.#rows];
    await Promise.all(rows.map(async (row) => {
      if (await this.#recoveredEntry(row.vm) === null) return;
      [row.fencing, row.host] = ['none', asHost(this.#cloud)];
    }));
    const candidates = await surveyVms(rows.filter(({ fencing }) => fencing === null), input);
    if (this.#hasFailed) return null;
    const alone = await forEachRow(
      candidates.filter(({ row }) => row.fencing !== 'none'), (one) => this.#place(one));
    if (this.#hasFailed) return null;
    const placed = await fitTogether(this.#cloud, alone);
    const unconfirmed = input.mode === 'survey' ? null : unconfirmedLoss(candidates, input);
    if (unconfirmed !== null) return unconfirmed;
    if (patched(patches.inspectsGuestCopies)) await this.#checkGuests(placed);
    if (input.mode === 'survey' || this.#hasFailed) return null;
    await this.#claim(placed);
    if (this.#hasFailed && rows.every(({ state }) => state === 'unchanged')) return null;
    return recoverInOrder(input.plan, rows, this.#cloud, (vm, row) => this.#bringUp(vm, row));
  }

  #namedType(vm: VmName): string | undefined {
    const { instanceType, plan } = this.#input;
    return instanceType ?? plannedType(plan.vms.find(({ name }) => name === vm)!, this.#cloud);
  }

  /** The VM's entry, if it is in this cloud and has its history in the plan's repository. */
  async #recoveredEntry(vm: VmName): Promise<VmEntry | null> {
    const entry = await readEntry(vm);
    const isHere = entry?.cloud?.cloud === this.#cloud && entry.cloudMove === undefined
      && entry.formerProtection?.repository === this.#input.plan.repository;
    return isHere ? entry : null;
  }

  async #place(candidate: Candidate): Promise<Placed> {
    const { row, survey } = candidate;
    row.host = asHost(this.#cloud);
    // No lease binds a VM in a cloud, so its branch must not promise one to later recoveries.
    const protection = { ...survey.protection, fencing: 'manual' } as const;
    return {
      ...candidate, ...await fitInCloud(this.#cloud, survey.point.spec, this.#namedType(row.vm)),
      survey: { ...survey, protection }, run: newRun(recoveryRunPrefix),
    };
  }

  async #checkGuests(placed: readonly Placed[]): Promise<void> {
    const verdicts = await judgeGuests(this.#input.plan, this.#cloud,
      new Map(placed.map(({ row, survey }) => [row.vm, survey.point])));
    for (const { row } of placed) {
      const verdict = verdicts.get(row.vm)!;
      if (verdict.kind === 'refused') row.failure = verdict.failure;
      if (verdict.kind === 'unchecked') warn(row, [verdict.failure]);
      if (verdict.kind === 'to-prepare') this.#toPrepare.add(row.vm);
    }
  }

  async #claim(placed: readonly Placed[]): Promise<void> {
    const cloud = this.#cloud;
    const ready = await forEachRow(placed, async (item) => {
      const { run, row: { vm }, instanceType, firmware, survey: { point } } = item;
      this.#placed.set(vm, item);
      const preparedFrom = this.#toPrepare.has(vm) ? [point.source] : [];
      // After the seal the run may have the VM, which another workflow has launched.
      this.#cleanUps.set(vm, () => (item.row.state === 'unchanged'
        ? removeRun({ cloud, run }, preparedFrom)
        : cloudSteps.sweepRun({ cloud, run, keepVms: true })));
      await recordRun({ cloud, run, preparedFrom });
      const disks = await (this.#toPrepare.has(vm)
        ? this.#disks.prepared(vm, point, run) : this.#disks.of(vm, point, run));
      const request = { key: { run, name: vm }, instanceType, firmware, disks };
      return { ...item, prepared: await prepareLaunch(cloud, request) };
    });
    if (this.#hasFailed) return;
    await claimVms(ready, {
      targetOf: () => cloud,
      record: async ({ survey, prepared }, claim) => void await cloudLedger.recordCloudEvent({
        kind: 'cloud-recover', ...claim, spec: withPlanNames(this.#input.plan, survey.point.spec),
        cloud: pendingResidence(cloud, prepared, this.#toPrepare.has(survey.vm)),
      }),
    });
  }

  async #bringUp(planned: PlanVm, row: Row): Promise<FailureReport | null> {
    const entry = row.failure === null ? await this.#recoveredEntry(row.vm) : null;
    if (entry?.cloud === undefined) return null;
    const serve = (instance: string) => this.#serve(planned, row, entry, instance);
    if (entry.cloud.launch === undefined) return serve(entry.cloud.instance);
    const launch = new RecoveryLaunch(entry, this.#disks, serve);
    const placed = this.#placed.get(row.vm);
    row.state = 'sealed';
    this.#cleanUps.set(row.vm, () => launch.cleanUp());
    return (placed === undefined ? launch.resume(this.#namedType(row.vm))
      : launch.finish(placed.nextChoices.map(({ instanceType }) => instanceType)))
      .finally(() => warn(row, launch.warnings));
  }

  /** Leads clients to a running VM, and checks its health. */
  async #serve(
    planned: PlanVm, row: Row, { spec }: VmEntry, instance: string,
  ): Promise<FailureReport | null> {
    row.state = 'running';
    // Even an empty `await` would reorder the commands of an older history.
    if (spec.names !== undefined) warn(row, await followNames(spec));
    const { checks, failure } = await checkConsole(this.#cloud, instance, planned);
    row.checks = checks;
    if (failure !== null) return failure;
    [row.state, row.achievedRtoMs] = ['healthy', Date.now() - this.#beganAtMs];
    return null;
  }

  /** Deletes what no VM needs. A launch that is still to be repeated needs all its parts. */
  async cleanUp(): Promise<void> {
    const due = this.#rows
      .flatMap(({ vm, state }) => (state === 'sealed' ? [] : this.#cleanUps.get(vm) ?? []));
    await Promise.all(due.map((cleanUp) => cleanUp()));
    if (due.length > 0 && due.length === this.#cleanUps.size) await this.#disks.release();
  }
}

/** Fills in the rows, and returns a failure that concerns the whole plan. */
export async function recoverInCloud(
  input: RecoverVmsInput, rows: readonly Row[], cloud: CloudName,
): Promise<FailureReport | null> {
  if (input.plan.clouds?.includes(cloud) !== true) {
    return failureReport('input/invalid', `add ${cloud} to the clouds of plan ${input.plan.name}`);
  }
  if (input.mode === 'prefetch') {
    return failureReport('input/invalid',
      'a cloud keeps no disks to prefetch into; use `novacron cloud standby start PLAN`');
  }
  const recovery = new CloudRecovery(input, rows, cloud);
  const failure = await recovery.run().catch(failureOf);
  const leftover = await CancellationScope.nonCancellable(() => recovery.cleanUp())
    .then(() => null, failureOf);
  return failure ?? (leftover && { ...leftover, detail: `in the clean-up: ${leftover.detail}` });
}
