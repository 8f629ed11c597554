/** The disk rounds of a cloud move: source to repository, and repository to a target cloud. */
import { CancellationScope, condition, isCancellation } from '@temporalio/workflow';
import { captureRunOf } from '../../contracts/cloud/activities.ts';
import type { CopyCursor, CopyResult, CopyStep } from '../../contracts/cloud/activities.ts';
import type { DiskPoint } from '../../contracts/cloud/adapter.ts';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import type { CloudMove, CloudResidence } from '../../contracts/cloud/ownership.ts';
import { isCloudName, providerOf } from '../../contracts/cloud/places.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { codedFailure } from '../failure-of.ts';
import type { MigrationRun } from '../migration/migration-run.ts';
import type { MovingGuest } from './move-guest.ts';
import { cloudSteps, sourceHostSteps } from './steps.ts';

/** The next round would save less than a boot takes. */
const shortRoundMs = 10_000;
const liveRoundCountMax = 8;
/** Providers allow a burst of captures of about this span. */
const captureBurstMs = 180_000;

export class DiskRounds {
  count = 0;
  changedBytes = 0;
  bytesSent = 0;
  /** The spec, with the disk sizes of a cloud source. */
  spec: VmSpec;
  /** The newest point in the repository, and what it has become at a target cloud. */
  point: PointSource | null = null;
  uploaded: readonly DiskPoint[] = [];
  #captured: readonly DiskPoint[] | null = null;
  #isLast = false;
  readonly #run: MigrationRun;
  readonly #move: CloudMove;
  readonly #source: CloudResidence | undefined;
  readonly #guest: MovingGuest;

  constructor(run: MigrationRun, move: CloudMove, { spec, cloud }: VmEntry, guest: MovingGuest) {
    this.#guest = guest;
    this.#run = run;
    this.#move = move;
    this.#source = cloud;
    this.spec = spec;
  }

  /** Copies while the source runs, until a round is short or no longer shrinks. */
  async copyLive(): Promise<void> {
    const countMax = this.#source === undefined ? liveRoundCountMax : Math.min(liveRoundCountMax,
      Math.ceil(captureBurstMs / cloudTraits[providerOf(this.#source.cloud)].captureIntervalMsMin));
    for (let before = Infinity; this.count < countMax;) {
      const startedAtMs = Date.now();
      const changed = await this.#copy();
      if (Date.now() - startedAtMs < shortRoundMs || changed >= 0.8 * before) return;
      before = changed;
    }
  }

  /** Copies the stopped source. It ignores pause and deadline, because the VM is down. */
  async copyLast(): Promise<PointSource> {
    this.#isLast = true;
    await this.#copy();
    return this.point!;
  }

  /** Returns the bytes that had changed. */
  async #copy(): Promise<number> {
    const { to } = this.#move;
    const parent = this.point && { point: this.point, disks: this.uploaded };
    let copied = this.#source === undefined ? await this.#takePoint()
      : await this.#download(this.#source);
    if (this.#guest.plan.guestCopy !== undefined) await this.#runHelper(this.point!);
    if (isCloudName(to)) {
      this.#run.waitFor(`the upload to ${to}`);
      copied = await this.#transfer(
        to, (step) => cloudSteps.uploadDisks({ ...step, point: this.point!, parent }));
      this.uploaded = copied.disks;
    }
    this.count += 1;
    this.bytesSent += copied?.bytesSent ?? 0;
    this.changedBytes += copied?.changedBytes ?? 0;
    return copied?.changedBytes ?? 0;
  }

  async #runHelper(point: PointSource): Promise<void> {
    if (this.count === 0) {
      this.#run.waitFor('a helper guest to check a copy of the disks');
      await this.#attend(() => this.#guest.checkFirst(point));
    } else if (this.#isLast && this.#guest.plan.guestCopy === 'prepare') {
      this.#run.waitFor('a helper guest to prepare the last copy');
      this.point = await this.#attend(() => this.#guest.prepareLast(point));
    }
  }

  async #takePoint(): Promise<null> {
    const { from, repository } = this.#move;
    this.#run.waitFor(`a point in ${repository}`);
    const { vm, branch, sequence } = await this.#attend(() =>
      sourceHostSteps(from as HostName).takePoint({ vm: this.#run.input.vm, freeze: false }));
    this.point = { repository, vm, branch, sequence };
    return null;
  }

  async #download({ cloud, instance }: CloudResidence): Promise<CopyCursor> {
    const { run, repository } = this.#move;
    const key = { run: captureRunOf(run), name: `round-${this.count}` };
    this.#run.waitFor(`snapshots in ${cloud}`);
    const disks = await this.#attend(() => cloudSteps.captureDisks({ cloud, instance, key }));
    if (disks.length !== this.spec.disks.length) {
      throw codedFailure('cloud/rejected', `${instance} has ${disks.length} disks and its spec ${
        this.spec.disks.length}; release the VM and adopt it again`);
    }
    const spec = this.spec = { ...this.spec, disks: this.spec.disks
      .map((disk, index) => ({ ...disk, sizeBytes: disks[index]!.sizeBytes })) };
    this.#run.waitFor(`the download from ${cloud}`);
    const cursor = await this.#transfer(cloud, (step) =>
      cloudSteps.downloadDisks({ ...step, repository, spec, disks, since: this.#captured }));
    // Providers limit the snapshots of a disk, and bill each.
    const resources = this.#captured ?? [];
    if (!this.#isLast) await cloudSteps.removeResources({ cloud, resources });
    this.#captured = disks;
    this.point = { repository, ...stagingBranch(run), sequence: cursor.sequence };
    return cursor;
  }

  async #transfer(
    cloud: CloudName, copy: (step: CopyStep) => Promise<CopyResult>,
  ): Promise<CopyCursor> {
    const run = this.#run;
    for (let cursor: CopyCursor | null = null; ;) {
      const result: CopyResult = await this.#attend(() => copy({
        cloud, run: this.#move.run, round: this.count, cursor, bytesBefore: this.bytesSent,
        bandwidthBytesPerSecond: this.#isLast ? 0 : run.status.policy.bandwidthBytesPerSecond,
      }));
      run.showProgress({ ...result.progress, paused: run.isPaused });
      if (result.isDone) return result.cursor;
      cursor = result.cursor;
    }
  }

  /** Runs a step when the move is not paused. Every command interrupts it, and it starts again. */
  async #attend<Result>(step: () => Promise<Result>): Promise<Result> {
    const run = this.#run;
    if (this.#isLast) return run.interruptible(step);
    for (;;) {
      if (run.remainingMs === 0) throw codedFailure('migration/deadline', `round ${this.count}`);
      try {
        return await run.interruptible(() =>
          CancellationScope.withTimeout(run.remainingMs, async () => {
            await condition(() => !run.isPaused);
            return step();
          }));
      } catch (error) {
        if (!isCancellation(error)) throw error;
      }
    }
  }
}
