/**
 * The life cycle of VMs on this host, as idempotent steps. A VM runs only after the ledger has
 * accepted its start (Started) and its gate is raised to its epoch.
 */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { requireExpectedVm } from '../../../activities/host-vm-check.ts';
import { isQuarantined } from '../../../contracts/cloud/ownership.ts';
import { CodedError, failureReport, type FailureReport } from '../../../contracts/failures.ts';
import {
  incarnation, type Incarnation, type MigrationId, type VmName,
} from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { localDisks, type VmRunState } from '../../../contracts/runner.ts';
import type {
  CreatedFiles, LifecycleHostActivities, Stopped, VmStep,
} from '../../../contracts/vm-lifecycle.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { withdrawPermit } from '../../edge/boot-permit.ts';
import { disconnectedPath } from '../../hypervisor/disk/restore-record.ts';
import type { Heir } from '../../hypervisor/hypervisor.ts';
import type { VmMonitor } from '../../hypervisor/vm-monitor.ts';
import { holdsNamesake, refuseNamesake } from '../../hypervisor/disk/vm-origin.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import { exitText } from './lost-vms.ts';
import { proposeUntilAnswered, readEntry, requireOwner } from '../migration/ledger-steps.ts';
import { isLastStarted } from './ownership-steps.ts';
import { removalStep, type RemovalStep } from './removal.ts';
import { VmCreations } from './vm-creations.ts';
import { followEdits } from './vm-edits.ts';
import type { VmMutex } from './vm-mutex.ts';

/** A fenced image boots cold if its guard does not vouch for it, so one slow reply is forgiven. */
const guardSilenceMsMax = 10_000;

type Step<Name extends keyof LifecycleHostActivities> = Parameters<
  LifecycleHostActivities[Name]
>[0];

/** A new VMM's identity: 128 random bits. */
export const newIncarnation = (): Incarnation => incarnation(randomBytes(16).toString('hex'));

/** Vetoes starts and removals of a protected VM; see ../recovery/copy-guard.ts. */
export interface VmGuard {
  admit(entry: VmEntry): Promise<void>;
  requireSaved(vm: VmName): Promise<void>;
}

export class VmOperations {
  readonly creations: VmCreations;
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  #guard: VmGuard | null = null;

  constructor(context: HostContext, turns: VmMutex) {
    this.#context = context;
    this.#turns = turns;
    this.creations = new VmCreations(context);
  }

  useGuard(guard: VmGuard): void {
    this.#guard = guard;
  }

  /** The entry of a VM of this host. Failures: vm/unknown, vm/namesake, ownership/refused. */
  async ownEntry(vm: VmName): Promise<VmEntry> {
    const entry = await this.#readOwned(vm);
    await refuseNamesake(this.#context.hypervisor.paths(vm), entry);
    return entry;
  }

  /**
   * Like `ownEntry`, before files are made. Those of a namesake are set aside, because they may be
   * the only copy of a VM that a restored ledger has forgotten.
   */
  async claimName(vm: VmName): Promise<{ entry: VmEntry; warnings: FailureReport[] }> {
    const { hypervisor, host } = this.#context;
    const entry = await this.#readOwned(vm);
    const paths = hypervisor.paths(vm);
    if (!await holdsNamesake(paths, entry)) return { entry, warnings: [] };
    if (await hypervisor.vmmPid(vm) !== null) {
      throw new CodedError('vm/namesake', `it still runs from ${paths.directory} on ${host}; `
        + `choose another name, or run \`novacron-host stop ${vm}\` there and retry`);
    }
    const detail = `they were moved to ${await this.#setAside(vm)} on ${host}`;
    return { entry, warnings: [failureReport('vm/namesake', detail)] };
  }

  async #readOwned(vm: VmName): Promise<VmEntry> {
    const entry = await readEntry(this.#context.world, vm);
    if (entry === null) throw new CodedError('vm/unknown', `${vm} is not in the ledger`);
    // The step may have waited for images or for the VM's mutex since its first check.
    requireExpectedVm(entry);
    requireOwner(entry, this.#context.host);
    return entry;
  }

  createVmFiles(step: Step<'createVmFiles'>): Promise<CreatedFiles> {
    return this.creations.create(step, (make) => this.#turns.take(step.vm, async () => {
      const { entry, warnings } = await this.claimName(step.vm);
      const made = await make(entry);
      return { warnings: [...warnings, ...made.warnings] };
    }));
  }

