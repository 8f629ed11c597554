/**
 * The replication of one VM on this host. It follows the VM's ledger entry, decides when a point is
 * due, and holds the writer. A subclass reads the disks. It never starts or stops a guest, and no
 * guest write waits for it.
 */
import type { Logger } from 'pino';
import { CodedError, failureReport, type FailureReport } from '../../../../contracts/failures.ts';
import type { HostName, VmName } from '../../../../contracts/identity.ts';
import { replicatingHost } from '../../../../contracts/libvirt/residence.ts';
import type { VmEntry } from '../../../../contracts/ownership.ts';
import { excludedIn, excluding } from '../../../../contracts/recovery/excluded-disks.ts';
import type {
  CaptureDetails, Protection, ReplicationStatus, TakenPoint,
} from '../../../../contracts/recovery/protection.ts';
import type { Point } from '../../../../contracts/recovery/repository.ts';
import type { Repository } from '../../../../lib/repository/repository.ts';
import { onMachine } from '../../../../lib/repository/usability.ts';
import { wallClockStepMs } from '../../../../lib/wall-clock.ts';
import type { Upload } from '../../forecast/rpo-forecast.ts';
import { VmMutex } from '../../vm/vm-mutex.ts';
import {
  accepted, CaptureSession, type Labels, type Quiescer, type SessionParts,
} from './capture-session.ts';
import { requireFormat } from './required-format.ts';
import { judge, pointIntervalMs } from './rpo.ts';
import { takenPoint } from './vm-files.ts';

/** A recovery takes a branch without a write for 15 s as a sign that its site is down. */
const heartbeatEveryMs = 10_000;
export const retryMs = { first: 500, max: 5_000 };
/** A guest without a running agent is asked again after this. */
const freezeRetryMs = 60_000;
/** The draft may hold hours of a first copy, so a writer that can go on is kept. */
const keepWriter = ['repository/unreachable', 'repository/spool-full', 'vmm/timeout',
  'vmm/protocol', 'libvirt/refused', 'libvirt/unreachable', 'libvirt/job-stuck'];

const tenureKeys = ['epoch', 'lastStarted', 'desired', 'owner', 'ceded'] as const;

export const interrupted = (why: string): CodedError =>
  new CodedError('repository/interrupted', why);

/** The VM is between two states for a moment, which is no failure of replication. */
export class InTransition extends CodedError {
  constructor(vm: VmName) {
    super('repository/interrupted', `${vm} is starting or migrating`);
  }
}

export interface ReplicatorParts {
  readonly host: HostName;
  readonly log: Logger;
  readonly openRepository: (name: string, vm: string) => Promise<Repository>;
  readonly onPoint: (point: TakenPoint, protection: Protection, upload: Upload) => void;
  readonly onFailure: (failure: FailureReport) => void;
}

export interface Request {
  /** Asked for by an operator or a workflow, rather than by the schedule. */
  readonly isExplicit: boolean;
  readonly freeze?: boolean;
  /** The point is that of a `backup`. */
  readonly isRequested?: true;
  readonly quiescer?: Quiescer;
}
export type ProtectedEntry = VmEntry & { readonly protection: Protection };
export interface Attempt extends Request {
  readonly entry: ProtectedEntry;
  readonly signal: AbortSignal;
}

/** What a writer needs to know of the VM's disks and files. */
export interface SessionSource extends Pick<SessionParts, 'spec' | 'files'> {
  readonly spoolDirectory: string;
  readonly details?: Pick<CaptureDetails, 'libvirt'>;
}

export const requestLabels = ({ isRequested }: Request): Labels =>
  (isRequested ? { isRequested } : {});

