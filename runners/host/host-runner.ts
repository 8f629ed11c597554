/**
 * Wires the parts of the host runner, serves its local socket, and runs the periodic sweep over
 * unattended VMs and migrations.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmRunState } from '../../contracts/runner.ts';
import type { LocalStatus, LocalVm } from '../../client/host-socket.ts';
import { withdrawPermit } from '../edge/boot-permit.ts';
import { LocalAutonomy } from '../edge/local-autonomy.ts';
import { rotateLogs } from '../hypervisor/log-rotation.ts';
import { holdsNamesake, type VmOrigin } from '../hypervisor/disk/vm-origin.ts';
import { baselinesByVm } from './baselines/baseline-store.ts';
import { HostConnectivity } from './connectivity/host-connectivity.ts';
import { Finish } from './finish.ts';
import { GuestChecks } from './guest-health/guest-checks.ts';
import { HealthMonitor } from './guest-health/health-monitor.ts';
import { removeTraces } from './guest-health/probe-trace.ts';
import { faultedVm, tendFault } from './guest-health/timed-fault.ts';
import { takeProfile } from './health/cpu-profile.ts';
import type { HostContext } from './host-context.ts';
import { changeImages } from './images/image-uploads.ts';
import { DomainGuard } from './libvirt/fencing/domain-guard.ts';
import { DomainReturn } from './libvirt/return/domain-return.ts';
import type { LocalHostOperations } from './local-api.ts';
import { HostShutdown } from './vm/host-shutdown.ts';
import { RestartBackoff } from './vm/lost-vms.ts';
import type { PeerGreeter } from './migration/peer-link.ts';
import { OfflineMigrations } from './offline/offline-migrations.ts';
import { tidyImages } from './images/image-transfer.ts';
import { OrphanSweep } from './vm/orphan-sweep.ts';
import { OwnershipReconciler } from './vm/ownership-reconciler.ts';
import { MigrationProbes } from './plan/migration-probes.ts';
import { HostRecovery } from './recovery/host-recovery.ts';
import { Restores } from './recovery/restore/restores.ts';
import { LeftTracking } from './outgoing/left-tracking.ts';
import { OutgoingMigrations } from './outgoing/outgoing-migrations.ts';
import { IncomingMigrations } from './incoming/incoming-migrations.ts';
import { isBaselineUseless } from './vm/removal.ts';
import { stoppedFiles } from './vm/stopped-files.ts';
import { connectConsole } from './vm/vm-console.ts';
import { VmMutex } from './vm/vm-mutex.ts';
import { VmOperations } from './vm/vm-operations.ts';
import { VmReconciler } from './vm/vm-reconciler.ts';

/** Sweep interval, ms. The sweep only ends work that was unattended for much longer. */
const sweepEveryMs = 3_000;
const sessionSweepMsMax = 10_000;
/** How often the ledger is asked whether VMs that left still exist, ms. */
const baselinesAskEveryMs = 60_000;

export class HostRunner {
  readonly #context: HostContext;
  readonly turns = new VmMutex();
  readonly vms: VmOperations;
  readonly sources: OutgoingMigrations;
  readonly targets: IncomingMigrations;
  readonly offline: OfflineMigrations;
  readonly autonomy: LocalAutonomy;
  readonly restores: Restores;
  readonly recovery: HostRecovery;
  readonly #domainGuard: DomainGuard;
  readonly domainReturn: DomainReturn;
  readonly connectivity: HostConnectivity;
  readonly guestHealth: HealthMonitor;
  readonly probes: MigrationProbes;
  readonly #orphans: OrphanSweep;
  readonly #reconciler: VmReconciler;
  readonly ownership: OwnershipReconciler;
  readonly shutdown: HostShutdown;
  readonly restarts = new RestartBackoff();
  readonly #startedAtMs = Date.now();
  readonly finish = new Finish(this);
  readonly #leftTracking = new LeftTracking(this);
  #baselinesAskedMs = -Infinity;
  #timer: NodeJS.Timeout | null = null;
  #sweeping = false;
  #imagesDueAtMs = 0;
  #sessionSweep: Promise<void> | null = null;
  #leaving: Promise<void> | null = null;
  #isTmpfsShort = false;
  #isAtRest: (vm: VmName) => boolean = () => false;

