/**
 * Migrations to this host: one TargetMigration per VM, from preflight to the running VM. Decides
 * what may be prepared and what must be discarded, and handles the source's hello.
 */
import {
  defaultVerification, plainReport, type CheckProgress,
} from '../../../contracts/migration/verification.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { identityUri, type HostName, type VmName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { HostActivities, StepInput } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { neededDiskBytes, runningLocalDisks } from '../../../contracts/runner.ts';
import { quicFeature, type TargetEndpoint } from '../../../contracts/migration/transport.ts';
import { bytes, pageSizeBytes } from '../../../contracts/units.ts';
import { raiseProcess } from '../../cpu-priority.ts';
import { DiskImages } from '../../hypervisor/disk/image-exports.ts';
import { openExports } from '../../hypervisor/disk/mirror.ts';
import type { TargetSession } from '../../data-plane/sessions.ts';
import { chooseEngine, policyFor, requireVerifiable } from '../outgoing/engine-choice.ts';
import { untilSwitchedOver } from '../finish.ts';
import { advertisedPeerAddress } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import { withNewVmm, type IncomingVmm } from './incoming-vmm.ts';
import { adoptLeft, isLeft, resumeArrival } from './leftover-target.ts';
import { endWithoutImage } from './lost-image.ts';
import { ofTarget } from '../migration/source/give-up-cause.ts';
import { readEntry } from '../migration/ledger-steps.ts';
import { targetWithFaultPoints } from '../fault-injection/ports-with-fault-points.ts';
import type { GreetingRefusal, PeerGreeter } from '../migration/peer-link.ts';
import { halfOfPostCopy, mayRemove } from '../migration/post-copy.ts';
import { TargetMigration } from '../migration/target/target-migration.ts';
import { kernelObstacle, observeTarget } from './observe-target.ts';
import { findPageGroup } from './page-group.ts';
import { injectedDelayMs, injectedFault } from '../fault-injection/injected-faults.ts';
import { preflight } from './preflight.ts';
import { settleAlone } from './settle-here.ts';
import type { Arrival } from './settle-here.ts';
import { damageOf, lookAtArrival, sinceStart } from './since-start.ts';
import { requireSameVm, withIsolationOf } from './source-claims.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';
import { targetVmm } from '../vm/vm-ports.ts';
import { newIncarnation, type VmOperations } from '../vm/vm-operations.ts';

type PrepareInput = Parameters<HostActivities['prepareTarget']>[0];
type CheckInput = Parameters<HostActivities['checkTarget']>[0];

interface KnownTarget extends Arrival {
  readonly source: HostName;
  readonly move: Pick<TargetMigration, 'stage' | 'outcome' | 'session' | 'isChecked' | 'isTorn'
    | 'isWaiting' | 'isTakingOver' | 'isClosed' | 'checkProgress' | 'attach' | 'discard' | 'leave'
    | 'close'>;
}

export class IncomingMigrations {
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  readonly #vms: VmOperations;
  readonly #moves = new Map<VmName, KnownTarget>();

  constructor(context: HostContext, turns: VmMutex, vms: VmOperations) {
    this.#context = context;
    this.#turns = turns;
    this.#vms = vms;
  }

  has(vm: VmName): boolean {
    return this.#moves.has(vm);
  }
  get count(): number {
    return this.#moves.size;
  }