export abstract class Replicator {
  protected readonly vm: VmName;
  protected readonly parts: ReplicatorParts;
  protected readonly turns = new VmMutex();
  abstract readonly freeze: { readonly problem: string | null; readonly triedAtMs: number };
  #entry: VmEntry | null = null;
  #session: { readonly key: string; readonly open: CaptureSession } | null = null;
  protected abort = new AbortController();
  /** Reasons for which no attempt may begin. */
  protected readonly holds = new Set<symbol | 'switchover'>();
  #dueAtMs = 0;
  #nextBeatAtMs = 0;
  #failureCount = 0;
  /** For the point of the current attempt. */
  #uploadedBytes = 0;
  protected failure: FailureReport | null = null;
  #newest: TakenPoint | null = null;
  #equalAtMs: number | null = null;
  #beganAtMs = Date.now();
  #busySinceMs: number | null = null;
  #clockStepMs = wallClockStepMs();
  /** The VM is stopped or has left, and nothing remains to be sent. */
  protected isAtRest = false;

  constructor(vm: VmName, parts: ReplicatorParts) {
    this.vm = vm;
    this.parts = parts;
  }

  /** Null if the schedule needs no point. */
  protected abstract take(attempt: Attempt): Promise<Point | null>;

  /** A name can pass between libvirt and NovaCron on one host. */
  protected abstract isOfKind(entry: VmEntry): boolean;

  /** Whether this host may still have a point to store of a VM that is no longer its own. */
  protected get isLeaving(): boolean {
    return false;
  }

  protected get hasLeft(): boolean {
    return false;
  }

  /** Puts off the schedule's next attempt, also after a failure. */
  protected get mustWait(): boolean {
    return false;
  }

  /** When the next point is due after an attempt that began at that time. */
  protected nextDueAtMs({ desired, protection: { rpoMs } }: ProtectedEntry, startedAtMs: number) {
    // Nothing announces the end of a VMM that a stop has to kill.
    const idleMs = desired === 'running' ? Infinity : retryMs.max;
    return startedAtMs + (rpoMs === null ? idleMs : pointIntervalMs(rpoMs));
  }

  get entry(): VmEntry | null {
    return this.#entry;
  }

  /** True if this host has the VM and it is protected. */
  get isActive(): boolean {
    const entry = this.#entry;
    return entry?.protection !== undefined && entry.ceded === undefined
      && replicatingHost(entry) === this.parts.host && this.isOfKind(entry);
  }

  get isSuspended(): boolean {
    return this.holds.size > 0;
  }

