/**
 * Frozen memory images that an earlier runner was serving in post-copy: serves them again, or
 * reports them lost, until the ledger shows that the migration is over.
 */
import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { StepInput } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { bytes, bytesPerSecond, millis, pages } from '../../../contracts/units.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import { reportLostImage } from '../incoming/lost-image.ts';
import { readEntry } from '../migration/ledger-steps.ts';
import { halfOfPostCopy, isUnstartedSource, ResumedSource } from '../migration/post-copy.ts';
import { Route } from './route.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';
import type { VmOperations } from '../vm/vm-operations.ts';

export class FrozenImages {
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  readonly #vms: VmOperations;
  readonly #served = new Map<VmName, ResumedSource>();

  constructor(context: HostContext, turns: VmMutex, vms: VmOperations) {
    this.#context = context;
    this.#turns = turns;
    this.#vms = vms;
  }

  has(vm: VmName): boolean {
    return this.#served.has(vm);
  }
  get count(): number {
    return this.#served.size;
  }
  find({ vm, migration }: StepInput): ResumedSource | null {
    const served = this.#served.get(vm);
    return served?.migration === migration ? served : null;
  }

  /**
   * Serves the frozen image of a VM that runs elsewhere without all its pages, after an earlier
   * runner or session died. No effect if it is already served. Failure: vm/memory-lost if a host
   * crash destroyed it; the target is informed.
   */
  async resume(entry: VmEntry): Promise<void> {
    const { hypervisor, engine, host, world, log } = this.#context;
    const { vm, migration, owner, quiesced } = entry;
    if (halfOfPostCopy(entry, host) !== 'source' || this.has(vm)) return;
    const [note, { memoryPath, uid }, look, spec] = await Promise.all([
      this.#context.readNote(vm), hypervisor.identity(vm), hypervisor.look(vm), hypervisor.spec(vm),
    ]);
    const { lanes } = note ?? {};
    if (migration === null || owner === null || quiesced === null || lanes === undefined
      || note?.migration !== migration || memoryPath === null) {
      throw new CodedError('internal', `no note leads from the frozen image of ${vm}`);
    }
    // Without its VMM nobody writes to the image either, nor after its lease has ended.
    const isFrozen = look.runState === 'paused' || look.runState === 'stopped'
      || await isLeasePaused(hypervisor.paths(vm).guardSocket) === true;
    if (!isFrozen) {
      throw new CodedError('vm/not-running', `the frozen image of ${vm} is ${look.runState}`);
    }
    const isThere = await access(memoryPath).then(() => true, () => false);
    if (!isThere) return reportLostImage(this.#context, entry);
    const route = new Route(this.#context, {
      target: owner, endpoint: { laneAddress: lanes.address, lanePort: lanes.port } });
    const session = engine.resumeSource({
      migration, epoch: note.epoch, ...route.lanes(),
      laneCount: lanes.count,
      memoryPath,
      memoryBytes: bytes(spec.memoryBytes),
      vmmPid: look.vmmPid ?? 0,
      deviceStateSocket: join(hypervisor.paths(vm).runDirectory, 'device-out.sock'),
      disks: [],
      socketUid: uid,
      bandwidthBytesPerSecond: bytesPerSecond(lanes.bandwidthBytesPerSecond),
      downtimeBudgetMs: millis(0),
      postCopy: true,
      balloon: false,
      deadlineMs: millis(0), offersPages: false, rdma: null,
      exactness: 'off', pathMode: null,
      planted: null,
    }, {
      digest: quiesced.digest,
      missingDigest: quiesced.missingDigest,
      missingPageCount: pages(quiesced.missingPageCount),
    });
    route.followPostCopy(session).catch(route.noteFailure);
    const moveLog = log.child({ vm, migration });
    moveLog.warn({ target: owner }, 'the frozen image is served again');
    this.#served.set(vm, new ResumedSource({
      migration, session, nowMs: world.nowMs(), log: moveLog,
    }));
  }

  /** Like `resume`, but logs a failure; the sweep retries. */
  async takeUp(entry: VmEntry): Promise<void> {
    try {
      await this.resume(entry);
    } catch (error) {
      const told = { vm: entry.vm, error: String(error) };
      this.#context.log.error(told, 'the frozen image is not served');
    }
  }

  /** Retries failed sessions and releases finished ones. */
  async sweep(): Promise<void> {
    const { host, world, log } = this.#context;
    for (const [vm, served] of this.#served) {
      const entry = await readEntry(world, vm);
      const isOver = entry === null || entry.phase === 'owned';
      const idleMs = world.nowMs() - served.sinceMs;
      if (served.hasFailed && entry !== null && halfOfPostCopy(entry, host) === 'source') {
        log.warn({ vm }, 'serving the frozen image has failed: it is tried again');
        await this.#turns.take(vm, async () => {
          await this.close(vm);
          await this.takeUp(entry);
        });
      } else if (isUnstartedSource(entry, host)) {
        // The target has declined. Reconciliation reverts only a VM without a session.
        await this.#turns.take(vm, () => this.close(vm));
      } else if (isOver && idleMs >= timing.sessionUnattendedMsMax) {
        await this.#turns.take(vm, async () => {
          await this.close(vm);
          // A failover may have given the VM back, whose target was lost: it boots here.
          if (entry?.owner !== host) await this.#vms.retire(vm);
        });
      }
    }
  }

  async close(vm: VmName): Promise<void> {
    const served = this.#served.get(vm);
    this.#served.delete(vm);
    await served?.close();
  }

  async closeAll(): Promise<void> {
    for (const vm of this.#served.keys()) await this.close(vm);
  }
}
