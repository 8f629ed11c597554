/** The replication of a VM that this host runs, through its starts, stops and migrations. */
import { createHash } from 'node:crypto';
import { CodedError } from '../../../../contracts/failures.ts';
import { specDifferences, withLedgerFields } from '../../../../contracts/guest/spec-versions.ts';
import type { MigrationId, VmName } from '../../../../contracts/identity.ts';
import type { VmEntry } from '../../../../contracts/ownership.ts';
import { covers } from '../../../../contracts/recovery/excluded-disks.ts';
import type { Point } from '../../../../contracts/recovery/repository.ts';
import { sharedDisks } from '../../../../contracts/runner.ts';
import { pollUntil } from '../../../../lib/poll.ts';
import { refuseNamesake } from '../../../hypervisor/disk/vm-origin.ts';
import type { Hypervisor } from '../../../hypervisor/hypervisor.ts';
import { statusReply } from '../../../hypervisor/qmp/replies.ts';
import { isLastStarted } from '../../vm/ownership-steps.ts';
import { markOf, type CaptureSession } from './capture-session.ts';
import { DiskCapture, newMark } from './disk-capture.ts';
import { GuestFreeze } from './guest-freeze.ts';
import {
  interrupted, InTransition, Replicator, requestLabels, retryMs, type Attempt, type ReplicatorParts,
} from './replicator.ts';
import {
  fingerprintOf, imageFiles, readCleanStop, recordCleanStop, sideFiles,
} from './vm-files.ts';

/** How long a migration's source and target wait for the source's closing point. */
const handOffMsMax = 20_000;

/** The mark of a migration's switchover, which source and target derive independently. */
export const switchoverMark = (migration: MigrationId): string =>
  createHash('sha256').update(migration).digest('hex').slice(0, 24);

export class VmmReplicator extends Replicator {
  readonly freeze: GuestFreeze;
  readonly #hypervisor: Hypervisor;
  #capture: DiskCapture | null = null;
  #switchoverAtMs: number | null = null;
  /** The time of a switchover whose hand-off is not waited for again. */
  #timedOutHandOff: number | null = null;
  #awaitedMark: string | null = null;
  #nextThawAtMs = 0;

  constructor(vm: VmName, parts: ReplicatorParts, hypervisor: Hypervisor) {
    super(vm, parts);
    this.#hypervisor = hypervisor;
    this.freeze = new GuestFreeze(hypervisor, vm, hypervisor.paths(vm));
  }

  protected isOfKind({ libvirt }: VmEntry): boolean {
    return libvirt === undefined;
  }

  /** Another host has taken over from this one, whose disks are as they were at that moment. */
  protected override get isLeaving(): boolean {
    const entry = this.entry;
    return entry?.protection !== undefined && entry.previous === this.parts.host
      && entry.owner !== null && entry.owner !== entry.previous
      && sharedDisks(entry.spec).length === 0;
  }

  protected override get hasLeft(): boolean {
    return this.isLeaving && this.entry?.lastStarted === this.entry?.epoch;
  }

