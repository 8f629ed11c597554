/**
 * Migrations from this host: one SourceMigration per VM, created by the first step that needs it
 * and joined by later ones. Decides when an unattended one ends and what remains afterwards.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defaultVerification } from '../../../contracts/migration/verification.ts';
import { CodedError, FinalError } from '../../../contracts/failures.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type {
  HostActivities, LateStats, LiveCopyInput, SessionOutcome, SessionProgress, StepInput,
} from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { chosenRdma } from '../../../contracts/migration/rdma.ts';
import { runningLocalDisks } from '../../../contracts/runner.ts';
import { bytes, bytesPerSecond, millis } from '../../../contracts/units.ts';
import type { StepCall } from '../../../activities/host-activities.ts';
import { flushImages } from '../../hypervisor/disk/flush.ts';
import { DiskImages } from '../../hypervisor/disk/image-exports.ts';
import { OutgoingStream } from '../../hypervisor/outgoing-stream.ts';
import { releaseVcpus, throttleVcpus } from '../../hypervisor/vcpu-throttle.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';
import { policyAsPrepared } from './engine-choice.ts';
import { epochBetweenSites } from '../incoming/cross-site-steps.ts';
import { untilSwitchedOver } from '../finish.ts';
import type { MigrationForecast } from '../forecast/migration-forecast.ts';
import { FrozenImages } from './frozen-images.ts';
import { resolveEndpoint } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import { proposeUntilAnswered, readEntry, requirePreparing } from '../migration/ledger-steps.ts';
import { MirrorSet } from '../migration/mirror/mirror-set.ts';
import { isUnstartedSource } from '../migration/post-copy.ts';
import { sourceWithFaultPoints } from '../fault-injection/ports-with-fault-points.ts';
import { Route, type Comparisons } from './route.ts';
import { SourceMigration } from '../migration/source/source-migration.ts';
import { overStream } from '../migration/source/stream-source.ts';
import { Throttle, throttleLimit } from '../migration/throttle.ts';
import { GuestProbes } from './guest-probes.ts';
import { SourceRemovals } from './source-removals.ts';
import { injectedFault } from '../fault-injection/injected-faults.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';
import { sourceVmm } from '../vm/vm-ports.ts';
import type { VmOperations } from '../vm/vm-operations.ts';

type CommandInput = Parameters<HostActivities['commandSession']>[0];

/** How often a waiting call marks its session as attended, ms. */
const attendEveryMs = 1_000;
/** No copy stays unattended for longer, ms. */
const outageMsMax = 30 * 60_000;

/** Waits for work that outlives the call. A cancelled call throws; the work continues. */
function whileCalled<T>(work: Promise<T>, { signal }: StepCall): Promise<T> {
  const left = Promise.withResolvers<never>();
  const leave = (): void => left.reject(new CodedError('migration/cancelled', 'nobody waits'));
  if (signal.aborted) leave();
  signal.addEventListener('abort', leave, { once: true });
  return Promise.race([work, left.promise]).finally(() => {
    signal.removeEventListener('abort', leave);
  });
}

/**
 * Returns the action for an unattended session. One in switchover or serving pages is left to
 * finish. But if this host owns the VM again, a failover returned it from a lost target, and the
 * pages will never be fetched. Pure.
 */
export function unattendedStep(
  entry: Pick<VmEntry, 'owner' | 'phase'> | null, host: HostName, phase: SessionProgress['phase'],
): 'release' | 'abort' | 'leave' {
  const isOwned = entry?.phase === 'owned';
  if (entry === null || (isOwned && entry.owner !== host)) return 'release';
  const isBusy = phase === 'switchover' || (phase === 'post-copy' && !isOwned);
  return entry.owner !== host || isBusy ? 'leave' : 'abort';
}