  constructor(context: HostContext) {
    this.#context = context;
    this.connectivity = new HostConnectivity(context);
    this.vms = new VmOperations(context, this.turns);
    this.sources = new OutgoingMigrations(context, this.turns, this.vms);
    this.targets = new IncomingMigrations(context, this.turns, this.vms);
    this.offline = new OfflineMigrations(context, this.turns, this.vms);
    this.restores = new Restores(context, this.turns, this.vms);
    this.recovery = new HostRecovery(
      { context, turns: this.turns, vms: this.vms, restores: this.restores });
    this.vms.useGuard(this.recovery.guard);
    const { libvirt } = context.domains;
    const guard = this.#domainGuard = new DomainGuard(context, libvirt);
    context.domains.use(guard);
    this.domainReturn = new DomainReturn({ context, libvirt, guard, restores: this.restores });
    this.probes = new MigrationProbes({ context, sources: this.sources, targets: this.targets });
    this.shutdown = new HostShutdown(context, this.turns, (vm) => this.isMoving(vm));
    this.#orphans = new OrphanSweep(context, this.turns, this.vms);
    this.#reconciler = new VmReconciler({ log: context.log });
    this.autonomy = new LocalAutonomy({
      context, mutex: this.turns, shutdown: this.shutdown, restarts: this.restarts,
      isMoving: (vm) => this.isMoving(vm), onRunning: (vm) => this.ownership.noteRunning(vm),
    });
    this.ownership = new OwnershipReconciler(context, this);
    const { host, log, seen, hypervisor } = context;
    this.guestHealth = new HealthMonitor({
      host, log, entries: () => seen.names().flatMap((vm) => seen.of(vm)?.entry ?? []),
      checks: new GuestChecks({ hypervisor, isMoving: (vm) => this.isMoving(vm) }),
    });
  }

  /** Accepts or refuses a source runner's hello. */
  get greet(): PeerGreeter {
    return this.targets.greet;
  }
  get openMoveCount(): number {
    return this.sources.count + this.targets.count + this.offline.count;
  }
  isMoving(vm: VmName): boolean {
    return this.sources.has(vm) || this.targets.has(vm) || this.offline.has(vm);
  }