  protected override whenIdle(): void {
    if (performance.now() < this.#nextThawAtMs) return;
    this.#nextThawAtMs = performance.now() + retryMs.max;
    if (this.freeze.mayBeFrozen) void this.turns.take(this.vm, () => this.freeze.thaw());
  }

  protected async take(attempt: Attempt): Promise<Point | null> {
    const { entry, isExplicit } = attempt;
    if (!this.isActive) {
      if (isExplicit) throw new CodedError('ownership/refused', `${this.vm} is not on this host`);
      return this.#handOff(attempt);
    }
    await refuseNamesake(this.#hypervisor.paths(this.vm), entry);
    const capture = await this.captureOfVmm();
    if (capture === null) return this.#takeOfFiles(attempt);
    const identity = await this.#hypervisor.identity(this.vm);
    const { status } = await capture.target.qmp.execute('query-status', { reply: statusReply });
    const isSwitchingOver = status !== 'running' && entry.phase !== 'owned';
    if (!isLastStarted(identity, entry) || status === 'postmigrate' || isSwitchingOver) {
      throw new InTransition(this.vm);
    }
    this.#switchoverAtMs = null;
    await capture.tidy();
    await this.#awaitHandOff(attempt, capture);
    const session = await this.#sessionFor(attempt, entry.epoch, identity.incarnation);
    const isShutDown = status === 'shutdown';
    if (entry.protection.rpoMs === null && !isExplicit && !isShutDown) return null;
    const freezes = status === 'running' && this.shouldFreeze(attempt);
    return this.stored(await session.pointOfVmm(capture, {
      signal: attempt.signal, snapshot: !isShutDown, onlyIfChanged: !isExplicit,
      quiescer: attempt.quiescer ?? (freezes ? this.freeze.quiescer(attempt.signal) : undefined),
      labels: { ...requestLabels(attempt), ...isShutDown && { consistency: 'stopped' } },
    }));
  }

  /** The closing point of a VM without a VMM; its images are read only if they have changed. */
  async #takeOfFiles(attempt: Attempt): Promise<Point | null> {
    const { entry, isExplicit } = attempt;
    const hypervisor = this.#hypervisor;
    const paths = hypervisor.paths(this.vm);
    await hypervisor.keys.unlock(this.vm);
    const [spec, identity] = [await hypervisor.spec(this.vm), await hypervisor.identity(this.vm)];
    // A shared volume changes without a trace here when another host runs the VM.
    const clean = sharedDisks(spec).length > 0 && !isLastStarted(identity, entry)
      ? null : await readCleanStop(paths, spec);
    if (!isExplicit) {
      if (clean?.isIntact === true && clean.point.branch === entry.protection.branch) {
        this.stored(clean.point);
        return this.rest({ isStored: covers(clean.point, entry.protection) });
      }
      if (entry.desired === 'running') throw new CodedError('vm/not-running', this.vm);
      // Other files may be half restored, or be left from before a recovery.
      const ranHere = entry.lastStarted === entry.epoch && isLastStarted(identity, entry);
      const hasArrived = entry.offline === true && entry.cause.startsWith('commit ');
      const isWanted = clean === null && entry.protection.rpoMs !== null && (ranHere || hasArrived);
      if (!isWanted) return this.rest({ isStored: false });
    }
    const fingerprint = await fingerprintOf(paths, spec);
    const session = await this.#sessionFor(attempt, entry.epoch, null);
    const { newest } = session;
    const isStored = clean?.isIntact === true && newest !== null && session.hasStored(clean.mark)
      && !await session.needsRepair();
    if (!isStored) await session.readFiles(imageFiles(paths, spec, identity.uid));
    if (await fingerprintOf(paths, spec) !== fingerprint) {
      throw interrupted(`the images of ${this.vm} changed while they were read`);
    }
    const isClosed = isStored && newest.consistency === 'stopped'
      && newest.branch === entry.protection.branch && (newest.isRequested ?? !attempt.isRequested)
      && specDifferences(withLedgerFields(newest.spec, spec), spec).length === 0;
    const point = isClosed ? newest
      : await session.commit(isStored ? clean.mark : newMark(),
        { ...requestLabels(attempt), consistency: 'stopped' });
    await recordCleanStop(paths, spec, point);
    await this.rest({ isStored: true });
    return this.stored(point);
  }

  /** Source: stores the disks as they were at the switchover, so that the target can continue. */
  async #handOff(attempt: Attempt): Promise<Point | null> {
    const { entry: { migration, epoch }, signal } = attempt;
    const capture = this.hasLeft ? await this.captureOfVmm() : null;
    if (capture === null || migration === null) return this.rest({ isStored: false });
    const { incarnation, imageStamp } = await this.#hypervisor.identity(this.vm);
    const isSource = imageStamp === epoch - 1
      && await (await this.#hypervisor.monitor(this.vm)).isMigrated();
    if (!isSource) return this.rest({ isStored: false });
    await capture.tidy();
    const session = await this.#sessionFor(attempt, imageStamp, incarnation);
    const point = session.newest === null || !session.continues(await capture.bitmaps()) ? null
      : await session.pointOfVmm(capture, {
        signal, snapshot: false, mark: switchoverMark(migration),
        // The guest has written since, at the target.
        labels: { capturedAtMs: Math.max(this.#switchoverAtMs ?? 0, session.newest.capturedAtMs) },
      });
    await this.rest({ isStored: false });
    return point;
  }

  /** Resolves when a VM that has just migrated away needs this host's disks no longer. */
  async handedOff(): Promise<void> {
    if (this.#timedOutHandOff === this.#switchoverAtMs) return;
    const isDone = await pollUntil(() => this.#switchoverAtMs === null || !this.hasLeft
      || this.isAtRest
      || ['ownership/refused', 'replication/sealed'].includes(this.failure?.code ?? ''),
    { timeoutMs: handOffMsMax, intervalMs: 20 });
    if (isDone === null) this.#timedOutHandOff = this.#switchoverAtMs;
  }

  /** Target: opening the branch would shut the source out, and force a comparison. */
  async #awaitHandOff({ entry, signal }: Attempt, capture: DiskCapture): Promise<void> {
    const mark = entry.migration === null ? null : switchoverMark(entry.migration);
    if (mark === null || mark === this.#awaitedMark) return;
    if ((await capture.bitmaps()).some((one) => one.mark === mark && one.isRecording)) {
      const { repository, id, branch } = entry.protection;
      const store = (await this.parts.openRepository(repository, id)).withSignal(signal);
      await pollUntil(async () => {
        const [newest] = await store.listPoints({ vm: id, branch, countMax: 1 });
        if (newest !== undefined) this.stored(newest);
        return newest === undefined || markOf(newest) === mark;
      }, { timeoutMs: handOffMsMax, intervalMs: 200, signal });
    }
    this.#awaitedMark = mark;
  }

  /** Null without a VMM. */
  async captureOfVmm(): Promise<DiskCapture | null> {
    const hypervisor = this.#hypervisor;
    const vm = this.vm;
    if (await hypervisor.vmmPid(vm) === null) return null;
    const { qmp } = await hypervisor.monitor(vm);
    if (this.#capture?.target.qmp === qmp) return this.#capture;
    const [{ disks }, { uid }] = await Promise.all([hypervisor.spec(vm), hypervisor.identity(vm)]);
    if (this.#capture?.target.qmp === qmp) return this.#capture;
    return this.#capture = new DiskCapture(
      { qmp, uid, disks: disks.map(({ name }) => name), paths: hypervisor.paths(vm) });
  }

  /** Call it, while suspended, when the VMM has got another disk. */
  forgetDisks(): void {
    this.#capture = null;
  }

  /** A draft belongs to one VMM, or to the files if `incarnation` is null. */
  #sessionFor(
    attempt: Attempt, epoch: number, incarnation: string | null,
  ): Promise<CaptureSession> {
    return this.openSession(attempt, epoch, incarnation, async () => {
      const paths = this.#hypervisor.paths(this.vm);
      const stored = await this.#hypervisor.spec(this.vm);
      // A runner may have died between growing a disk and storing the spec.
      const sizes = incarnation === null ? null : await this.#capture?.sizes();
      const spec = { ...stored, disks: stored.disks.map((disk) =>
        ({ ...disk, sizeBytes: sizes?.get(disk.name) ?? disk.sizeBytes })) };
      return {
        spoolDirectory: paths.directory, files: () => sideFiles(paths),
        spec: () => withLedgerFields(spec, (this.entry ?? attempt.entry).spec),
      };
    });
  }

  protected override onUnprotected(): void {
    this.turns.take(this.vm, async () => {
      const capture = this.entry?.protection === undefined ? await this.captureOfVmm() : null;
      await capture?.tidy();
      await capture?.forget((await capture.bitmaps()).map(({ mark }) => mark));
    }).catch((error: unknown) => {
      this.parts.log.warn({ vm: this.vm, error: String(error) }, 'dirty bitmaps were left');
    });
  }

  /** A switchover inactivates the disks, which a snapshot prevents. An upload goes on. */
  async holdForSwitchover(): Promise<void> {
    this.holds.add('switchover');
    this.abort.abort(interrupted(`${this.vm} is switching over`));
    if (this.isActive) await (await this.captureOfVmm())?.quiesce();
    this.#switchoverAtMs = Date.now();
  }

  endSwitchover(): void {
    if (this.holds.delete('switchover')) this.wake();
  }
}