/** Whether a copy still waits for an absent Temporal: for as long as it has run. Pure. */
export const outlastsOutage = (
  { startedAtMs, attendedAtMs }: Pick<SourceMigration, 'startedAtMs' | 'attendedAtMs'>,
  nowMs: number,
): boolean => nowMs - attendedAtMs < Math.min(attendedAtMs - startedAtMs, outageMsMax);

/** Who calls again would only join the same ended try. */
const asEnded = (error: unknown): never => {
  throw error instanceof CodedError ? new FinalError(error.code, error.detail, error) : error;
};

export class OutgoingMigrations {
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  readonly #vms: VmOperations;
  readonly #moves = new Map<VmName, {
    readonly migration: string;
    readonly move: SourceMigration;
    /** What was prepared for it at the target. */
    readonly attempt: string | undefined;
  }>();
  readonly #forecasts = new WeakMap<SourceMigration, MigrationForecast>();
  readonly #frozen: FrozenImages;
  readonly #comparisons: Comparisons = new Map();
  /** Probes of VMs for dry runs. */
  readonly gauges: GuestProbes;
  readonly removals: SourceRemovals;

  constructor(context: HostContext, turns: VmMutex, vms: VmOperations) {
    this.#context = context;
    this.#turns = turns;
    this.#vms = vms;
    this.#frozen = new FrozenImages(context, turns, vms);
    this.gauges = new GuestProbes(turns);
    this.removals = new SourceRemovals(turns, context.log);
  }

  /** Whether the VM has a session here; the sweep skips such VMs. */
  has(vm: VmName): boolean {
    return this.#moves.has(vm) || this.#frozen.has(vm);
  }
  get count(): number {
    return this.#moves.size + this.#frozen.count;
  }

  async copyDisk(input: LiveCopyInput, call: StepCall): Promise<void> {
    const move = await this.#open(input, call);
    await this.#attended(move, whileCalled(move.syncDisks().catch(asEnded), call));
  }

  async copyMemoryAndSwitchOver(
    input: LiveCopyInput, call: StepCall,
  ): Promise<SessionOutcome> {
    const move = await this.#open(input, call);
    const ended = await this.#attended(move, whileCalled(move.run().catch(asEnded), call));
    const outcome = this.#forecasts.get(move)?.ended(ended) ?? ended;
    // The next step waits as long anyway, and control may share its CPUs with the arriving guest.
    return outcome.kind === 'handed-over' ? sleep(timing.exactnessCheckAfterMs, outcome) : outcome;
  }

  async command(input: CommandInput): Promise<void> {
    const served = this.#frozen.find(input);
    if (served === null) {
      const move = this.#find(input);
      await move.command(input.command);
      return this.#forecasts.get(move)?.commanded(input.command);
    }
    if (input.command.kind !== 'set-bandwidth') {
      throw new CodedError('migration/past-return', `${input.command.kind}: the VM runs elsewhere`);
    }
    served.setBandwidth(input.command.bandwidthBytesPerSecond);
  }

  peek(step: StepInput): SessionProgress | null {
    const known = this.#moves.get(step.vm);
    if (known?.migration !== step.migration || known.move.isClosed) return null;
    const progress = known.move.progress();
    return this.#forecasts.get(known.move)?.annotate(progress) ?? progress;
  }

  /**
   * Removes the source's image and files, or keeps them as a baseline, once the ledger shows the
   * migration settled elsewhere. Returns the session's final counters, or null if it is gone.
   */
  release(input: StepInput): Promise<LateStats | null> {
    return this.removals.after<LateStats | null>(input.vm, async () => {
      const entry = await readEntry(this.#context.world, input.vm);
      if (entry?.owner === this.#context.host || entry?.phase === 'unsettled') {
        throw new CodedError('ownership/refused', `${input.vm} is ${entry.phase}, not released`);
      }
      const known = this.#moves.get(input.vm);
      const last = known?.migration === input.migration ? known.move.progress() : null;
      await this.#close(input.vm);
      if (last === null) return this.#vms.retire(input.vm).then(() => ({ result: null }));
      // The host may be switched off as soon as the result is known.
      await this.#context.replication.handedOff(input.vm);
      return {
        result: { bytesOnWire: last.bytesOnWire, memoryBytesSent: last.bytesDone },
        remove: await this.#vms.checkRetirement(input.vm),
      };
    });
  }

  /**
   * Compensation: the session ends. If the ledger gave the VM back, it runs here; if a failover has
   * given it to another host meanwhile, nothing of it is kept.
   */
  async abort(input: StepInput): Promise<void> {
    const known = this.#moves.get(input.vm);
    if (known !== undefined && known.migration === input.migration) {
      await known.move.abort('compensation');
    }
    await this.#turns.take(input.vm, async () => {
      const entry = await readEntry(this.#context.world, input.vm);
      if (entry?.phase !== 'owned') return;
      await this.#close(input.vm);
      if (entry.owner !== this.#context.host) return this.#vms.retire(input.vm);
      const { runState } = await this.#context.hypervisor.look(input.vm);
      // Any other silent VMM could boot cold. Without a revert, a renewal wakes it.
      const canResume = runState === 'paused' || (runState === 'failed'
        && entry.lastStarted < entry.epoch && await this.#vms.isFencedSource(input.vm));
      if (canResume && entry.desired === 'running') await this.#vms.start(entry);
    });
  }

  /** See FrozenImages; without effect while a session here serves it. */
  async resume(entry: VmEntry): Promise<void> {
    if (!this.#moves.has(entry.vm)) await this.#frozen.resume(entry);
  }

  /** Like `resume`, but logs a failure; the sweep retries. */
  async takeUp(entry: VmEntry): Promise<void> {
    if (!this.#moves.has(entry.vm)) await this.#frozen.takeUp(entry);
  }

  /**
   * Sessions that nobody waits for end by the ledger's rules, so that a terminated workflow leaves
   * a VM that runs and a migration that ends.
   */
  async sweep(): Promise<void> {
    await this.#frozen.sweep();
    for (const [vm, { migration, move }] of this.#moves) {
      if (move.needsSuccessor) {
        const left = await readEntry(this.#context.world, vm);
        await this.#turns.take(vm, async () => {
          await this.#close(vm);
          if (left !== null) await this.takeUp(left);
        });
        continue;
      }
      if (move.isClosed && await this.#context.hypervisor.vmmPid(vm) === null) {
        // The VMM died in the switchover: reconciliation restarts the VM.
        await this.#turns.take(vm, () => this.#close(vm));
        continue;
      }
      if ((move.phase === 'post-copy' || move.phase === 'ended') && await this.#isDeclined(vm)) {
        // Reconciliation of paused VMs asks the ledger to revert it.
        await this.#turns.take(vm, () => this.#close(vm));
        continue;
      }
      const idleMs = this.#context.world.nowMs() - move.attendedAtMs;
      if (idleMs < timing.sessionUnattendedMsMax) continue;
      const entry = await readEntry(this.#context.world, vm);
      const isOpen = entry?.phase === 'preparing' && entry.migration === migration;
      if (isOpen && outlastsOutage(move, this.#context.world.nowMs())) continue;
      const step = unattendedStep(entry, this.#context.host, move.phase);
      if (step === 'release') {
        this.#context.log.warn({ vm, migration }, 'nobody released the source: it is released now');
        await this.#turns.take(vm, async () => {
          await this.#close(vm);
          await this.#vms.retire(vm);
        });
      } else if (step === 'abort') {
        this.#context.log.warn({ vm, migration, idleMs }, 'aborting an unattended migration');
        await move.abort('nobody attended the move');
        if (entry?.phase === 'preparing' && entry.migration !== null) {
          await proposeUntilAnswered(this.#context.world, [{
            kind: 'abort', vm, migration: entry.migration, epoch: entry.epoch,
            reason: 'nobody attended the move',
          }]);
        }
        await this.#close(vm);
      }
    }
  }

  /** It was handed over, and the start that the target had recorded is taken back. */
  async #isDeclined(vm: VmName): Promise<boolean> {
    const { world, host } = this.#context;
    return isUnstartedSource(await readEntry(world, vm), host);
  }

  /** At runner exit: the next runner continues with the data already copied. */
  async closeAll(): Promise<void> {
    await this.gauges.endAll();
    const moves = [...this.#moves.values()];
    await untilSwitchedOver(() => moves.some(({ move }) => move.phase === 'switchover'));
    for (const vm of this.#moves.keys()) await this.#close(vm);
    await this.#frozen.closeAll();
    await this.removals.idle();
  }

  async #close(vm: VmName): Promise<void> {
    const known = this.#moves.get(vm);
    this.#moves.delete(vm);
    await known?.move.close();
    await this.#frozen.close(vm);
  }

  async #attended<T>(move: SourceMigration, work: Promise<T>): Promise<T> {
    move.attend();
    const timer = setInterval(() => move.attend(), attendEveryMs);
    try {
      return await work;
    } finally {
      clearInterval(timer);
      move.attend();
    }
  }

  #find(input: StepInput): SourceMigration {
    const known = this.#moves.get(input.vm);
    if (known?.migration === input.migration) return known.move;
    throw new CodedError('migration/not-here', `${input.migration} on ${this.#context.host}`);
  }

  async #open(input: LiveCopyInput, { isRetry }: StepCall): Promise<SourceMigration> {
    return this.#turns.take(input.vm, async () => {
      const known = this.#moves.get(input.vm);
      const attempt = input.endpoint.session;
      if (known?.migration === input.migration) {
        if (known.attempt === attempt || !known.move.isBeforeStop) return known.move;
        await known.move.abort('a fresh attempt');
        await this.#close(input.vm);
      } else if (known !== undefined) {
        if (known.move.phase !== 'ended') {
          throw new CodedError('migration/open', `${known.migration} is under way`);
        }
        await this.#close(input.vm);
      }
      const entry = await this.#vms.ownEntry(input.vm);
      requirePreparing(entry, input.migration);
      await this.#vms.requireUntorn(entry);
      await this.gauges.end(input.vm);
      const move = await this.#make(input, entry, known?.migration === input.migration);
      this.#moves.set(input.vm, { migration: input.migration, move, attempt });
      // The input of a retry may be older than a `resume`.
      if (input.isPaused && !isRetry) await move.command({ kind: 'pause' });
      return move;
    });
  }

  async #make(input: LiveCopyInput, entry: VmEntry, hasBegun: boolean): Promise<SourceMigration> {
    const { hypervisor, engine, config, host, world, log, baseImages } = this.#context;
    const { vm, migration, epoch } = input;
    const endpoint = await resolveEndpoint(input.endpoint);
    const policy = policyAsPrepared(input.policy, endpoint);
    const [running, identity, monitor, gates, note] = await Promise.all([
      hypervisor.inspect(vm), hypervisor.identity(vm), hypervisor.monitor(vm),
      this.#context.gatesOf(vm), this.#context.readNote(vm),
    ]);
    const isSuccessor = hasBegun || (note?.side === 'source' && note.migration === migration);
    if (isSuccessor && running.runState === 'paused') {
      throw new CodedError('runner/session-lost', `${vm} is paused in a lost switchover`);
    }
    if (identity.imageStamp !== epoch || identity.memoryPath === null) {
      throw new CodedError(
        'ownership/refused', `the image is stamped ${identity.imageStamp}, the epoch is ${epoch}`);
    }
    const percentMax = throttleLimit(policy.throttlePercentMax);
    const route = new Route(this.#context, {
      target: input.target, endpoint, wanted: policy.transport, comparisons: this.#comparisons });
    await monitor.prepareMigration(policy.engine);
    const sockets = hypervisor.paths(vm).runDirectory;
    const deviceStateSocket = join(sockets, 'device-out.sock');
    const disks = runningLocalDisks(running);
    const diskSockets = disks.map(({ name }) => join(sockets, `mirror-${name}.sock`));
    const between = input.far === undefined ? epoch : epochBetweenSites(entry);
    const session = engine.openSource({
      migration, epoch: between, ...route.lanes(),
      laneCount: policy.laneCount,
      memoryPath: identity.memoryPath,
      memoryBytes: bytes(running.memoryBytes),
      vmmPid: running.vmmPid,
      deviceStateSocket,
      disks: diskSockets.map((socket) => ({ socket })),
      socketUid: identity.uid, baseImages: await baseImages.find(entry.spec, disks),
      bandwidthBytesPerSecond: bytesPerSecond(policy.bandwidthBytesPerSecond),
      downtimeBudgetMs: millis(policy.downtimeBudgetMs),
      postCopy: policy.postCopy !== 'never', balloon: running.balloon,
      deadlineMs: millis(policy.deadlineMs),
      offersPages: policy.engine === 'direct'
        && (running.pageGroup !== undefined || baseImages.mayHelp(entry.spec)),
      rdma: chosenRdma({ wanted: policy.rdma, allowed: config.rdma, host }),
      exactness: policy.exactness ?? defaultVerification, pathMode: policy.pathMode ?? null,
      planted: await injectedFault(config.holdDirectory, vm, 'source'),
    });
    session.setEncoding(route.switchedOff.includes('encoding') ? 'none' : 'auto');
    if (policy.sharePercent !== undefined) session.setShare(policy.sharePercent);
    const moveLog = log.child({ vm, migration });
    const { incarnation, vmmPid } = running;
    const switchover = this.#context.replication.switchoverOf(vm);
    const direct = {
      session, vmm: sourceVmm({ hypervisor, monitor, vm, incarnation, vmmPid, switchover }),
      disks: new MirrorSet({
        qmp: monitor.qmp, disks, session, log: moveLog,
        bytesPerSecond: policy.bandwidthBytesPerSecond,
        flush: () => flushImages(disks.map(({ name }) => diskPath(hypervisor.paths(vm), name))),
      }),
    };
    const ports = endpoint.streamReason === undefined ? direct : overStream(direct, {
      stream: new OutgoingStream(monitor), socketPath: deviceStateSocket,
      reason: endpoint.streamReason, policy, log: moveLog,
    });
    const move: SourceMigration = new SourceMigration({
      ...ports, migration, vm, epoch, policy, deviceStateSocket, diskSockets, isSuccessor,
      lanes: {
        address: endpoint.laneAddress, port: endpoint.lanePort, count: policy.laneCount,
        bandwidthBytesPerSecond: policy.bandwidthBytesPerSecond,
      },
      target: input.target, awaitSwitchover: () => forecast.awaitSwitchover(),
      throttle: new Throttle({
        percentMax, look: () => ports.session.snapshot(), log: moveLog,
        apply: (percent) =>
          (percent === 0 ? releaseVcpus(running.vmmPid) : throttleVcpus(running, percent)),
      }),
      ...sourceWithFaultPoints(this.#context.points, vm, { world, gates, vmm: ports.vmm }),
      frozenDisks: DiskImages.of({
        qmp: monitor.qmp, disks: disks.map(({ name }) => name), uid: identity.uid,
        paths: hypervisor.paths(vm),
      }),
      openLink: () => route.openFor({
        move, session, endpoint, laneCount: policy.laneCount,
        hello: { version: 1, kind: 'hello', migration, epoch: between } }),
      log: moveLog.child({ host }),
    });
    const forecast = this.#context.forecasts.follow(vm, input.target, {
      policy, progress: () => (move.isClosed ? null : move.progress()),
      snapshot: () => (move.isClosed ? null : ports.session.snapshot()),
    });
    this.#forecasts.set(move, forecast);
    return move;
  }
}
