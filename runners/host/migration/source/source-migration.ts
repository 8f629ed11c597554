/**
 * The source side of one migration: connects, copies disks and memory, stops the VM and switches
 * over, or resumes it if the ledger says so. It decides the order. The engine decides convergence,
 * the ledger ownership, and source-decision.ts the steps while the VM is paused.
 */
import { CodedError, failureReport, type FailureReport } from '../../../../contracts/failures.ts';
import { codedErrorOf } from '../../../../contracts/foreign-errors.ts';
import type {
  SessionCommand, SessionOutcome, SessionProgress } from '../../../../contracts/migration.ts';
import type { TransferRecord } from '../../../../contracts/ownership.ts';
import type { MigrationPrediction } from '../../../../contracts/migration/prediction.ts';
import { bytesPerSecond, millis } from '../../../../contracts/units.ts';
import type { ConvergenceDecision, SourceSession } from '../../../data-plane/sessions.ts';
import { awaitDecision, pollEveryMs, unlessGivenAway, type GivenBack } from './await-decision.ts';
import { transferStats } from '../progress/stats.ts';
import { tendFrozenImage } from './frozen-image.ts';
import {
  giveUpCause, isEcho, lostWithLink, lostWithRunner, outcomeBeforeStop, requireConverged,
  unlessVmmEnded, whyTakenBack,
} from './give-up-cause.ts';
import { sendLastPass, type LastPass } from './last-pass.ts';
import {
  isLedgerFull, proposeUntilAnswered, proposeUntilDecided, readEntry, sourceNote,
} from '../ledger-steps.ts';
import { openWithRetry } from './retrying-link.ts';
import { awaitsSettle } from './source-decision.ts';
import { cutIfTargetStalls } from './stalled-stop.ts';
import type { PeerMessage } from '../peer-messages.ts';
import type { PeerConversation, SourceDisks, SourceOptions } from '../ports.ts';
import { predictionAtStart } from '../progress/prediction.ts';
import { ProgressSampler } from '../progress/progress.ts';

type RunningMessage = Extract<PeerMessage, { kind: 'running' }>;
type Phase = SessionProgress['phase'];

/** Ends a copy from outside: a cancel, the exit of the VMM, or the loss of the link. */
class Interruption {
  readonly #cancelled = Promise.withResolvers<string>();
  readonly #lost = Promise.withResolvers<never>();
  readonly #ended: Promise<CodedError>;

  constructor(ended: Promise<CodedError>) {
    this.#ended = ended;
    this.#lost.promise.catch(() => undefined);
  }

  cancel(by: string): void {
    this.#cancelled.resolve(by);
  }

  /** The target can't be reached any more: the next session goes on where it stands. */
  lose(why: string): void {
    this.#lost.reject(new CodedError('runner/session-lost', why));
  }

  /** `work`, unless it is interrupted: migration/cancelled, why the VMM ended, or lost. */
  race<T>(work: Promise<T>): Promise<T> {
    const by = this.#cancelled.promise.then((who): never => {
      throw new CodedError('migration/cancelled', `by ${who}`);
    });
    const gone = this.#ended.then((how): never => {
      throw how;
    });
    return Promise.race([work, by, gone, this.#lost.promise]);
  }
}

/** Takes effect before it resolves. Failure: input/invalid (post-copy without consent). */
async function applyCommand(
  command: SessionCommand,
  parts: { readonly session: SourceSession; readonly disks: SourceDisks },
): Promise<void> {
  const { session, disks } = parts;
  switch (command.kind) {
    case 'pause':
      return session.pause();
    case 'resume':
      return session.resume();
    case 'set-bandwidth':
      session.setBandwidth(bytesPerSecond(command.bandwidthBytesPerSecond));
      return disks.setBandwidth(command.bandwidthBytesPerSecond);
    case 'set-downtime-budget':
      return session.setDowntimeBudget(millis(command.downtimeBudgetMs));
    case 'set-deadline':
      return session.setDeadline(millis(command.deadlineMs));
    case 'post-copy-now':
      return session.postCopyNow();
    case 'cancel':
      return undefined;
  }
}