  /** Ends and deletes a VM whose deletion is pending in the ledger. */
  removeVm(vm: VmName, origin: VmOrigin): Promise<void> {
    this.vms.creations.cancel(vm);
    return this.turns.take(vm, async () => {
      if (await holdsNamesake(this.#context.hypervisor.paths(vm), origin)) return;
      await withdrawPermit(this.#context.hypervisor.paths(vm));
      await this.vms.remove(vm);
      await this.#context.baselines.clear(vm);
    });
  }

  /** The operations of the local socket, which work without Temporal. */
  localOperations(
    checks: () => Promise<Readonly<Record<string, string>>>,
  ): Omit<LocalHostOperations, 'invokeFunction' | 'read'> {
    return {
      listVms: () => this.#listVms(),
      status: async (): Promise<LocalStatus> => ({
        host: this.#context.host,
        pid: process.pid,
        startedAtMs: this.#startedAtMs,
        checks: await checks(),
        openMigrations: (await this.#context.hypervisor.list())
          .map(({ vm }) => vm)
          .filter((vm) => this.isMoving(vm)),
        finishing: this.finish.isAsked,
        heardHosts: [...this.#context.heardHosts()],
      }),
      changeImages: (request, socket) => changeImages(this.#context, request, socket),
      finish: async () => this.finish.ask(),
      shutdown: (graceMs) => this.shutdown.run(graceMs),
      stopVm: ({ vm, graceMs }) => this.#stopLocally(vm, graceMs),
      vmFiles: async ({ vm }) =>
        stoppedFiles(this.#context.hypervisor, await this.vms.ownEntry(vm)),
      unlockUnclaimed: (name) => this.#context.hypervisor.keys.unlockUnclaimed(name),
      profile: (durationMs) =>
        takeProfile(join(this.#context.config.runtimeDir, 'runner.cpuprofile'), durationMs),
      listBaselines: async () => baselinesByVm(await this.#context.baselines.list()),
      clearBaselines: ({ vm }) => this.#context.baselines.clear(vm),
      openConsole: (input) => connectConsole(this.#context, input),
      consoleHistory: ({ vm }) => this.#context.hypervisor.consoleTail({ vm, bytesMax: 64 * 1024 }),
    };
  }

  async #listVms(): Promise<readonly LocalVm[]> {
    const { hypervisor } = this.#context;
    const found = await hypervisor.list();
    return Promise.all(found.map(async ({ vm, runState, incarnation, vmmPid }) => {
      const spec = await hypervisor.spec(vm);
      return {
        name: vm, runState, incarnation, vmmPid,
        memoryBytes: spec.memoryBytes, vcpuCount: spec.vcpuCount,
      };
    }));
  }

  /** A stop needs no ledger: it can only end a copy, never make a second one. */
  async #stopLocally(vm: VmName, graceMs: number): Promise<VmRunState> {
    // Nothing can cancel the migration of a held VM.
    if (this.isMoving(vm) && !this.#context.isHeld(vm)) {
      throw new CodedError('migration/open', `${vm} is being migrated; cancel that first`);
    }
    const { hypervisor } = this.#context;
    await hypervisor.spec(vm);
    // Before it ends: it must stay ended also if this process does not live to see it.
    await this.#context.noteEnded(vm, true);
    await hypervisor.stopVm({ vm, graceMs });
    return (await hypervisor.look(vm)).runState;
  }

  /**
   * Handles the removal of this host from the cluster: ends and deletes any copy of a VM that
   * another host owns by now, then lets the runner exit.
   */
  leave(reason: string): Promise<void> {
    this.#context.log.error({ reason }, 'this host was removed; the runner exits');
    return this.#leaving ??= this.ownership.adopt().finally(() => this.finish.ask());
  }

  /** Starts the periodic sweep, which skips VMs at rest, and the handling of VMM exits. */
  watch(isAtRest: (vm: VmName) => boolean = () => false): void {
    this.#isAtRest = isAtRest;
    this.#context.hypervisor.onVmmGone((vm) => {
      this.#reconcileGone(vm).catch((error: unknown) => {
        this.#context.log.error({ vm, error: String(error) }, 'handling a dead VMM failed');
      });
    });
    this.#context.replication.events.on('left', (vm) => {
      for (const part of [this.restores, this.restarts, this.#context.forecasts]) part.forget(vm);
      this.ownership.noteStopped(vm);
    });
    this.#context.replication.start();
    this.#context.domains.start();
    this.#domainGuard.start();
    this.guestHealth.start();
    void removeTraces().catch(() => undefined);
    this.connectivity.watch(() => this.openMoveCount > 0);
    this.#timer = setInterval(() => void this.#sweep(), sweepEveryMs);
    void this.#sweep();
  }

  /** Beside the sweep, because it waits for other hosts. */
  #tidyImages(): void {
    if (performance.now() < this.#imagesDueAtMs) return;
    this.#imagesDueAtMs = performance.now() + 6 * 3_600_000;
    void tidyImages(this.#context, Date.now());
  }

  async #sweep(): Promise<void> {
    if (this.#sweeping) return;
    this.#sweeping = true;
    try {
      await this.#sweepSessions();
      const vms = await this.#context.hypervisor.list();
      this.#leftTracking.noteFound(vms.map(({ vm }) => vm));
      await this.#reconciler.take(vms, async ({ vm, runState }) => {
        if (this.vms.creations.has(vm) || this.offline.has(vm)) return;
        if (this.#context.isHeld(vm)) return this.#tendHeld(vm, runState);
        await tendFault(faultedVm(this.#context.hypervisor, vm));
        void this.restores.tend(vm);
        this.recovery.guard.tend(vm, runState === 'running');
        if (runState === 'running') this.ownership.noteRunning(vm);
        else if (runState !== 'stopped' || !this.#isAtRest(vm)) await this.ownership.reconcile(vm);
        if (runState !== 'running' && runState !== 'paused') return;
        await this.#mendVolumes(vm);
        if (!await this.autonomy.holds(vm)) await rotateLogs(this.#context.hypervisor.paths(vm));
        if (runState !== 'running') return;
        await this.ownership.completeAdoption(vm);
        if (this.isMoving(vm)) return;
        void this.#leftTracking.end(this.#context, vm);
        // A migration repeats it, and reports its failure.
        await this.#context.hypervisor.inspectAhead(vm).catch(() => undefined);
      });
      await this.#tidyBaselines();
      await this.#watchMemory();
      await this.#orphans.run();
      this.#tidyImages();
    } catch (error) {
      this.#context.log.error({ error: String(error) }, 'sweep failed');
    } finally {
      this.#sweeping = false;
    }
  }

  /** The session of a held VM may wait for an operator, and the rest of the sweep must not. */
  async #sweepSessions(): Promise<void> {
    this.#sessionSweep ??= this.sources.sweep().then(() => this.targets.sweep())
      .catch((error: unknown) => this.#context.log.error({ error: String(error) }, 'sweep failed'))
      .finally(() => { this.#sessionSweep = null; });
    await Promise.race([this.#sessionSweep, sleep(sessionSweepMsMax, undefined, { ref: false })]);
  }

  async #tidyBaselines(): Promise<void> {
    const { baselines, hypervisor, host, seen, world } = this.#context;
    await baselines.tidy();
    if (world.nowMs() < this.#baselinesAskedMs + baselinesAskEveryMs) return;
    this.#baselinesAskedMs = world.nowMs();
    const here = await hypervisor.names();
    await baselines.forgetUseless(async (vm) => {
      // Silence, as of a held VM, shows nothing.
      const entry = await world.ledger.readVm(vm).catch(() => undefined);
      if (entry?.spec.encrypted) await baselines.clearUnencrypted(vm);
      return entry !== undefined
        && isBaselineUseless({ host, entry, seen: seen.of(vm), hasFiles: here.includes(vm) });
    });
  }

  /** What a held VM needs without the ledger: a seal must still end it, and its disks be served. */
  async #tendHeld(vm: VmName, runState: VmRunState): Promise<void> {
    void this.restores.tend(vm);
    this.recovery.guard.tend(vm, runState === 'running');
    if (runState === 'running' && !this.turns.isBusy(vm)) await this.#mendVolumes(vm);
  }

  /** Admission cannot keep other programs from filling a shared tmpfs. */
  async #watchMemory(): Promise<void> {
    const { memory, config: { memoryDir }, log } = this.#context;
    const missingBytes = -(await memory.room()).tmpfsBytes;
    if (missingBytes > 0 && !this.#isTmpfsShort) {
      log.error({ memoryDir, missingBytes }, 'guests no longer fit in their tmpfs; enlarge it');
    }
    this.#isTmpfsShort = missingBytes > 0;
  }

  async #mendVolumes(vm: VmName): Promise<void> {
    const mended = await this.turns.take(vm, () => this.#context.hypervisor.mendVolumes(vm));
    if (mended.length > 0) {
      this.#context.log.warn({ vm, disks: mended }, 'links to shared volumes were restarted');
    }
  }

  /** Handles a closed monitor at once; the next sweep would notice it only seconds later. */
  async #reconcileGone(vm: VmName): Promise<void> {
    // How it ended is written once it is reaped.
    await this.#context.hypervisor.waitExit({ vm, timeoutMs: sweepEveryMs }).catch(() => null);
    await this.ownership.reconcile(vm);
  }

  async close(): Promise<void> {
    if (this.#timer !== null) clearInterval(this.#timer);
    this.#domainGuard.close();
    this.connectivity.close();
    this.guestHealth.close();
    this.autonomy.close();
    this.offline.close();
    await Promise.all([
      this.sources.closeAll(), this.targets.closeAll(), this.vms.creations.close()]);
  }
}