  /** Preflight at the target; touches nothing. */
  async check(input: CheckInput): Promise<void> {
    requireSameVm(input, input.running);
    const known = this.#moves.get(input.vm);
    if (known?.migration === input.migration) return;
    const entry = await readEntry(this.#context.world, input.vm);
    const seen = await observeTarget(this.#context, input.running, entry);
    const refusal = preflight(input.running, this.#context.facts, seen);
    if (refusal !== null) throw new CodedError(refusal.code, refusal.detail);
  }

  prepare(asked: PrepareInput): Promise<TargetEndpoint> {
    return this.#turns.take(asked.vm, async () => {
      requireSameVm(asked, asked.running);
      const choice = chooseEngine(asked.running, await kernelObstacle(), asked.policy);
      if (choice.engine === null) throw new CodedError(choice.code, choice.detail);
      requireVerifiable(asked.running, asked.policy);
      const input = { ...asked, policy: policyFor(choice.engine, asked.policy) };
      const { config, lanes, facts, baseImages } = this.#context;
      const switchedOff = this.#context.switchedOff();
      const endpointOf = (session: string): TargetEndpoint => ({
        peerAddress: advertisedPeerAddress(config, facts.migrationAddress),
        peerPort: facts.peerPort,
        laneAddress: facts.migrationAddress, lanePort: lanes.port, session,
        quic: facts.features.includes(quicFeature) && !switchedOff.includes('quic'),
        ...(choice.engine === 'stream' ? { streamReason: choice.reason } : {}),
      });
      const known = this.#moves.get(input.vm);
      // Another name each time: the source begins a session of its own for each attempt.
      const session = newIncarnation();
      if (known?.migration === input.migration && known.move.stage !== 'ended') {
        const isSpent = choice.engine === 'stream' ? known.move.isWaiting : known.move.isTorn;
        if (!isSpent) return endpointOf(session);
        await known.move.leave();
      }
      const entry = await readEntry(this.#context.world, input.vm);
      if (entry?.phase !== 'preparing' || entry.migration !== input.migration) {
        throw new CodedError('migration/cancelled', `${input.migration} is not open in the ledger`);
      }
      input.running = withIsolationOf(entry.spec, input.running);
      await this.#forget(input.vm);
      if (entry.volumePermit !== undefined) {
        await this.#context.volumes.gates.admitTarget(entry, entry.volumePermit);
      }
      const disks = runningLocalDisks(input.running);
      const images = switchedOff.includes('state-sync')
        ? disks.map(() => null) : await baseImages.find(entry.spec, disks);
      if (await isLeft(this.#context, input)) {
        try {
          await this.#make(input, images, await adoptLeft(this.#context, input.vm));
          return endpointOf(session);
        } catch (error) {
          this.#context.log.warn({ vm: input.vm, error: String(error) }, 'not adopted: recreated');
        }
      }
      // Another host owns the VM: what an earlier try has left is nobody's, and begins this one.
      await this.#vms.retire(input.vm);
      // Commit gives it the next epoch.
      const ahead = { running: input.running, epoch: input.epoch + 1, origin: entry };
      await withNewVmm(this.#context, ahead, (vmm) => this.#make(input, images, vmm))
        .catch((error: unknown): never => { throw ofTarget(error); });
      return endpointOf(session);
    });
  }

  async #make(
    input: PrepareInput, baseImages: readonly (string | null)[],
    { monitor, incarnation, isFilled, isArmed }: IncomingVmm,
  ): Promise<void> {
    const { hypervisor, lanes, world, log, config, baselines } = this.#context;
    const { vm, migration, epoch, source, running, policy } = input;
    const exactness = policy.exactness ?? defaultVerification;
    let session: TargetSession | null = null;
    try {
      const paths = hypervisor.paths(vm);
      const disks = runningLocalDisks(running).map(({ name }) => name);
      await openExports(monitor.qmp, { disks, socketPath: paths.nbdSocket });
      const gates = await this.#context.gatesOf(vm);
      await gates.prepareNics();
      const [identity, look] = await Promise.all([hypervisor.identity(vm), hypervisor.look(vm)]);
      if (identity.memoryPath === null || look.vmmPid === null) {
        throw new CodedError('vm/start-failed', `the incoming VMM of ${vm} ended at once`);
      }
      // Nothing of it runs before it is resumed, and then the move is over but for the announcing.
      await raiseProcess(look.vmmPid, { session: true });
      session = lanes.expect({
        migration, epoch,
        sourceIdentity: identityUri({ role: 'host', name: source }),
        memoryPath: identity.memoryPath,
        memoryBytes: bytes(running.memoryBytes),
        vmmPid: look.vmmPid,
        deviceStateSocket: paths.incomingSocket,
        disks: disks.map((exportName) => ({ nbdSocket: paths.nbdSocket, exportName })),
        postCopyAllowed: policy.postCopy !== 'never',
        balloon: running.balloon, baseImages,
        adopted: isFilled,
        pageGroup: this.#context.switchedOff().includes('state-sync')
          ? null : await findPageGroup(this.#context, running, baseImages),
        rdma: policy.rdma === true ? config.rdma : null,
        exactness, planted: await injectedFault(config.holdDirectory, vm, 'target'),
      });
      if (policy.engine === 'stream') {
        session.expectStream();
        await monitor.prepareMigration('stream');
      }
      if (!isArmed) await monitor.armIncoming(paths.incomingSocket);
      await world.note(vm, {
        version: 1, migration, side: 'target', epoch, peer: source, stage: 'open',
      });
      const move = new TargetMigration({
        migration, vm, source, epoch, session, exactness,
        disks: DiskImages.of({ qmp: monitor.qmp, disks, paths, uid: identity.uid }),
        pageCount: Math.ceil((running.memoryBytes + neededDiskBytes(running)) / pageSizeBytes),
        checkAfterMs: timing.exactnessCheckAfterMs
          + await injectedDelayMs(config.holdDirectory, vm),
        ...targetWithFaultPoints(this.#context.points, vm, {
          world, gates,
          vmm: targetVmm({
            hypervisor, monitor, vm, incarnation, vmmPid: look.vmmPid, hasDisks: disks.length > 0,
            holdDirectory: config.holdDirectory, log,
            trackWrites: this.#context.replication.arrivalOf(vm, migration),
            // Its disks stay: once it is committed they may be the VM's.
            heir: (remains) => baselines.setAside({ ...remains, disks: [] }),
          }),
        }),
        log: log.child({ vm, migration }),
      });
      this.#moves.set(vm, { migration, source, epoch, move });
    } catch (error) {
      await session?.close();
      await this.#vms.remove(vm);
      throw error;
    }
  }

  /**
   * Resumes a post-copy that an earlier runner left or that failed here. Resolves when the guest's
   * page faults are served again. Failure: engine/* if the record of arrived pages is lost; the
   * faulting vCPUs then stay blocked.
   */
  async resume(entry: VmEntry): Promise<void> {
    const { vm } = entry;
    if (halfOfPostCopy(entry, this.#context.host) !== 'target' || this.#moves.has(vm)) return;
    const known = await resumeArrival(this.#context, entry);
    const { session } = known.move;
    this.#moves.set(vm, known);
    try {
      await session.waitMemoryIn();
    } catch (error) {
      await this.#forget(vm);
      throw error;
    }
    const { missingPages } = session.snapshot();
    this.#context.log.warn({ vm, missingPages }, 'post-copy goes on');
  }

  /** Handles a source runner's hello; accepts only the host that the ledger named. */
  readonly greet: PeerGreeter = (hello, from) => {
    for (const [vm, known] of this.#moves) {
      if (known.migration !== hello.migration) continue;
      const refused = (detail: string): GreetingRefusal => ({ code: 'link/refused', detail });
      if (known.source !== from) return refused(`${from} is not the source of ${hello.migration}`);
      if (known.epoch !== hello.epoch) return refused(`epoch ${hello.epoch}, not ${known.epoch}`);
      if (hello.imageLost === true) return endWithoutImage(this.#context, vm, known.move);
      return (link) => known.move.attach(link);
    }
    // Only the workflow sends sources here, after it was prepared: the runner forgot by a restart.
    return {
      code: 'runner/session-lost', detail: `${hello.migration} is no longer prepared here`,
    };
  };

  peekCheck({ vm, migration }: StepInput): CheckProgress | null {
    const known = this.#moves.get(vm);
    return known?.migration === migration ? known.move.checkProgress() : null;
  }

  /** Resolves when the guest runs, every page is here and the memory was compared. */
  async verify(input: StepInput): ReturnType<HostActivities['verifyTarget']> {
    if (!this.#moves.has(input.vm)) await this.#takeUp(input.vm);
    const known = this.#moves.get(input.vm);
    if (known?.migration === input.migration) {
      const outcome = await known.move.outcome;
      const since = await sinceStart(this.#context, input);
      if (since !== null) return since;
      if (outcome.kind === 'running') {
        return { digest: outcome.digest, exactness: outcome.exactness, stalls: outcome.stalls };
      }
      const left = await readEntry(this.#context.world, input.vm);
      // The guest runs, its pages are still to come: the sweep takes it up, the step comes again.
      const isLeft = left !== null && halfOfPostCopy(left, this.#context.host) === 'target';
      const { code, detail } = outcome;
      if (isLeft) throw new CodedError('migration/not-here', `${code}: ${detail}`);
      throw new CodedError(code, detail);
    }
    const since = await sinceStart(this.#context, input);
    if (since !== null) return since;
    const entry = await this.#vms.ownEntry(input.vm);
    const { runState, mayResume } = await lookAtArrival(this.#context, entry);
    const damage = await damageOf(this.#context, input.vm);
    if (entry.ready === null || (damage === null && runState !== 'running')) {
      const state = `${input.vm} is ${runState} on ${entry.owner}`;
      throw mayResume ? new CodedError('migration/not-here', `${state}, and waits to be resumed`)
        : new CodedError('vm/not-running', state);
    }
    const exactness = damage
      ?? plainReport('unverified', 'the runner of the target was replaced before it was compared');
    return { digest: entry.ready.digest, exactness };
  }

  /**
   * Under the VM's mutex: forgets a migration whose VMM exited after its start, so that the VM is
   * reconciled like any other. Returns false while the migration must handle that itself.
   */
  async letGo(vm: VmName): Promise<boolean> {
    const known = this.#moves.get(vm);
    if (known === undefined) return true;
    const isOver = (known.move.stage === 'running' || known.move.stage === 'ended')
      && await this.#context.hypervisor.vmmPid(vm) === null;
    if (isOver) await this.#forget(vm);
    return isOver;
  }

  /** See HostActivities: resumes or cold-boots a VM that is paused with damaged memory. */
  resolveDamage(
    input: Parameters<HostActivities['resolveDamage']>[0],
  ): ReturnType<HostActivities['resolveDamage']> {
    const { vm, choice } = input;
    return this.#turns.take(vm, async () => {
      const { hypervisor, world, log } = this.#context;
      const entry = await this.#vms.ownEntry(vm);
      const { runState } = await hypervisor.look(vm);
      if (await damageOf(this.#context, vm) === null) {
        if (runState === 'running') {
          return { runState, incarnation: entry.startedBy, epoch: entry.epoch };
        }
        throw new CodedError('vm/not-running', `${vm} is ${runState} and not damaged`);
      }
      log.warn({ vm, choice }, 'an operator decides about damaged memory');
      await this.#forget(vm);
      const canGoOn = runState === 'paused' || runState === 'running';
      const reached = choice === 'accept' && canGoOn
        ? await this.#vms.goOn(entry) : await this.#vms.startCold(entry);
      await world.note(vm, null);
      return reached;
    });
  }

  /**
   * Discards the incoming migration of a VM that a failover has given to this host: the VM boots
   * from its disks, and the migration must not touch it. No effect once it has arrived.
   */
  async makeWay(vm: VmName): Promise<void> {
    const known = this.#moves.get(vm);
    const hasCome = known?.move.stage === 'committed' || known?.move.stage === 'running';
    if (known === undefined || hasCome) return;
    known.move.discard('a failover has given the VM to this host');
    await known.move.outcome;
    if (known.move.stage === 'ended' && this.#moves.get(vm) === known) await this.#forget(vm);
  }

  #takeUp(vm: VmName): Promise<void> {
    return this.#turns.take(vm, async () => {
      const entry = await readEntry(this.#context.world, vm);
      if (entry !== null) await this.resume(entry);
    });
  }

  /** See HostActivities. Failure: ownership/refused when the move made this host the owner. */
  async discard(input: Parameters<HostActivities['discardTarget']>[0]): Promise<void> {
    const known = this.#moves.get(input.vm);
    if (known !== undefined && known.migration !== input.migration) return;
    const { world, host } = this.#context;
    const entry = await readEntry(world, input.vm);
    if (entry?.owner === host) {
      const end = await world.ledger.migrationEnd(input.migration);
      // The source had it again: a failover has given it to this host since.
      if (end === 'aborted' || end === 'reverted') return this.makeWay(input.vm);
      throw new CodedError('ownership/refused', `${input.vm} belongs to this host`);
    }
    if (known !== undefined) {
      known.move.discard('the migration was given up');
      await known.move.outcome;
    }
    await this.#turns.take(input.vm, async () => {
      await this.#forget(input.vm);
      await this.#vms.retire(input.vm);
      if (input.isForNext !== true) await this.#context.baselines.forgetTry(input.vm);
    });
  }

  /**
   * Cleans up unattended targets: a prepared one whose migration is over, and a running one that
   * control never settled.
   */
  async sweep(): Promise<void> {
    const { world, host, log } = this.#context;
    for (const [vm, known] of this.#moves) {
      const { migration, move } = known;
      const entry = await readEntry(world, vm);
      const isOpen = entry?.migration === migration && entry.phase !== 'owned';
      if (entry !== null && move.stage === 'ended' && halfOfPostCopy(entry, host) === 'target') {
        log.warn({ vm, migration }, 'post-copy has failed here: it is taken up again');
        await this.#forget(vm);
        await this.#takeUp(vm).catch((error: unknown) => {
          log.error({ vm, error: String(error) }, 'post-copy is not taken up');
        });
      } else if (move.stage === 'running' && entry?.owner === host) {
        if (entry.phase !== 'owned') await settleAlone(this.#context, entry, known);
        else await this.#forget(vm).then(() => this.#context.hypervisor.forgetArrivals(vm));
      } else if (!isOpen && entry?.owner === host) {
        await this.makeWay(vm);
      } else if (!isOpen) {
        log.warn({ vm, migration }, 'the migration is over: nothing of it is kept');
        move.discard('the migration is over');
        // One that has come may wait for pages of a source that is gone, too.
        if (move.stage === 'running') await move.close();
        await move.outcome;
        await this.#turns.take(vm, async () => {
          if (this.#moves.get(vm)?.move !== move) return;
          await this.#forget(vm);
          if (mayRemove(await readEntry(world, vm), host)) await this.#vms.retire(vm);
        });
      }
    }
  }

  /** Releases the arrival's hold on the memory file of a VM that has migrated onward. */
  async left(vm: VmName): Promise<void> {
    if (this.#moves.get(vm)?.move.stage !== 'running') return;
    await this.#turns.take(vm, () => this.#forget(vm));
  }

  /** At runner exit: leaves waiting targets, with the data received, to the next runner. */
  async closeAll(): Promise<void> {
    const moves = [...this.#moves.values()].map(({ move }) => move);
    await untilSwitchedOver(() => moves.some(({ isTakingOver }) => isTakingOver));
    await Promise.all(moves.map((move) => (move.isWaiting ? move.leave() : move.close())));
    this.#moves.clear();
  }

  async #forget(vm: VmName): Promise<void> {
    const known = this.#moves.get(vm);
    this.#moves.delete(vm);
    await known?.move.close();
  }
}
