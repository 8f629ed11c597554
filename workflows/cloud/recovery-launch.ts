/**
 * Completes the launch that the ledger has for a recovered VM (docs/models/VmCloudLaunch.tla).
 * Several workflows may do so at once. So the ledger decides whether a launch is kept or revoked,
 * and each launch has a run of its own, whose clean-up cannot touch the next one.
 */
import { CancellationScope, patched } from '@temporalio/workflow';
import type { PreparedVm } from '../../contracts/cloud/adapter.ts';
import { addressesOf } from '../../contracts/cloud/ownership.ts';
import type { CloudResidence } from '../../contracts/cloud/ownership.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import type { CloudRun } from '../../contracts/cloud/runs.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import { codedFailure, failureOf, ReportedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { claim } from './claims.ts';
import type { CloudDisks } from './cloud-disks.ts';
import { launchAnyType, prepareLaunch, removeAllButPoints } from './launch.ts';
import { findingFailure, needsOf } from './plan-move.ts';
import { discardCopies, recordRun, removeRun } from './runs.ts';
import { cloudLedger, cloudSteps, firstCloudSteps, newRun } from './steps.ts';

export const recoveryRunPrefix = 'recover';

/** A repeated recovery may lack the flag that had the guest prepared, so the launch records it. */
type RecordedLaunch = PreparedVm & { readonly isGuestPrepared?: true };

export const pendingResidence = (
  cloud: CloudName, prepared: PreparedVm, isGuestPrepared: boolean | undefined,
): CloudResidence => ({
  cloud, instance: prepared.key.run, instanceType: prepared.instanceType, run: prepared.key.run,
  guest: null, launch: JSON.stringify({ ...prepared, ...isGuestPrepared && { isGuestPrepared } }),
  ...(patched(patches.replacesLaunches) && { launchStage: 'requested' }),
});

/**
 * It calls `onRunning` once the VM has its network, and returns that result. A caller that awaited
 * the VM instead would reorder the commands of an older history.
 */
export class RecoveryLaunch<Result> {
  readonly warnings: FailureReport[] = [];
  readonly #entry: VmEntry;
  readonly #disks: CloudDisks;
  readonly #onRunning: (instance: string) => Promise<Result>;
  #residence: CloudResidence;
  /** Earlier runs of this recovery, which hold its uploads. */
  readonly #uploadRuns = new Set<string>();

  constructor(entry: VmEntry, disks: CloudDisks, onRunning: (instance: string) => Promise<Result>) {
    [this.#entry, this.#residence, this.#disks] = [entry, entry.cloud!, disks];
    this.#onRunning = onRunning;
    this.#noteUploads();
  }

  get #prepared(): RecordedLaunch {
    return JSON.parse(this.#residence.launch!) as RecordedLaunch;
  }

  get #preparedFrom(): PointSource[] {
    return this.#prepared.isGuestPrepared ? [this.#entry.recovery!.point] : [];
  }

  get #run(): CloudRun {
    return { cloud: this.#residence.cloud, run: this.#residence.run! };
  }

  #noteUploads(): void {
    for (const { run } of this.#prepared.disks) {
      if (run.startsWith(`${recoveryRunPrefix}-`)) this.#uploadRuns.add(run);
    }
  }

  /** Continues the launch of an earlier workflow, with all choices again. */
  async resume(namedType: string | undefined): Promise<Result> {
    const { cloud, launchStage, instanceType: recorded } = this.#residence;
    if (launchStage === 'kept' || !patched(patches.replacesLaunches)) return this.finish([]);
    // The launch decides about the other findings: its own parts may be what fills the quota.
    const { instanceType, nextChoices = [], findings } = await firstCloudSteps.surveyCloud(
      { cloud, vm: needsOf(this.#entry.spec, cloud), instanceType: namedType });
    if (instanceType === null) throw new ReportedFailure(findingFailure(findings[0]!));
    const nextTypes = nextChoices.map((choice) => choice.instanceType);
    if (launchStage !== 'revoking' && (namedType ?? recorded) === recorded) {
      return this.finish([instanceType, ...nextTypes]);
    }
    await this.#replace(instanceType);
    return this.finish(nextTypes);
  }

  async finish(nextTypes: readonly string[]): Promise<Result> {
    const [{ vm }, { cloud }] = [this.#entry, this.#residence];
    const launch = (prepared: PreparedVm) => cloudSteps.launchInstance({ cloud, prepared });
    const { prepared, instance } = patched(patches.replacesLaunches)
      ? await launchAnyType(this.#prepared, nextTypes,
        { launch, replace: (_, instanceType) => this.#replace(instanceType) })
      : { prepared: this.#prepared, instance: await launch(this.#prepared) };
    const { run } = prepared.key;
    if (patched(patches.replacesLaunches)) {
      await cloudLedger.recordCloudEvent({ kind: 'cloud-keep', vm, run });
      await this.#claim(instance.id);
    }
    await cloudSteps.connectInstance({ cloud, prepared });
    await cloudLedger.recordCloudEvent(
      { kind: 'cloud-launched', vm, run, instance: instance.id, ...addressesOf(instance) });
    return this.#onRunning(instance.id);
  }

  /** Deletes what the running VM does not need. */
  async cleanUp(): Promise<void> {
    const { cloud, run: current } = this.#run;
    await cloudSteps.sweepRun({ cloud, run: current, keepVms: true });
    for (const run of this.#uploadRuns) {
      if (run !== current) await removeRun({ cloud, run }, this.#preparedFrom);
    }
    if (this.#prepared.isGuestPrepared) await discardCopies(this.#run, this.#preparedFrom);
  }

  /** A missing mark is no reason to keep the VM down: a move sets it before it relies on it. */
  async #claim(instance: string): Promise<void> {
    await claim({ cloud: this.#residence.cloud, instance }).catch((error: unknown) => {
      const failure = failureOf(error);
      if (failure.code === 'cloud/claimed') throw error;
      const detail = `${instance} has no mark of this cluster: ${failure.detail}`;
      this.warnings.push({ ...failure, detail });
    });
  }

  async #replace(instanceType: string): Promise<PreparedVm> {
    const [{ vm }, old] = [this.#entry, this.#run];
    const { cloud } = old;
    if (this.#residence.launchStage === undefined) await this.#requireNoVm();
    await cloudLedger.recordCloudEvent({ kind: 'cloud-revoke', vm, run: old.run });
    await cloudSteps.revokeInstance({ cloud, prepared: this.#prepared });
    await (this.#uploadRuns.has(old.run) ? removeAllButPoints(old) : removeRun(old));
    const next = { cloud, run: newRun(recoveryRunPrefix) };
    await recordRun({ ...next, preparedFrom: this.#preparedFrom });
    try {
      const residence = pendingResidence(
        cloud, await this.#prepare(next, instanceType), this.#prepared.isGuestPrepared);
      await CancellationScope.nonCancellable(() => cloudLedger.recordCloudEvent(
        { kind: 'cloud-relaunch', vm, run: old.run, cloud: residence }));
      this.#residence = residence;
    } catch (error) {
      await CancellationScope.nonCancellable(() => removeRun(next, this.#preparedFrom));
      throw error;
    }
    this.#noteUploads();
    return this.#prepared;
  }

  async #prepare({ cloud, run }: CloudRun, instanceType: string): Promise<PreparedVm> {
    const { vm, spec, recovery } = this.#entry;
    const { firmware, disks, isGuestPrepared } = this.#prepared;
    const request = { key: { run, name: vm }, instanceType, firmware, disks };
    // The standby that lent the disks may have been stopped since.
    const listed = await cloudSteps.listResources({ cloud, run: disks[0]!.run });
    const hasDisks = disks.every((disk) => listed.some(({ id }) => id === disk.id));
    if (hasDisks) return prepareLaunch(cloud, request);
    const source = recovery!.point;
    const uploaded = await (isGuestPrepared
      ? this.#disks.prepared(vm, { source, spec }, run) : this.#disks.upload(vm, source, run));
    return prepareLaunch(cloud, { ...request, disks: uploaded });
  }

  /** Release 0.2.0 gave a VM its network without a record, so it may hold clients' writes. */
  async #requireNoVm(): Promise<void> {
    const run = this.#run;
    const found = [...await cloudSteps.listResources(run), ...await cloudSteps.listUnproven(run)]
      .find(({ kind }) => kind === 'vm');
    if (found === undefined) return;
    throw codedFailure('cloud/rejected', `${found.id} in ${run.cloud} may have served clients, so `
      + 'it is not replaced; start or delete it with the provider\'s tools');
  }
}