  follow(entry: VmEntry | null): void {
    const before = this.#entry;
    this.#entry = entry;
    const [was, is] = [before?.protection, entry?.protection];
    if (JSON.stringify(was) !== JSON.stringify(is)) {
      this.interrupt('the policy has changed');
      if (was?.repository !== is?.repository || was?.branch !== is?.branch) {
        [this.#newest, this.#equalAtMs, this.#beganAtMs] = [null, null, Date.now()];
      }
    } else if (tenureKeys.every((key) => before?.[key] === entry?.[key])) {
      return;
    }
    if (!this.isActive && !this.isLeaving) this.interrupt('another host has it');
    if (is === undefined && entry?.formerProtection !== undefined) this.onUnprotected();
    this.wake();
  }

  protected onUnprotected(): void {}

  /** Ends the writer, so that the next one has the repository's present settings. */
  reconnect(): void {
    this.interrupt('the settings of its repository have changed');
    this.wake();
  }

  /** Makes the next tick look at the VM again. */
  wake(): void {
    if (this.isAtRest && this.#equalAtMs !== null) this.#equalAtMs = Date.now();
    [this.isAtRest, this.#dueAtMs, this.failure, this.#failureCount] = [false, 0, null, 0];
  }

  /** Starts what is due. Called several times a second. */
  tick(): void {
    this.#followClock();
    const nowMs = Date.now();
    if (this.isSuspended || this.isAtRest) return;
    if (!this.turns.isBusy(this.vm)) this.whenIdle();
    if (this.turns.isBusy(this.vm) || nowMs < this.#dueAtMs || this.mustWait) {
      return this.#beat(nowMs);
    }
    this.#dueAtMs = nowMs + retryMs.max;
    if ((!this.isActive && !this.hasLeft) || this.failure?.code === 'replication/sealed') return;
    this.attempt({ isExplicit: false }).catch(() => undefined);
  }

  protected whenIdle(): void {}

  /** A clock that was set back would put off the next point, and hide the lag meanwhile. */
  #followClock(): void {
    const stepMs = wallClockStepMs() - this.#clockStepMs;
    if (Math.abs(stepMs) < retryMs.first) return;
    this.#clockStepMs += stepMs;
    const moved = (atMs: number): number => Math.min(Date.now(), atMs + stepMs);
    this.#beganAtMs = moved(this.#beganAtMs);
    this.#equalAtMs &&= moved(this.#equalAtMs);
    [this.#dueAtMs, this.#nextBeatAtMs] = [0, 0];
    const session = this.#session?.open;
    if (session !== undefined) session.wroteAtMs = moved(session.wroteAtMs);
  }

  #beat(nowMs: number): void {
    const session = this.#session?.open;
    if (session === undefined || !this.isActive) return;
    if (nowMs < Math.max(session.wroteAtMs + heartbeatEveryMs, this.#nextBeatAtMs)) return;
    this.#nextBeatAtMs = Infinity;
    session.heartbeat().catch((error: unknown) => {
      if (this.#session?.open === session) this.#fail(error);
    }).finally(() => { this.#nextBeatAtMs = Date.now() + retryMs.max; });
  }

  /** Takes a point in its turn. Null if the schedule needs none. */
  attempt(request: Request): Promise<Point | null> {
    return this.turns.take(this.vm, async () => {
      const entry = this.#entry;
      if (entry?.protection === undefined) {
        throw new CodedError('replication/unprotected', this.vm);
      }
      if (this.isSuspended) throw new InTransition(this.vm);
      const { signal } = this.abort = new AbortController();
      const startedAtMs = this.#busySinceMs = Date.now();
      this.#uploadedBytes = 0;
      const before = this.#newest;
      try {
        const point = await this.take({ ...request, entry: entry as ProtectedEntry, signal });
        if (this.failure !== null) this.parts.log.info({ vm: this.vm }, 'replication resumes');
        [this.failure, this.#failureCount] = [null, 0];
        this.#dueAtMs = this.nextDueAtMs(entry as ProtectedEntry, startedAtMs);
        // A change of the entry during the attempt may have made more work due.
        if (this.#entry !== entry) [this.#dueAtMs, this.isAtRest] = [0, false];
        if (point !== null) {
          const isRepeat = point.sequence === before?.sequence;
          this.parts.onPoint(isRepeat ? { ...point, changedBytes: 0 } : point, entry.protection,
            { uploadedBytes: this.#uploadedBytes, tookMs: Date.now() - startedAtMs });
        }
        return point;
      } catch (error) {
        if (signal.aborted) throw signal.reason;
        if (error instanceof InTransition) this.#dueAtMs = Date.now() + retryMs.first;
        else this.#fail(error);
        throw error;
      } finally {
        this.#busySinceMs = null;
      }
    });
  }

  #fail(error: unknown): void {
    const { code, detail } = onMachine(this.parts.host, error);
    if (this.failure?.code !== code) {
      this.parts.log.warn({ vm: this.vm, code, detail }, 'replication is interrupted');
    }
    this.failure = failureReport(code, detail);
    this.parts.onFailure(this.failure);
    this.#dueAtMs = Date.now() + Math.min(retryMs.max, retryMs.first * 2 ** this.#failureCount++);
    if (!keepWriter.includes(code)) void this.#closeSession();
  }

  protected shouldFreeze({ entry: { spec, protection }, freeze, isExplicit }: Attempt): boolean {
    const everyMs = protection.applicationConsistentEveryMs;
    if (spec.guestAgent !== true) return false;
    if (isExplicit || everyMs === null) return freeze === true;
    const waitMs = this.freeze.problem === null ? everyMs : Math.min(everyMs, freezeRetryMs);
    return Date.now() - this.freeze.triedAtMs >= waitMs;
  }

  protected stored<Stored extends TakenPoint>(point: Stored): Stored {
    this.#newest = takenPoint(point);
    this.#equalAtMs = Math.max(this.#equalAtMs ?? 0, point.capturedAtMs);
    return point;
  }

  protected async rest({ isStored }: { readonly isStored: boolean }): Promise<null> {
    await this.#closeSession();
    this.isAtRest = true;
    if (!isStored) this.#equalAtMs = null;
    return null;
  }

  /** Opens a writer, unless the open one has the same `owner`: the disks that its draft is of. */
  protected async openSession(
    { entry, signal }: Pick<Attempt, 'entry' | 'signal'>, epoch: number, owner: string | null,
    describe: () => Promise<SessionSource>,
  ): Promise<CaptureSession> {
    const { protection } = entry;
    const key = JSON.stringify([protection, epoch, owner]);
    if (this.#session?.key === key) {
      const { open } = this.#session;
      // While the store is away, further snapshots would only fill the spool.
      if (this.failure?.code === 'repository/unreachable') await open.heartbeat();
      return open;
    }
    await this.#closeSession();
    const { host, openRepository, log } = this.parts;
    const { spoolDirectory, spec, files, ...source } = await describe();
    const details = { host, protection, vmCreatedAtMs: entry.createdAtMs, ...source.details };
    const store = (await openRepository(protection.repository, protection.id)).withSignal(signal);
    await requireFormat(store, protection);
    const { writer, newest, sequence } = accepted(await store.openWriter(
      { vm: protection.id, branch: protection.branch, epoch, details, spoolDirectory }));
    const open = new CaptureSession({
      writer, newest, details, spec, sequence, files,
      onUpload: (uploadedBytes) => { this.#uploadedBytes = uploadedBytes; },
      onPass: (pass) => log.info({ vm: this.vm, ...pass }, 'a pass over the disks begins'),
    });
    this.#session = { key, open };
    if (signal.aborted) await this.#closeSession();
    signal.throwIfAborted();
    if (newest !== null) this.stored(newest);
    return open;
  }

  async #closeSession(): Promise<void> {
    const session = this.#session;
    this.#session = null;
    await session?.open.close();
  }

  protected interrupt(why: string): void {
    this.abort.abort(interrupted(`${this.vm}: ${why}`));
    void this.#closeSession();
  }

  /** Runs `work` while no writer is open and nothing reads the disks. */
  async suspended<T>(work: () => Promise<T>): Promise<T> {
    const hold = Symbol('suspended');
    this.holds.add(hold);
    this.interrupt('replication is suspended');
    try {
      await this.turns.take(this.vm, () => this.#closeSession());
      return await work();
    } finally {
      this.holds.delete(hold);
      this.wake();
    }
  }

  get #state(): ReplicationStatus['state'] {
    if (this.failure !== null) {
      return this.failure.code === 'replication/sealed' ? 'sealed' : 'failing';
    }
    if (this.isAtRest) return 'stopped';
    if (this.#session === null) return 'starting';
    return this.#newest === null && this.#busySinceMs !== null ? 'copying' : 'replicating';
  }

  /** Null unless `isActive`. */
  async status(): Promise<ReplicationStatus | null> {
    const pass = await this.#session?.open.progress().catch(() => null) ?? null;
    const recoveryRisk = await this.#session?.open.recoveryRisk().catch(() => null);
    const protection = this.#entry?.protection;
    if (protection === undefined || !this.isActive) return null;
    return judge({
      vm: this.vm, host: this.parts.host, repository: protection.repository,
      rpoMs: protection.rpoMs, state: pass?.state ?? this.#state, failure: this.failure,
      newestPoint: this.#newest, ...recoveryRisk && { recoveryRisk },
      progress: pass && { bytesDone: pass.bytesDone, bytesTotal: pass.bytesTotal },
      freezeProblem: this.freeze.problem, equalAtMs: this.#equalAtMs, beganAtMs: this.#beganAtMs,
      busySinceMs: this.#busySinceMs, ...excluding([protection, this.#newest].flatMap(excludedIn)),
    }, Date.now());
  }
}