/** One attempt to migrate a VM away. Repeated calls join the work in progress. */
export class SourceMigration {
  readonly #options: SourceOptions;
  readonly #interruption: Interruption;
  readonly #pass: { leave(): void };
  #phase: Phase = 'connecting';
  #stopped = false;
  /** Our Quiesced may be in the ledger. */
  #isQuiesced = false;
  /** The mirrors were cut here, for the target's silence. */
  #isCut = false;
  /** Neither the switchover nor a rollback has begun, so a silent target delays only the copy. */
  #isOnlyCopying = true;
  #closed = false;
  #isHandedOver = false;
  #link: PeerConversation | null = null;
  #clock = { offsetMs: 0, errorMs: Infinity };
  #connecting: Promise<void> | null = null;
  #syncing: Promise<void> | null = null;
  #running: Promise<SessionOutcome> | null = null;
  #paused = false;
  readonly #looks = new ProgressSampler();
  #predicted: MigrationPrediction | null = null;
  #targetRuns: RunningMessage | null = null;
  #targetFailure: FailureReport | null = null;
  #wake = Promise.withResolvers<void>();
  #startedAtMs: number;
  #connectedMs: number;
  #memoryBegunMs: number;
  #attendedAtMs: number;

  constructor(options: SourceOptions) {
    this.#options = options;
    this.#pass = options.gates.enter(options.epoch, options.session);
    const nowMs = options.world.nowMs();
    [this.#startedAtMs, this.#attendedAtMs] = [nowMs, nowMs];
    [this.#connectedMs, this.#memoryBegunMs] = [nowMs, nowMs];
    this.#interruption = new Interruption(options.vmm.ended);
  }

  get phase(): Phase { return this.#phase; }
  get startedAtMs(): number { return this.#startedAtMs; }
  get attendedAtMs(): number { return this.#attendedAtMs; }
  /** The session that serves a started target broke; another one may take over. */
  get needsSuccessor(): boolean {
    return this.#phase === 'post-copy' && this.#options.session.snapshot().failure !== null;
  }
  /** This session has not stopped the VM; its engine can't be asked any more. */
  get isBeforeStop(): boolean { return !this.#stopped; }
  get isClosed(): boolean { return this.#closed; }
  attend(): void { this.#attendedAtMs = this.#options.world.nowMs(); }

  progress(): SessionProgress {
    const { session, disks, world, throttle } = this.#options;
    const [memory, nowMs] = [session.snapshot(), world.nowMs()];
    return this.#looks.next({
      phase: this.#phase, paused: this.#paused, memory, disks: disks.progress(), nowMs, throttle });
  }

  /** Link, lanes, disks in sync. Failures: link/*, disk/mirror, migration/cancelled. */
  async syncDisks(): Promise<void> {
    this.#syncing ??= this.#syncDisks();
    await this.#interruption.race(this.#syncing).catch(async (error: unknown) => {
      const lost = lostWithRunner(error, this.#options.isSuccessor);
      throw lost === error ? await this.#causeOf(error) : lost;
    });
  }

  /** Everything from round 0 on; see HostActivities.copyMemoryAndSwitchOver. */
  run(): Promise<SessionOutcome> {
    this.#running ??= this.#run();
    return this.#running;
  }

  /** Failures: migration/past-return, migration/not-here, input/invalid. */
  async command(command: SessionCommand): Promise<void> {
    const { session, disks } = this.#options;
    // The workflow may start another session, so the command is not too late.
    if (this.#closed && !this.#isHandedOver) {
      throw new CodedError('migration/not-here', `${command.kind}: the session has ended`);
    }
    if (this.#phase === 'switchover' || this.#phase === 'post-copy' || this.#phase === 'ended') {
      if (command.kind !== 'set-bandwidth' || this.#phase !== 'post-copy') {
        throw new CodedError(
          'migration/past-return', `${command.kind}: the switchover has begun`);
      }
    }
    if (command.kind === 'set-bandwidth') this.#looks.forgetPace();
    if (command.kind === 'cancel') this.#interruption.cancel(command.by);
    this.#paused = command.kind === 'pause' || (this.#paused && command.kind !== 'resume');
    await applyCommand(command, { session, disks });
  }

  /** Ends the try from outside while the VM still runs; later the ledger decides, not we. */
  async abort(by: string): Promise<void> {
    this.#interruption.cancel(by);
    if (this.#running !== null) await this.#running.catch(() => undefined);
    else await this.#undo();
  }

  async close(): Promise<void> {
    this.#phase = 'ended';
    this.#closed = true;
    this.#link?.close();
    await Promise.all([this.#options.throttle.end(), this.#options.session.close()]);
    this.#pass.leave();
  }

  async #connect(): Promise<void> {
    const link = await openWithRetry(this.#options, () => this.#closed);
    link.listen((message) => this.#receive(message));
    link.bearSilenceWhile(() => this.#isOnlyCopying && !this.#options.disks.holdsGuest());
    void link.gone.then((reason) => {
      if (!this.#closed) this.#options.log.warn({ reason: reason.message }, 'peer link is gone');
      if (this.#link === link) this.#link = null;
      this.#cutDisks();
      this.#interruption.lose(`the link to the target: ${reason.message}`);
      this.#rouse();
    });
    this.#link = link;
    void link.compareClocks().then((clock) => { this.#clock = clock; }); // For figures only.
    await this.#options.session.connect();
    this.#connectedMs = this.#options.world.nowMs();
  }

  #cutDisks(): void {
    this.#isCut = true;
    this.#options.disks.cut().catch((error: unknown) => {
      this.#options.log.error({ error: String(error) }, 'the mirrors could not be cut');
    });
  }

  async #syncDisks(): Promise<void> {
    this.#connecting ??= this.#connect();
    await this.#connecting;
    this.#phase = 'disk';
    this.#predict().catch((error: unknown) => {
      this.#options.log.warn({ error: String(error) }, 'the prediction failed');
    });
    const { disks, diskSockets, world, vm } = this.#options;
    await disks.clear();
    await world.note(vm, sourceNote(this.#options, 'open'));
    await disks.start(diskSockets);
    await disks.synchronised();
  }

  /** Kept for the outcome, which shows it beside what came. */
  async #predict(): Promise<void> {
    this.#predicted = await predictionAtStart(this.#options, {
      startedAtMs: this.#startedAtMs, progress: () => this.progress(),
      isOver: () => this.#closed || this.#stopped });
  }

  #receive(message: PeerMessage): void {
    if (message.kind === 'running') this.#targetRuns = message;
    if (message.kind === 'gave-up') {
      this.#targetFailure = failureReport(message.code, message.detail);
    }
    this.#rouse();
  }

  #rouse(): void {
    this.#wake.resolve();
    this.#wake = Promise.withResolvers<void>();
  }

  async #run(): Promise<SessionOutcome> {
    const { log, session, vmm } = this.#options;
    let decision: ConvergenceDecision;
    try {
      await this.syncDisks();
      // QEMU's own migration would hide why the VM is paused.
      await this.#interruption.race(vmm.requireRoom());
      this.#phase = 'memory';
      this.#memoryBegunMs = this.#options.world.nowMs();
      log.info({ phase: 'memory' }, 'copying memory');
      vmm.copying();
      session.startPreCopy();
      const converged = Promise.race([session.waitConverged(), this.#targetLost()]);
      decision = await this.#interruption.race(converged);
      requireConverged(decision);
      const moment = decision.decision === 'switch-over' && this.#options.awaitSwitchover?.();
      if (moment) await this.#interruption.race(moment);
      this.#isOnlyCopying = false;
      await this.#interruption.race(this.#options.disks.tighten());
      await this.#announceStop();
    } catch (error) {
      return this.#giveUpRunning(error);
    }
    this.#phase = 'switchover';
    log.info({ phase: 'switchover', reason: decision.reason }, 'handing over');
    return this.#handOver(decision)
      // Its VMM is dead, most likely: nothing of this session can help it any more.
      .catch((error: unknown) => this.close().then((): never => { throw error; }))
      .finally(() => vmm.moveOver());
  }

  /** Pauses the VM only for a target that has just replied. */
  async #announceStop(): Promise<void> {
    const { world, vm, session } = this.#options;
    if (this.#link?.knows('filler') === true) await this.#interruption.race(session.openUp());
    await world.note(vm, sourceNote(this.#options, 'quiescing'));
    this.#link?.send({ version: 1, kind: 'stopping' });
    await this.#interruption.race(Promise.resolve(this.#link?.compareClocks(1)));
    const isLinked = this.#link !== null && !session.snapshot().hasLostDiskLane;
    if (!isLinked) throw new CodedError('runner/session-lost', 'no link to the target');
  }

  /** Rejects when the target says that it can't go on while the VM still runs here. */
  async #targetLost(): Promise<never> {
    for (;;) {
      if (this.#targetFailure !== null) {
        throw new CodedError(this.#targetFailure.code, this.#targetFailure.detail);
      }
      await this.#wake.promise;
    }
  }

  async #causeOf(error: unknown): Promise<CodedError> {
    const cause = await giveUpCause(error, {
      lost: this.#link === null ? null : () => this.#targetLost(),
      told: () => this.#targetFailure, sleep: (ms) => this.#options.world.sleep(ms) });
    const isLaneLost = this.#targetFailure === null && !this.#closed
      && this.#options.session.snapshot().hasLostDiskLane;
    return unlessVmmEnded(lostWithLink(cause, this.#isCut || isLaneLost), this.#options.vmm.ended);
  }

  /** The VM never stopped: nothing to ask the ledger, the workflow aborts the migration there. */
  async #giveUpRunning(error: unknown): Promise<SessionOutcome> {
    // One that was closed is left to the next runner, with all that the target has of it.
    const coded = this.#closed ? codedErrorOf(error) : await this.#causeOf(error);
    this.#options.vmm.moveOver();
    if (!this.#closed) await this.#undo();
    this.#options.log.warn({ code: coded.code, detail: coded.detail }, 'migration given up');
    return outcomeBeforeStop(coded);
  }

  async #undo(): Promise<void> {
    const { session, disks, log, world, vm } = this.#options;
    this.#isOnlyCopying = false;
    const ends = await Promise.allSettled([session.abort(), disks.cancel(), world.note(vm, null)]);
    const failed = ends.filter((end) => end.status === 'rejected');
    for (const { reason } of failed) log.error({ error: String(reason) }, 'undoing failed');
    await this.close();
  }

  async #handOver(decision: ConvergenceDecision): Promise<SessionOutcome> {
    const { world, vmm, log, session } = this.#options;
    this.#stopped = true;
    const stop = await cutIfTargetStalls(
      unlessGivenAway(this.#options, vmm.stop()), session, () => this.#cutDisks(),
    ).catch((error: unknown) => {
      if (error instanceof CodedError && error.code === 'disk/full') return error;
      throw error;
    });
    if (stop instanceof CodedError) {
      this.#stopped = false;
      return this.#giveUpRunning(stop);
    }
    const stoppedMs = world.nowMs();
    let record: TransferRecord | null = null;
    try {
      const last = sendLastPass(this.#options, decision, this.#link);
      record = await this.#quiesce(await this.#interruption.race(last));
    } catch (error) {
      const coded = codedErrorOf(error);
      log.warn({ code: coded.code, detail: coded.detail }, 'the last pass failed');
      if (!this.#isQuiesced) return this.#goOn(coded);
      const isLaneLost = !this.#closed && session.snapshot().failure?.code === 'link/lost';
      this.#targetFailure ??= failureReport(lostWithLink(coded, isLaneLost).code, coded.detail);
    }
    const end = await awaitDecision(this.#options, () => ({
      failure: this.#targetFailure, isLinked: this.#link !== null,
      runs: this.#targetRuns !== null, more: this.#wake.promise,
    }));
    if (end === 'handed-over' && record !== null) {
      return this.#handedOver({ decision, record, stopEventMs: stop.eventMs, stoppedMs });
    }
    return this.#takenBack(end === 'handed-over' ? 'the record was lost' : end);
  }

  /** Quiesced: from when it is proposed the ledger alone says where the VM goes on. */
  async #quiesce({ record, device }: LastPass): Promise<TransferRecord> {
    const { world, vm, migration, epoch } = this.#options;
    this.#isQuiesced = true;
    const proposed = proposeUntilAnswered(world, [
      { kind: 'quiesced', vm, migration, epoch, record },
    ]);
    const verdict = await proposed.catch((error: unknown): never => {
      this.#isQuiesced = !isLedgerFull(error);
      throw error;
    });
    if (!verdict.accepted) throw new CodedError('ownership/refused', verdict.reason);
    this.#link?.send({ version: 1, kind: 'quiesced', record, evidence: verdict.evidence });
    await device;
    return record;
  }

  /** Nobody commits without our Quiesced, and the ledger never had it: the VM goes on at once. */
  async #goOn(error: CodedError): Promise<SessionOutcome> {
    const { session, disks, gates, vmm, epoch } = this.#options;
    // A VMM whose device state is on its way does not go on.
    await Promise.allSettled([session.abort(), disks.cancel()]);
    await gates.bindLease(epoch);
    await vmm.resume();
    this.#stopped = false;
    return this.#giveUpRunning(error);
  }

  async #takenBack(
    end: GivenBack | { readonly lost: string } | string,
  ): Promise<SessionOutcome> {
    const { world, vm, vmm, gates, disks, policy, log } = this.#options;
    const told = this.#targetFailure;
    if (typeof end === 'string' || 'lost' in end) {
      const why = typeof end === 'string' ? end : end.lost;
      log.error({ why }, 'the image is kept, the ledger does not give it back');
      await this.close();
      return { kind: 'failed', failure: failureReport('ownership/refused', why), resumed: false };
    }
    await gates.raise(end.epoch, end.volumePermit);
    const verdict = await proposeUntilDecided(world, [{
      kind: 'started', vm, epoch: end.epoch, incarnation: vmm.incarnation,
      imageStamp: this.#options.epoch,
    }]);
    if (!verdict.accepted) return this.#takenBack(verdict.reason);
    await gates.bindLease(end.epoch);
    await vmm.stamp(end.epoch);
    await disks.cancel().catch(() => undefined);
    await vmm.resume();
    // What was seen of a cut may come before the link is missed.
    if (told !== null && isEcho(told)) await this.#link?.compareClocks(1);
    const failure = whyTakenBack(told, { ...policy, isLinked: this.#link !== null });
    await this.#undo();
    log.info({ epoch: end.epoch }, 'the VM resumes here');
    return { kind: 'failed', failure, resumed: true };
  }

  async #handedOver(facts: {
    readonly decision: ConvergenceDecision;
    readonly record: TransferRecord;
    readonly stopEventMs: number;
    readonly stoppedMs: number;
  }): Promise<SessionOutcome> {
    const { world, vm, gates, session, disks, log } = this.#options;
    this.#isHandedOver = true;
    await gates.closeNics();
    // The guest may lack pages that only this session sends; the last note leads to them too.
    await world.note(vm, sourceNote(this.#options, 'handed-over')).catch((error: unknown) => {
      log.error({ error: String(error) }, 'the switchover could not be noted');
    });
    const message = await this.#runningMessage();
    const { missingPageCount: missing } = facts.record;
    const figures = transferStats({
      nowMs: world.nowMs(),
      startedAtMs: this.#startedAtMs,
      connectedMs: this.#connectedMs,
      memoryBegunMs: this.#memoryBegunMs,
      missingPageCount: missing, clockOffsetMs: this.#clock.offsetMs,
      stopEventMs: facts.stopEventMs, stoppedMs: facts.stoppedMs,
      targetMarks: message?.marks ?? null,
      snapshot: session.snapshot(),
      predicted: this.#predicted, throttlePercent: this.#options.throttle.peakPercent,
      convergence: [disks.progress().said, facts.decision.reason]
        .filter((text) => text !== '').join('; '),
    });
    this.#phase = missing > 0 ? 'post-copy' : 'ended';
    void tendFrozenImage({
      missingPageCount: missing, exactness: this.#options.policy.exactness, session, log,
      disks: this.#link?.knows('disk-blocks') === true ? this.#options.frozenDisks : null,
      served: () => { this.#phase = 'ended'; },
    });
    const entry = await readEntry(world, vm);
    const targetIncarnation = message?.incarnation ?? entry?.startedBy ?? null;
    if (targetIncarnation === null) {
      throw new CodedError('migration/taken-back', 'the target declined its start');
    }
    return {
      kind: 'handed-over', figures, record: facts.record, targetIncarnation,
      ...(awaitsSettle(entry, facts.record) && { confirmedAtMs: world.nowMs() }),
    };
  }

  /** The target's marks follow its start; without a link the downtime is what the source saw. */
  async #runningMessage(): Promise<RunningMessage | null> {
    const until = this.#options.world.nowMs() + 1000;
    const { world } = this.#options;
    while (this.#targetRuns === null && this.#link !== null && world.nowMs() < until) {
      await Promise.race([this.#wake.promise, this.#options.world.sleep(pollEveryMs)]);
    }
    return this.#targetRuns;
  }
}
