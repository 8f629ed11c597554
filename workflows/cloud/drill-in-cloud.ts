/**
 * Child workflow `drillInCloud`: boots copies of a plan's VMs in an isolated network of one cloud,
 * checks their consoles, and deletes everything.
 */
import { CancellationScope, patched } from '@temporalio/workflow';
import type {
  CloudVm, DiskPoint, IsolatedNetwork, PreparedVm,
} from '../../contracts/cloud/adapter.ts';
import { estimateCost, formatCost } from '../../contracts/cloud/cost.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { judgeSiteDrill, nameHash } from '../../contracts/recovery/drill.ts';
import type { SiteDrill, SiteDrillInput, VmDrill } from '../../contracts/recovery/drill.ts';
import { plannedNames } from '../../contracts/recovery/plan-addresses.ts';
import { describeCheck } from '../../contracts/recovery/plan.ts';
import type { PlanVm, RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { pointNotes, pointText, type PointSource } from '../../contracts/recovery/restore.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { DrillTimeline } from '../recovery/drill-timeline.ts';
import { walkBootOrder } from '../recovery/plan-steps.ts';
import { CloudDisks } from './cloud-disks.ts';
import { launchAnyType, prepareLaunch, withType } from './launch.ts';
import { judgeGuests, type GuestVerdict } from './plan-guests.ts';
import { total } from './plan-move.ts';
import { checkConsole, fitInCloud, fitTogether, plannedType } from './recovery-steps.ts';
import type { Fitted } from './recovery-steps.ts';
import { recordRun, removeRun } from './runs.ts';
import { cloudSteps, firstCloudSteps } from './steps.ts';

export const drillRun = (tag: string, cloud: CloudName): string =>
  `drill-${tag}-${nameHash(cloud)}`;

class CloudDrill {
  readonly timeline = new DrillTimeline();
  readonly rows: Map<VmName, VmDrill>;
  readonly #fitted = new Map<VmName, Fitted>();
  readonly #warnings: Record<string, string> = {};
  readonly #startedAtMs = Date.now();
  readonly #plan: RecoveryPlan;
  readonly #cloud: CloudName;
  readonly #run: string;
  readonly #disks: CloudDisks;
  #guests = new Map<VmName, GuestVerdict>();
  #preparedFrom: readonly PointSource[] = [];
  #mayHaveResources = false;

  constructor(plan: RecoveryPlan, cloud: CloudName, run: string) {
    [this.#plan, this.#cloud, this.#run] = [plan, cloud, run];
    this.#disks = new CloudDisks(plan.name, cloud);
    this.rows = new Map(plan.vms.map(({ name: vm }) => [vm, {
      vm, passed: false, point: null, achievedRpoMs: null, achievedRtoMs: null, checks: [],
      verified: false, failure: null,
    }]));
  }

  async run(): Promise<void> {
    const [cloud, plan] = [this.#cloud, this.#plan];
    const found = await this.timeline.step(null, 'find points, check account', () =>
      Promise.all(plan.vms.map(async (planned) => {
        const vm = planned.name;
        const point = await firstCloudSteps.findNewest(
          { repository: plan.repository, vm, inGroupSet: true });
        Object.assign(this.#warnings, pointNotes(vm, point));
        this.#note(vm, {
          point: { id: pointText(point.source), takenAtMs: point.takenAtMs },
          achievedRpoMs: Math.max(0, Date.now() - point.takenAtMs),
          ...plannedNames(plan, point.spec),
        });
        this.#fitted.set(vm, await fitInCloud(cloud, point.spec, plannedType(planned, cloud)));
        return { vm, point };
      })));
    const alone = [...this.#fitted].map(([vm, fitted]) => ({ ...fitted, vm }));
    for (const { vm, ...fitted } of await fitTogether(cloud, alone)) this.#fitted.set(vm, fitted);
    if (patched(patches.inspectsGuestCopies)) {
      this.#guests = await this.timeline.step(null, 'inspect guests',
        () => judgeGuests(plan, cloud, new Map(found.map(({ vm, point }) => [vm, point]))));
    }
    this.#mayHaveResources = true;
    this.#preparedFrom = found.filter(({ vm }) => this.#guests.get(vm)?.kind === 'to-prepare')
      .map(({ point }) => point.source);
    await recordRun({ cloud, run: this.#run, preparedFrom: this.#preparedFrom });
    const network = await this.timeline.step(null, 'isolate network',
      () => cloudSteps.isolateNetwork({ cloud, key: { run: this.#run, name: 'network' } }));
    const failures = await walkBootOrder(plan, (planned) =>
      this.#bringUp(planned, found.find(({ vm }) => vm === planned.name)!.point, network));
    for (const { name: vm } of plan.vms) {
      this.#note(vm, { passed: !failures.has(vm), failure: failures.get(vm) ?? null });
    }
  }

  async #bringUp(
    planned: PlanVm, point: Parameters<CloudDisks['of']>[1], network: IsolatedNetwork,
  ): Promise<FailureReport | null> {
    const [cloud, vm] = [this.#cloud, planned.name];
    const guest = this.#guests.get(vm);
    if (guest?.kind === 'refused') return guest.failure;
    if (guest?.kind === 'unchecked') this.#warnings[`Guest of ${vm}`] = guest.failure.detail;
    const disks = await this.timeline.step(vm, 'update disks', () => (guest?.kind === 'to-prepare'
      ? this.#disks.prepared(vm, point, this.#run) : this.#disks.of(vm, point, this.#run)));
    const instance = await this.timeline.step(vm, 'launch', () => this.#launch(vm, disks, network));
    const { checks, failure } = await this.timeline.step(vm, 'health checks',
      () => checkConsole(cloud, instance.id, planned), (health) => health.failure === null);
    this.#note(vm,
      { checks, achievedRtoMs: failure === null ? Date.now() - this.#startedAtMs : null });
    return failure;
  }

  async #launch(
    vm: VmName, disks: readonly DiskPoint[], network: IsolatedNetwork,
  ): Promise<CloudVm> {
    const [cloud, fitted] = [this.#cloud, this.#fitted.get(vm)!];
    const { instanceType, firmware, nextChoices } = fitted;
    const request = { key: { run: this.#run, name: vm }, instanceType, firmware, disks, network };
    const nextTypes = nextChoices.map((choice) => choice.instanceType);
    const first = await prepareLaunch(cloud, request);
    const launch = (prepared: PreparedVm) => cloudSteps.launchInstance({ cloud, prepared });
    // One more `await` would reorder the commands of an older history.
    if (!patched(patches.replacesLaunches)) return launch(first);
    const { instance } = await launchAnyType(first, nextTypes, {
      launch,
      replace: async (prepared, type) => {
        await cloudSteps.revokeInstance({ cloud, prepared });
        this.#fitted.set(vm, { ...fitted, ...nextChoices[nextTypes.indexOf(type)] });
        return prepareLaunch(cloud, withType(request, type));
      },
    });
    return instance;
  }

  #note(vm: VmName, change: Partial<VmDrill>): void {
    this.rows.set(vm, { ...this.rows.get(vm)!, ...change });
  }

  /** Returns what could not be removed. */
  async cleanUp(): Promise<string[]> {
    const [cloud, run] = [this.#cloud, this.#run];
    if (!this.#mayHaveResources) return [];
    return removeRun({ cloud, run }, this.#preparedFrom).then(() => this.#disks.release()).then(
      () => [], (error: unknown) => [`resources of ${run} (${failureOf(error).detail}); `
        + `run novacron cloud sweep ${cloud}`]);
  }

  notes(): Record<string, string> {
    const fitted = [...this.#fitted.values()];
    const skipped = this.#plan.vms.flatMap(({ name, checks }) => checks
      .filter((check) => check.console === undefined)
      .map((check) => `${name}: ${describeCheck(check)}`));
    const cost = estimateCost({
      hours: (Date.now() - this.#startedAtMs) / 3_600_000, leaving: null, running: {
        prices: fitted[0]?.prices ?? null, diskBytes: total(fitted.flatMap((one) => one.diskBytes)),
        hourlyUsd: fitted.map(({ hourlyUsd }) => hourlyUsd),
      },
    });
    const uploaded = [...this.#disks.uploaded.keys()];
    return fitted.length === 0 ? {} : {
      ...this.#warnings,
      'Instance types': fitted.map(({ instanceType }) => instanceType).join(', '),
      'Estimated cost': formatCost(cost), 'Prices': cost.prices.join('; ') || 'none are known',
      ...(uploaded.length > 0 && { 'Uploaded in full, without a standby': uploaded.join(', ') }),
      ...(skipped.length > 0 && { 'Checks that cannot run in a cloud': skipped.join('; ') }),
    };
  }
}

export async function drillInCloud(
  { plan, tag, site: cloud }: SiteDrillInput & { readonly site: CloudName },
): Promise<SiteDrill> {
  const drill = new CloudDrill(plan, cloud, drillRun(tag, cloud));
  const ended = await drill.run().then(() => null, failureOf);
  const failure = CancellationScope.current().consideredCancelled
    ? failureReport('restore/cancelled', plan.name) : ended;
  const leftovers = await CancellationScope.nonCancellable(() =>
    drill.timeline.step(null, 'clean up', () => drill.cleanUp(), (left) => left.length === 0));
  return judgeSiteDrill(plan, {
    site: cloud, vms: [...drill.rows.values()], timeline: drill.timeline.steps,
    notes: drill.notes(), leftovers, failure,
  });
}
