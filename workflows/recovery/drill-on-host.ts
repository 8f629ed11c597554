/**
 * Child workflow `drillOnHost`: boots copies of a plan's VMs on one host, in isolated segments.
 * It writes nothing to the repository but pins, and never touches the protected VMs.
 *
 * A plan's copies have the same names every time. So the ledger gains no tombstone per drill, and
 * a drill removes the copies of an earlier one whose workflow was terminated.
 */
import { CancellationScope } from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { judgeSiteDrill, nameHash } from '../../contracts/recovery/drill.ts';
import type { SiteDrill, SiteDrillInput, VmDrill } from '../../contracts/recovery/drill.ts';
import { plannedNames, specToDrill } from '../../contracts/recovery/plan-addresses.ts';
import type { PlanVm, RecoveryPlan } from '../../contracts/recovery/plan.ts';
import {
  independentSpec, isolatedSegment, pointNotes, pointText, restoredSpec,
} from '../../contracts/recovery/restore.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { restoreControlSteps, restoreSteps } from '../step-options.ts';
import { DrillTimeline } from './drill-timeline.ts';
import { findPointToCopy, grantKeys, grantsKeys } from './key-grants.ts';
import { bootFromPoint, checkHealth, removeCopy, walkBootOrder } from './plan-steps.ts';

const copyName = (plan: RecoveryPlan, vm: VmName): VmName =>
  `drill-${nameHash(`${plan.name}/${vm}`)}-${vm}`.slice(0, 40) as VmName;

class HostDrill {
  readonly timeline = new DrillTimeline();
  readonly rows: Map<VmName, VmDrill>;
  readonly notes: Record<string, string> = {};
  host: HostName | null;
  readonly #plan: RecoveryPlan;
  readonly #startedAtMs = Date.now();
  readonly #copies = new Map<VmName, { readonly spec: VmSpec; readonly source: PointSource }>();
  readonly #granted = new Set<VmName>();
  /** The VMs' segments; the index names the isolated one that stands in for each. */
  readonly #segments: string[] = [];

  constructor(plan: RecoveryPlan) {
    this.#plan = plan;
    this.host = plan.host ?? null;
    this.rows = new Map(plan.vms.map(({ name: vm }) => [vm, {
      vm, passed: false, point: null, achievedRpoMs: null, achievedRtoMs: null, checks: [],
      verified: false, failure: null,
    }]));
  }

