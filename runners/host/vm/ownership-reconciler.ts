/** Brings this host's VMs in line with the ledger, by the decisions of ownership-steps.ts. */
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmRunState } from '../../../contracts/runner.ts';
import { wallClockStepMs } from '../../../lib/wall-clock.ts';
import type { LocalAutonomy } from '../../edge/local-autonomy.ts';
import { requireBridges } from '../../hypervisor/tap.ts';
import type { HostContext } from '../host-context.ts';
import type { IncomingMigrations } from '../incoming/incoming-migrations.ts';
import { clearLeftCheck } from '../incoming/leftover-check.ts';
import { settleHere } from '../incoming/settle-here.ts';
import { declineStart, proposeUntilAnswered, readEntry } from '../migration/ledger-steps.ts';
import { halfOfPostCopy, isUnstartedSource } from '../migration/post-copy.ts';
import type { OutgoingMigrations } from '../outgoing/outgoing-migrations.ts';
import type { HostRecovery } from '../recovery/host-recovery.ts';
import type { HostShutdown } from './host-shutdown.ts';
import { stoppedStep, type RestartBackoff } from './lost-vms.ts';
import { adoptionStep, idleStep, isArriving } from './ownership-steps.ts';
import type { AdoptionStep, IdleStep, LocalCopy } from './ownership-steps.ts';
import { isSourceOfDeleted } from './removal.ts';
import { markFiles } from './unmarked-files.ts';
import type { VmMutex } from './vm-mutex.ts';
import type { VmOperations } from './vm-operations.ts';

const lostSession = 'the runner of the source lost the session while the VM was paused';

interface ReconcilerParts {
  readonly turns: VmMutex;
  readonly vms: VmOperations;
  readonly sources: OutgoingMigrations;
  readonly targets: IncomingMigrations;
  readonly autonomy: LocalAutonomy;
  readonly recovery: HostRecovery;
  readonly shutdown: HostShutdown;
  readonly restarts: RestartBackoff;
}

export class OwnershipReconciler {
  readonly #context: HostContext;
  readonly #parts: ReconcilerParts;
  /** VMs that were seen running, and were not asked to stop since. */
  readonly #ran = new Set<VmName>();
  /** The epochs of VMs whose VMM did not respond at their adoption. */
  readonly #unresponsive = new Map<VmName, number>();

  constructor(context: HostContext, parts: ReconcilerParts) {
    this.#context = context;
    this.#parts = parts;
  }

  noteRunning(vm: VmName): void {
    this.#ran.add(vm);
  }

  noteStopped(vm: VmName): void {
    this.#ran.delete(vm);
  }