  startVm(step: Step<'startVm'>): ReturnType<LifecycleHostActivities['startVm']> {
    return this.#turns.take(step.vm, async () => {
      const entry = await this.ownEntry(step.vm);
      if (entry.phase !== 'owned') {
        throw new CodedError('migration/open', `${step.vm} is ${entry.phase}`);
      }
      return this.start(entry);
    });
  }

  /** Runs the VM here: resumes its memory image if the ledger allows, else boots it cold. */
  async start(entry: VmEntry): Promise<{
    readonly runState: VmRunState; readonly incarnation: Incarnation; readonly epoch: number;
  }> {
    const { hypervisor } = this.#context;
    const { vm } = entry;
    const identity = await hypervisor.identity(vm).catch(() => null);
    if (identity === null) {
      throw new CodedError('vm/start-failed', `${vm} has no files on this host`);
    }
    await refuseNamesake(hypervisor.paths(vm), entry);
    // Do not query the VMM of an earlier start: its lease may have stopped it, and then it never
    // replies.
    if (!isLastStarted(identity, entry)) return this.startCold(entry);
    const look = await hypervisor.look(vm);
    if (look.runState === 'running' && entry.lastStarted === entry.epoch) {
      if (!isQuarantined(entry)) await (await this.#context.gatesOf(vm)).openNics();
      return { runState: 'running', incarnation: identity.incarnation, epoch: entry.epoch };
    }
    if (look.runState === 'paused') {
      const monitor = await hypervisor.monitor(vm);
      return this.#run(entry, identity.incarnation, identity.imageStamp, monitor);
    }
    if (look.runState === 'failed' && await this.isFencedSource(vm)) {
      return this.#run(entry, identity.incarnation, identity.imageStamp, null);
    }
    return this.startCold(entry);
  }

  /** Whether a switchover paused this image, and its lease then ended and silenced the VMM. */
  async isFencedSource(vm: VmName): Promise<boolean> {
    const [note, { imageStamp }] = await Promise.all([
      this.#context.readNote(vm), this.#context.hypervisor.identity(vm),
    ]);
    if (note?.side !== 'source' || note.stage === 'open' || note.epoch !== imageStamp) return false;
    const { guardSocket } = this.#context.hypervisor.paths(vm);
    const answer = await pollUntil(async () => {
      const isPaused = await isLeasePaused(guardSocket);
      return isPaused === null ? null : { isPaused };
    }, { timeoutMs: guardSilenceMsMax });
    return answer?.isPaused ?? false;
  }

  /** Runs the paused image of `entry`, last run under `imageStamp`. Failure: ownership/refused. */
  async runImage(entry: VmEntry, imageStamp: number): Promise<void> {
    const { hypervisor } = this.#context;
    const { incarnation: image } = await hypervisor.identity(entry.vm);
    if (image === null) throw new CodedError('vm/not-running', `${entry.vm} has no VMM here`);
    await this.#run(entry, image, imageStamp, await hypervisor.monitor(entry.vm));
  }

  /** Resumes a paused image that has already started here under this epoch. */
  async goOn(entry: VmEntry): ReturnType<VmOperations['start']> {
    await this.runImage(entry, entry.epoch);
    const { epoch, startedBy } = entry;
    return { runState: 'running', incarnation: startedBy ?? newIncarnation(), epoch };
  }

  /**
   * Resumes a VM that was paused in an open migration. This is safe because no commit is possible
   * without a Quiesced in the ledger. No effect unless the VM is paused. Failure:
   * ownership/refused.
   */
  async goOnInMove(entry: VmEntry): Promise<void> {
    const { hypervisor, log } = this.#context;
    const { vm, epoch, phase, quiesced } = entry;
    const [{ runState }, identity] = await Promise.all([
      hypervisor.look(vm), hypervisor.identity(vm),
    ]);
    if (runState !== 'paused') return;
    if (phase !== 'preparing' || quiesced !== null || !isLastStarted(identity, entry)) {
      throw new CodedError('ownership/refused', `${vm} is paused and must not resume by itself`);
    }
    await (await this.#context.gatesOf(vm)).bindLease(epoch);
    await (await hypervisor.monitor(vm)).cont();
    log.warn({ vm, epoch }, 'the VM resumes after an abandoned switchover');
  }

  /**
   * Handles a switchover that a dead runner left, which the target cannot continue. The VM resumes
   * and the migration needs a fresh attempt (runner/session-lost). If the ledger has its Quiesced,
   * the ledger must decide first (migration/torn).
   */
  async requireUntorn(entry: VmEntry): Promise<void> {
    const { vm, migration, quiesced } = entry;
    const note = await this.#context.readNote(vm);
    if (note?.stage !== 'quiescing' || note.migration !== migration) return;
    const why = 'the runner of the source died in the switchover';
    if (quiesced !== null) throw new CodedError('migration/torn', why);
    await this.goOnInMove(entry);
    await this.#context.world.note(vm, { ...note, stage: 'open' });
    throw new CodedError('runner/session-lost', why);
  }

  /** Kills any remaining VMM and boots the VM from its disks. */
  async startCold(before: VmEntry): Promise<{
    readonly runState: VmRunState; readonly incarnation: Incarnation; readonly epoch: number;
  }> {
    const { hypervisor, world } = this.#context;
    await this.#guard?.admit(before);
    const exit = await hypervisor.killVm(before.vm);
    let entry = before;
    if (entry.lastStarted === entry.epoch && entry.startedBy !== null) {
      const verdict = await proposeUntilAnswered(world, [{
        kind: 'restart', vm: entry.vm, epoch: entry.epoch, incarnation: entry.startedBy,
        reason: exitText(exit),
      }]);
      if (!verdict.accepted) throw new CodedError('ownership/refused', verdict.reason);
      entry = await this.ownEntry(entry.vm);
    }
    // The VMM opens the disks when it starts: nobody of before may write them any more.
    await (await this.#context.gatesOf(entry.vm)).raise(entry.epoch, entry.volumePermit);
    await followEdits(this.#context, entry);
    const { memoryBytes } = await hypervisor.spec(entry.vm);
    const fresh = newIncarnation();
    const { vm, epoch } = entry;
    const monitor = await this.#context.memory.admit({ vm, memoryBytes, isArrival: false },
      () => hypervisor.startCold({ vm, incarnation: fresh, epoch }));
    try {
      return await this.#run(entry, fresh, null, monitor);
    } catch (error) {
      await hypervisor.killVm(entry.vm);
      throw error;
    }
  }

  /** Gate, Started, stamp, lease, cont, network. `known` is null if only a lease wakes the VMM. */
  async #run(
    entry: VmEntry, running: Incarnation, imageStamp: number | null, known: VmMonitor | null,
  ): Promise<{
    readonly runState: VmRunState; readonly incarnation: Incarnation; readonly epoch: number;
  }> {
    const { world, hypervisor } = this.#context;
    const { vm, epoch } = entry;
    const gates = await this.#context.gatesOf(vm);
    await gates.raise(epoch, entry.volumePermit);
    if (isQuarantined(entry) || existsSync(disconnectedPath(hypervisor.paths(vm)))) {
      await gates.closeNics({ keepsRunning: true });
    }
    const verdict = await proposeUntilAnswered(world, [
      { kind: 'started', vm, epoch, incarnation: running, imageStamp },
    ]);
    if (!verdict.accepted) throw new CodedError('ownership/refused', verdict.reason);
    await hypervisor.stampImage({ vm, epoch });
    await gates.bindLease(epoch);
    const monitor = known ?? await hypervisor.monitor(vm);
    await monitor.cont();
    if (!isQuarantined(entry)) await gates.openNics();
    // Switches may know it at another host, and a guest that only answers would not tell them.
    await monitor.announceSelf().catch((error: unknown) => {
      this.#context.log.warn({ vm, error: String(error) }, 'the VM could not be announced');
    });
    await this.#context.noteEnded(vm, false);
    this.#context.log.info({ vm, epoch, incarnation: running }, 'the VM runs here');
    return { runState: 'running', incarnation: running, epoch };
  }

  async stopVm(step: Step<'stopVm'>): Promise<Stopped> {
    const { vm, graceMs } = step;
    const { hypervisor } = this.#context;
    // A VM has no VMM before it is created, and its copy may hold the mutex for hours.
    if (this.creations.has(vm) && await hypervisor.vmmPid(vm) === null) return {};
    return this.#turns.take(vm, async () => {
      if (await this.#isForNamesake(step)) return {};
      await withdrawPermit(hypervisor.paths(vm));
      const { byGuest } = await hypervisor.stopVm({ vm, graceMs });
      // A recovery may have failed before it made the files.
      if ((await hypervisor.look(vm)).runState === 'absent') return {};
      await (await this.#context.gatesOf(vm)).closeNics();
      if (byGuest || graceMs === 0) return {};
      return { warnings: [failureReport('vm/power-cut', `${vm} did not shut down within `
        + `${graceMs / 1_000} s, so its power was cut; what it had not written to disk is lost`)] };
    });
  }

  async destroyVmFiles(step: Step<'destroyVmFiles'>): Promise<void> {
    if (this.creations.has(step.vm)) {
      const entry = await readEntry(this.#context.world, step.vm);
      if (entry?.owner !== this.#context.host) this.creations.cancel(step.vm);
    }
    return this.#turns.take(step.vm, async () => {
      const entry = await readEntry(this.#context.world, step.vm);
      if (entry?.owner === this.#context.host || entry?.target === this.#context.host) {
        throw new CodedError(
          'ownership/refused', `${step.vm} belongs to this host: ${entry.phase}`);
      }
      const { vm, createdAtMs = entry?.createdAtMs } = step;
      if (await this.#isForNamesake({ ...step, createdAtMs })) return;
      // An older workflow does not say which VM it means, but it has stopped that one.
      const isUnidentified = entry === null && createdAtMs === undefined;
      if (isUnidentified && await this.#context.hypervisor.vmmPid(vm) !== null) return;
      // With an entry the VM has moved, and nobody has asked for the end of its data.
      if (entry !== null && await this.#removalOf(vm, entry) === 'set-aside') {
        return void await this.#setAside(vm);
      }
      await this.remove(vm);
      await this.#context.baselines.clear(vm);
    });
  }

  async #isForNamesake({ vm, createdAtMs }: VmStep): Promise<boolean> {
    if (createdAtMs === undefined) return false;
    return holdsNamesake(this.#context.hypervisor.paths(vm), { createdAtMs });
  }

  /**
   * Like `remove`, for a VM that another host owns. Files of a VM that ran here become its
   * baseline; files of an incoming migration are kept for its next attempt.
   */
  async retire(vm: VmName): Promise<void> {
    const remove = await this.checkRetirement(vm);
    await remove();
  }

  /** The checks of `retire`. Returns its removal, which must run in the same turn of the mutex. */
  async checkRetirement(vm: VmName): Promise<() => Promise<void>> {
    const { baselines, hypervisor, readNote } = this.#context;
    const note = await readNote(vm);
    const wasComing = note?.side === 'target';
    if (wasComing && await this.#mayCommit(vm, note.migration)) return async () => undefined;
    await this.#guard?.requireSaved(vm);
    const entry = await readEntry(this.#context.world, vm);
    const isNamesake = entry !== null && await holdsNamesake(hypervisor.paths(vm), entry);
    if (isNamesake || await this.#removalOf(vm, entry) === 'set-aside') {
      return async () => void await this.#setAside(vm);
    }
    return () => this.remove(vm, async (remains) => {
      if (remains.hasRun) await hypervisor.keepSnapshots(remains);
      if (wasComing) await baselines.setAside(remains);
      else if (remains.hasRun) await baselines.keep(remains);
    });
  }

  /** Failure: ownership/refused, if the ledger is older than the files. */
  async #removalOf(vm: VmName, entry: VmEntry | null): Promise<Exclude<RemovalStep, 'refuse'>> {
    const { hypervisor, host, seen } = this.#context;
    // Without an identity it is half made or half removed. A damaged one proves nothing.
    const files = await Promise.all([hypervisor.identity(vm), hypervisor.spec(vm)]).catch((error) =>
      (error instanceof CodedError && error.code === 'vm/unknown' ? 'delete' : 'set-aside'));
    if (typeof files === 'string') return files;
    const [{ imageStamp }, spec] = files;
    const hasLocalDisks = localDisks(spec).length > 0;
    const step = removalStep({
      host, entry, imageStamp, hasLocalDisks, seen: seen.of(vm), isOverruled: seen.isOverruled(vm),
    });
    if (step !== 'refuse') return step;
    throw new CodedError('ownership/refused', `${vm} stays on ${host}: the ledger gives it to ${
      entry?.owner} under epoch ${entry?.epoch}, but shows no copy newer than this one; see `
      + 'docs/operations/restore-ledger.md');
  }

  /**
   * Whether an offline migration to this host can still commit, or has. Its files must then stay,
   * because the source deletes its own after the Commit.
   */
  async #mayCommit(vm: VmName, migration: MigrationId): Promise<boolean> {
    const entry = await readEntry(this.#context.world, vm);
    return entry?.offline === true && entry.migration === migration
      && (entry.phase === 'preparing' || entry.owner === this.#context.host);
  }

  /** Like `remove`, before new files are made. Failure: recovery/old-copy. */
  async removeReplaced(vm: VmName): Promise<void> {
    await this.#guard?.requireSaved(vm);
    await this.remove(vm);
  }

  /** Removes everything of the VM from this host. The caller has checked the ledger. */
  async remove(vm: VmName, heir?: Heir): Promise<void> {
    await this.#context.forgetGates(vm);
    await this.#context.hypervisor.deleteVm(vm, heir);
    await this.#forgetNotes(vm);
  }

  async #setAside(vm: VmName): Promise<string> {
    await this.#context.forgetGates(vm);
    const keptPath = await this.#context.hypervisor.setVmAside(vm);
    await this.#forgetNotes(vm);
    return keptPath;
  }

  async #forgetNotes(vm: VmName): Promise<void> {
    await this.#context.world.note(vm, null);
    await this.#context.noteEnded(vm, false);
    await this.#context.seen.forgetFiles(vm);
  }
}