  async run(): Promise<void> {
    const { vms, verify, repository, host: wanted = null } = this.#plan;
    const reader = await this.timeline.step(null, 'prepare', async () => {
      await this.removeCopies();
      return restoreControlSteps.chooseRestoreHost({ specs: [], host: wanted, repository });
    });
    await this.#forEach(vms, (vm) => this.#findPoint(reader, vm));
    const specs = [...this.#copies.values()].map(({ spec }) => spec);
    const host = await restoreControlSteps.chooseRestoreHost({ specs, host: wanted, repository });
    this.host = host;
    const failures = await walkBootOrder(this.#plan, (vm) => this.#bringUp(host, vm));
    for (const [vm, failure] of failures) {
      if (this.#copies.has(vm)) this.#note(vm, { failure });
    }
    // After the boots, so that the download does not slow them, and one at a time.
    for (const one of verify ? vms : []) await this.#forEach([one], (vm) => this.#verify(host, vm));
    for (const { vm, failure } of this.rows.values()) this.#note(vm, { passed: failure === null });
  }

  /** Returns what could not be removed. */
  async removeCopies(): Promise<string[]> {
    const names = this.#plan.vms.map(({ name }) => copyName(this.#plan, name));
    const left = await CancellationScope.nonCancellable(() => Promise.all(names.map((name) =>
      removeCopy(name).then(() => [], (error: unknown) =>
        [`the files and process of ${name}: ${failureOf(error).detail}`]))));
    return left.flat();
  }

  #note(vm: VmName, change: Partial<VmDrill>): void {
    const row = this.rows.get(vm);
    if (row !== undefined) this.rows.set(vm, { ...row, ...change });
  }

  /** A damaged point also fails its checks, so the later failure is the one that names a cause. */
  async #forEach(vms: readonly PlanVm[], work: (vm: VmName) => Promise<void>): Promise<void> {
    await Promise.all(vms.map(({ name }) => work(name).catch((error: unknown) =>
      this.#note(name, { failure: failureOf(error) }))));
  }

  async #findPoint(reader: HostName, vm: VmName): Promise<void> {
    const { name: plan, repository } = this.#plan;
    const point = await this.timeline.step(vm, 'find point',
      () => findPointToCopy(reader, { repository, vm, point: 'latest', inGroupSet: true }));
    // A recovery would refuse it, and a passed drill would vouch for a VM without points.
    if (point.earlierVm) {
      throw codedFailure('repository/no-point', `those in ${repository} are of another ${vm}`);
    }
    const { source, takenAtMs } = point;
    const spec = specToDrill(this.#plan, point.spec);
    Object.assign(this.notes, pointNotes(vm, point));
    this.#note(vm, {
      point: { id: pointText(source), takenAtMs }, ...plannedNames(this.#plan, spec),
      achievedRpoMs: Math.max(0, Date.now() - takenAtMs),
    });
    this.#copies.set(vm, { source, spec: restoredSpec(independentSpec(spec), {
      name: copyName(this.#plan, vm),
      nic: (nic) => {
        if (!this.#segments.includes(nic.segment)) this.#segments.push(nic.segment);
        const index = this.#segments.indexOf(nic.segment);
        return { ...nic, segment: isolatedSegment(nameHash(plan), index) };
      },
    }) });
  }

  async #bringUp(host: HostName, planned: PlanVm): Promise<FailureReport | null> {
    const copy = this.#copies.get(planned.name);
    if (copy === undefined) return this.rows.get(planned.name)?.failure ?? null;
    const vm = copy.spec.name;
    await this.timeline.step(planned.name, 'start', async () => {
      // The clean-up must not overtake a cancelled attempt that still creates the entry.
      const { epoch } = await CancellationScope.nonCancellable(
        () => restoreControlSteps.createEntry({ spec: copy.spec, host }));
      if (grantsKeys()) await grantKeys({ host, vm: planned.name, copy: vm });
      this.#granted.add(planned.name);
      await bootFromPoint(host, { version: 1, vm, epoch, ...copy, isDrill: true, replaceKey: vm });
    });
    const { checks, failure } = await this.timeline.step(planned.name, 'health checks',
      () => checkHealth(host, vm, planned), (health) => health.failure === null);
    this.#note(planned.name,
      { checks, achievedRtoMs: failure === null ? Date.now() - this.#startedAtMs : null });
    return failure;
  }

  async #verify(host: HostName, vm: VmName): Promise<void> {
    const copy = this.#copies.get(vm);
    if (copy === undefined) return;
    // A VM whose boot was skipped has no copy that would give the host its keys.
    if (!this.#granted.has(vm) && grantsKeys()) await grantKeys({ host, vm, purpose: 'search' });
    await this.timeline.step(vm, 'verify point', () => restoreSteps(host).verifyPoint(copy.source));
    this.#note(vm, { verified: true });
  }
}

export async function drillOnHost({ plan }: SiteDrillInput): Promise<SiteDrill> {
  const drill = new HostDrill(plan);
  const ended = await drill.run().then(() => null, failureOf);
  const failure = CancellationScope.current().consideredCancelled
    ? failureReport('restore/cancelled', plan.name) : ended;
  const leftovers = await drill.timeline.step(
    null, 'clean up', () => drill.removeCopies(), (left) => left.length === 0);
  return judgeSiteDrill(plan, {
    site: drill.host ?? 'cluster', vms: [...drill.rows.values()], timeline: drill.timeline.steps,
    notes: drill.notes, leftovers, failure,
  });
}