  /**
   * Adopts the VMs found after a restart of this process. A VM unknown to the ledger is left alone,
   * so that a recreated ledger never costs a disk.
   */
  async adopt(): Promise<void> {
    const { hypervisor, log } = this.#context;
    const { running, stopped } = await hypervisor.adopt();
    const adopt = async (vm: VmName): Promise<void> => {
      const adopted = this.#parts.turns.take(vm, () => this.#adoptOne(vm)).catch((error) => {
        log.error({ vm, error: String(error) }, 'adoption failed; the VM is left as it is');
      });
      // A held VM may wait for an operator, and the others must not.
      if (!this.#context.isHeld(vm)) await adopted;
    };
    const { silent = [], responsive = [] } =
      Object.groupBy(running, ({ runState }) => (runState === 'failed' ? 'silent' : 'responsive'));
    // Each silent VMM costs a timeout, and after a lost lease all of a host's may be silent.
    const waiting = Promise.all(silent.map(({ vm }) => adopt(vm)));
    for (const vm of [...responsive.map((seen) => seen.vm), ...stopped]) await adopt(vm);
    await waiting;
  }

  async #adoptOne(vm: VmName): Promise<void> {
    const { hypervisor, host, world, log } = this.#context;
    await markFiles(this.#context, vm).catch((error: unknown) => {
      log.error({ vm, error: String(error) }, 'its origin was not recorded; restart the runner');
    });
    if (await this.#parts.autonomy.holds(vm)) return;
    const entry = await readEntry(world, vm);
    // This comes first, because a VMM that lacks pages may not respond.
    const lacksPages = entry !== null && halfOfPostCopy(entry, host) === 'target';
    if (lacksPages) await this.#parts.targets.resume(entry);
    const { runState } = await hypervisor.look(vm);
    log.info({ vm, runState, owner: entry?.owner, phase: entry?.phase }, 'adopting');
    if (entry === null) {
      return log.warn({ vm }, 'the ledger does not know this VM: it is left alone');
    }
    if (runState === 'failed') this.#unresponsive.set(vm, entry.epoch);
    const hasArrived = isArriving(entry, host) && entry.lastStarted === entry.epoch
      && (runState === 'running' || runState === 'paused');
    if (hasArrived && !lacksPages) await clearLeftCheck(this.#context, vm);
    const copy = await this.#copyOf(entry, runState);
    await this.#carryOut(adoptionStep(copy), copy);
  }

  /**
   * Sets the NIC gates of a VM that did not respond at its adoption and runs now. After a pause by
   * its lease, a renewal resumes the VMM, but opens only the gates that this process has opened.
   */
  async completeAdoption(vm: VmName): Promise<void> {
    if (!this.#unresponsive.has(vm)) return;
    const [{ hypervisor, ledger }, { turns, sources, targets }] = [this.#context, this.#parts];
    await turns.take(vm, async () => {
      if (sources.has(vm) || targets.has(vm)) return;
      const [entry, { runState }] = [await ledger.readVm(vm), await hypervisor.look(vm)];
      if (runState !== 'running') return;
      // A start under a later epoch has set the gates itself.
      if (entry !== null && entry.epoch === this.#unresponsive.get(vm)) {
        const copy = await this.#copyOf(entry, runState);
        const step = adoptionStep(copy);
        if (step === 'open-nics' || step === 'close-nics') await this.#carryOut(step, copy);
      }
      this.#unresponsive.delete(vm);
    });
  }

  /** Reconciles a VM that is not running and has no session: resumes, reverts or removes it. */
  reconcile(vm: VmName): Promise<void> {
    const { hypervisor, ledger, world } = this.#context;
    const { turns, sources, targets, autonomy } = this.#parts;
    return turns.take(vm, async () => {
      if (sources.has(vm) || !(await targets.letGo(vm))) return;
      const { runState } = await hypervisor.look(vm);
      const isAutonomous = await autonomy.holds(vm);
      if (isAutonomous && (runState === 'stopped' || runState === 'running')) {
        return autonomy.tend(vm);
      }
      if (runState === 'absent') return;
      // Waiting for the ledger under the mutex would block the VM's next local boot.
      const entry = await (isAutonomous ? ledger.readVm(vm) : readEntry(world, vm));
      if (entry === null) return this.#removeOldSource(vm, runState);
      if (runState === 'stopped') await this.#settleStopped(entry);
      await this.#settleIdle(entry, runState);
    });
  }

  /** A deletion goes only to the VM's last host, while an earlier one may not have removed it. */
  async #removeOldSource(vm: VmName, runState: VmRunState): Promise<void> {
    const { seen, host, log } = this.#context;
    if (runState === 'running' || !isSourceOfDeleted(seen.of(vm)?.entry, host)) return;
    log.warn({ vm }, 'removing the leftovers of a VM that has migrated and was deleted');
    await this.#parts.vms.retire(vm);
  }

  async #copyOf(entry: VmEntry, runState: VmRunState): Promise<LocalCopy> {
    const { host } = this.#context;
    const note = isArriving(entry, host) ? await this.#context.readNote(entry.vm) : null;
    const isFencedSource = runState === 'failed' && isUnstartedSource(entry, host)
      && await this.#parts.vms.isFencedSource(entry.vm);
    return { entry, host, runState, note, isFencedSource };
  }

  async #settleIdle(entry: VmEntry, runState: VmRunState): Promise<void> {
    const copy = await this.#copyOf(entry, runState);
    await this.#carryOut(idleStep(copy, this.#context.world.nowMs() + wallClockStepMs()), copy);
  }

  async #carryOut(step: AdoptionStep | IdleStep, { entry, runState }: LocalCopy): Promise<void> {
    const { log } = this.#context;
    const { vms, sources } = this.#parts;
    const { vm } = entry;
    switch (step) {
      case 'retire':
        log.warn({ vm, owner: entry.owner }, 'removing the leftovers of a migrated VM');
        return vms.retire(vm);
      case 'start':
        log.warn({ vm, runState }, 'resuming or restarting a paused VM that this host owns');
        await vms.start(entry);
        return;
      case 'keep-source-image': return sources.resume(entry);
      case 'serve-pages': return sources.takeUp(entry);
      case 'resume-source': return vms.goOnInMove(entry);
      case 'abort': case 'revert': return this.#takeBack(step, entry);
      case 'start-arrival': return vms.runImage(entry, entry.epoch - 1);
      case 'resume-arrival': return this.#resumeArrival(entry);
      case 'report-damage':
        return log.error({ vm }, 'the VM is paused with damaged memory; run novacron vm resolve');
      case 'open-nics':
        await (await this.#context.gatesOf(vm)).openNics();
        return this.#settleArrival(entry);
      case 'close-nics': return (await this.#context.gatesOf(vm)).closeNics({ keepsRunning: true });
      default: step satisfies 'leave';
    }
  }

  /** Started is recorded, but `cont` was not reached: the image resumes under the same epoch. */
  async #resumeArrival(entry: VmEntry): Promise<void> {
    const { incarnation } = await this.#context.hypervisor.identity(entry.vm);
    if (incarnation === null || incarnation !== entry.startedBy) return;
    // An adoption leaves this undone if the VMM is silent.
    await clearLeftCheck(this.#context, entry.vm);
    await this.#parts.vms.runImage(entry, entry.epoch);
    await this.#settleArrival(entry);
  }

  /** No control worker of this site settles a migration from another one. */
  async #settleArrival(entry: VmEntry): Promise<void> {
    if (entry.phase !== 'unsettled' || entry.previous !== null) return;
    await settleHere(this.#context, entry);
  }

  /** If the ledger returns the VM, it resumes at once. */
  async #takeBack(kind: 'abort' | 'revert', { vm, migration, epoch }: VmEntry): Promise<void> {
    if (migration === null) return;
    const event = { kind, vm, migration, epoch, reason: lostSession };
    const { accepted, entry } = await proposeUntilAnswered(this.#context.world, [event]);
    this.#context.log.warn({ event, accepted }, 'asked the ledger to take the VM back');
    if (accepted && entry?.phase === 'owned') await this.#settleIdle(entry, 'paused');
  }

  /** Handles a VM without a VMM: restarts it cold after a crash, or records a deliberate stop. */
  async #settleStopped(entry: VmEntry): Promise<void> {
    const { hypervisor, host, world, log } = this.#context;
    const { vm, epoch, migration, startedBy } = entry;
    const note = await this.#context.readNote(vm);
    if (note?.stage === 'declining' && entry.phase === 'unsettled' && entry.owner === host
      && note.migration === migration && entry.lastStarted === epoch && startedBy !== null) {
      log.warn({ vm, epoch }, 'it never ran here: its start is taken back');
      return declineStart(world, { vm, migration, epoch, incarnation: startedBy });
    }
    if (this.#parts.shutdown.isUnderWay) return;
    // A guest that powered off for its host's shutdown counts as lost with the host.
    const exit = await this.#parts.shutdown.hasEnded(entry) ? null : await hypervisor.lastExit(vm);
    const endedHere = await this.#context.wasEnded(vm);
    const step = stoppedStep({ entry, host, exit, endedHere, ranHere: this.#ran.has(vm) });
    if (step === 'record') {
      await proposeUntilAnswered(world, [{ kind: 'desire', vm, epoch, desired: 'stopped' }]);
      log.warn({ vm, exit, endedHere }, 'the VM was ended on purpose: the ledger is told');
    } else if (step === 'start' && await this.#mustWait(entry)) {
      return;
    } else if (step === 'start' && this.#parts.restarts.take(vm, world.nowMs())) {
      log.warn({ vm, epoch, exit }, 'its VMM is gone: the VM is started again');
      try {
        await this.#parts.vms.start(entry);
      } catch (error) {
        log.error({ vm, error: String(error) }, 'a lost VM could not be started');
      }
    }
    this.#ran.delete(vm);
  }

  /** A wait for the repository, a bridge or a mount must not use up the VM's restarts. */
  #mustWait(entry: VmEntry): Promise<boolean> {
    const { hypervisor } = this.#context;
    return Promise.all([
      this.#parts.recovery.guard.admit(entry), hypervisor.requireDirectories(),
      requireBridges(hypervisor.config.bridges, entry.spec.nics),
    ]).then(() => false, (error: unknown) => {
      this.#context.log.warn({ vm: entry.vm, error: String(error) }, 'the VM is not started');
      return true;
    });
  }
}
