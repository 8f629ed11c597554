/**
 * Workflow state of one migration: the results of its steps, its status, and what Temporal's UI
 * shows of it. The order of steps is in migrate-vm.ts, the message handlers in commands.ts.
 */
import {
  allHandlersFinished, CancellationScope, condition, patched, setCurrentDetails, workflowInfo,
} from '@temporalio/workflow';
import type { LossConsent } from '../../contracts/placement/connectivity.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { migrationId } from '../../contracts/identity.ts';
import type { Incarnation, MigrationId } from '../../contracts/identity.ts';
import type {
  CarriedMigration, CopyInput, MigrateVmInput, MigrationNames, MigrationOutcome, MigrationPhase,
  MigrationPolicy, MigrationStatus, RunningCopy, SessionProgress, StepInput, TransferStats,
} from '../../contracts/migration.ts';
import { neverFalling, percentOf, refinedPhase } from '../../contracts/migration/percent.ts';
import type { TargetEndpoint } from '../../contracts/migration/transport.ts';
import type { VmLocation } from '../../contracts/migration/vm-location.ts';
import { migrationWarnings } from '../../contracts/migration/warnings.ts';
import type { RunningVm } from '../../contracts/runner.ts';
import { Compensations } from '../compensation.ts';
import { codedFailure } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { currentDetails } from '../policy/current-details.ts';
import { initialStatus, unknownStats } from '../policy/outcome.ts';
import { upsertKeywords } from '../search-attributes.ts';
import { progressReporter } from './relay-migration.ts';

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

function resultOf<T>(stepName: string, result: T | null): T {
  if (result === null) throw new TypeError(`the step ${stepName} has not run`);
  return result;
}

export class MigrationRun {
  /** Changes only when placement chooses the target. */
  input: MigrateVmInput;
  readonly status: Mutable<MigrationStatus>;
  readonly undo = new Compensations();
  /** True only while a run from before the patch is replayed; see event-limit.ts. */
  readonly hasEventLimit = !patched(patches.longMigrations);
  /** The ledger's state of this migration id when the run started. */
  ledgerState: VmLocation['own'] = 'none';
  /** True from the first proposal on: only the ledger can then tell how the migration ended. */
  mayBeReserved = false;
  isReserved = false;
  /** Copies so far, including those of earlier runs. */
  copyCount: number;
  /** Statistics of the switchover; unknown if its session could not report them. */
  stats: TransferStats = unknownStats;
  /** The digest that the ledger has just confirmed to the source, if it has. */
  confirmedDigest: string | null = null;
  /** Another switchover attempt follows the rollback, so the target keeps what it has received. */
  willRetry = false;
  /** False for a cloud move, whose steps are interrupted by commands and then repeated. */
  hasSession = true;
  isPaused: boolean;
  /** `resume` commands that the session has not yet confirmed. */
  pendingResumeCount = 0;
  cancelledBy: string | null = null;
  /** True while Temporal's own cancellation request is on its way to the session. */
  isCancelPending = false;
  /** Scope of the current step, which a cancel can interrupt. */
  stepScope: CancellationScope | null = null;
  /** Side tasks that end with the session. */
  readonly background: { ending?: Promise<void>; pause?: Promise<void> } = {};
  #step: StepInput | null = null;
  #running: RunningVm | null = null;
  #copy: Mutable<RunningCopy> | null = null;
  #incarnation: Incarnation | null;
  #deadlineAtMs: number;
  #hasNewDeadline = false;
  readonly #reportProgress: (status: MigrationStatus) => void;

  constructor(input: MigrateVmInput) {
    const { carried } = input;
    this.input = input;
    this.status = initialStatus(input);
    this.copyCount = carried?.attempts ?? 0;
    this.isPaused = carried?.isPaused ?? false;
    this.#incarnation = carried?.incarnation ?? null;
    this.#deadlineAtMs = workflowInfo().startTime.getTime() + input.policy.deadlineMs;
    this.#reportProgress = progressReporter(input);
    this.checked(carried?.warnings);
    if (carried?.copy !== undefined) this.#rejoin(carried.copy);
  }

  /** Restores the state at once: a command may arrive with the run's first workflow task. */
  #rejoin(copy: RunningCopy): void {
    this.located(copy.step, 'preparing');
    this.inspected(copy.running);
    this.prepared(copy.endpoint);
    this.copy.hasSyncedDisks = copy.hasSyncedDisks;
    this.status.phase = copy.hasSyncedDisks ? 'copy-memory' : 'copy-disk';
    this.status.progress = this.input.carried?.progress ?? null;
  }

  /** Ledger id of this run's switchover attempt. */
  get migration(): MigrationId {
    const { vm, request, carried } = this.input;
    return migrationId(vm, request, (carried?.torn?.count ?? 0) + 1);
  }
  /** The fields that every outcome starts with. */
  get names(): MigrationNames {
    const { vm, request, target } = this.input;
    const { source } = this.status;
    return {
      version: 1, migration: migrationId(vm, request), vm, source, target,
      ...(this.#step?.offline && { offline: true }),
    };
  }
  get step(): StepInput {
    return resultOf('locate', this.#step);
  }
  /** The VM's epoch on the source. Null if the choice of a target failed before `locate`. */
  get epochBefore(): number | null {
    return this.#step?.epoch ?? null;
  }
  get running(): RunningVm {
    return resultOf('preflight', this.#running);
  }
  /** Warnings about what stays on the source, and what the VM may lose on the target. */
  get leftBehind(): readonly FailureReport[] {
    return [
      ...this.#running === null ? [] : migrationWarnings(this.#running),
      ...this.status.warnings ?? [],
    ];
  }
  get consent(): LossConsent {
    return { acceptLoss: this.status.policy.acceptLoss === true };
  }
  get copy(): Mutable<RunningCopy> {
    return resultOf('prepare', this.#copy);
  }
  /** True from `prepare` until the session fails, also in a run that has rejoined the session. */
  get isCopyRunning(): boolean {
    return this.#copy !== null;
  }
  get isCommitted(): boolean {
    return this.ledgerState === 'committed';
  }
  get remainingMs(): number {
    return Math.max(0, this.#deadlineAtMs - Date.now());
  }
  /** The policy for a step that starts now. A VM must be complete before it changes sites. */
  get stepPolicy(): MigrationPolicy {
    return {
      ...this.status.policy, deadlineMs: this.remainingMs,
      ...(this.input.far === undefined ? {} : { postCopy: 'never' }),
    };
  }
  get staysPaused(): boolean {
    return this.isPaused && this.pendingResumeCount === 0;
  }
  /** The input of a copy that starts now. */
  get copyInput(): CopyInput {
    return { ...this.step, policy: this.stepPolicy, ...(this.staysPaused && { isPaused: true }) };
  }
  /** A new deadline needs a new run too, because a running activity's timeout cannot change. */
  get needsNewRun(): boolean {
    return (workflowInfo().continueAsNewSuggested || this.#hasNewDeadline)
      && this.cancelledBy === null && !this.hasCommand;
  }
  get hasCommand(): boolean {
    return this.isCancelPending || !allHandlersFinished();
  }
  get carried(): CarriedMigration {
    const { percent, progress, warnings } = this.status;
    return {
      attempts: this.copyCount, percent, incarnation: this.#incarnation, isPaused: this.isPaused,
      ...(this.#copy === null ? {} : { copy: this.#copy, progress }), ...(warnings && { warnings }),
    };
  }
  /** The status for queries, with the phase as the session last reported it. */
  get shown(): MigrationStatus {
    const { status } = this;
    return {
      ...status, phase: refinedPhase(status.phase, status.progress),
      deadlineAtMs: this.#deadlineAtMs,
    };
  }

  located(step: StepInput, ledgerState: VmLocation['own']): void {
    this.#step = step;
    this.ledgerState = ledgerState;
    this.status.source = step.source;
  }

  /** Throws vm/memory-lost if the VM has rebooted since an earlier run inspected it. */
  inspected(running: RunningVm): void {
    this.#incarnation ??= running.incarnation;
    if (this.#incarnation !== running.incarnation) {
      throw codedFailure('vm/memory-lost', 'it was rebooted between two switchover attempts');
    }
    this.#running = running;
    const diskBytes = running.disks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.status.size = { memoryBytes: running.memoryBytes, diskBytes };
  }

  /** Records the warnings of the target's preflight, in place of any earlier ones. */
  checked(warnings: readonly FailureReport[] = []): void {
    if (warnings.length === 0) delete this.status.warnings;
    else this.status.warnings = warnings;
  }

  prepared(endpoint: TargetEndpoint): void {
    this.#copy = { step: this.step, running: this.running, endpoint, hasSyncedDisks: false };
    this.status.engine = endpoint.streamReason === undefined ? 'direct' : 'stream';
  }

  forgetCopy(): void {
    this.#copy = null;
  }

  setDeadline(fromNowMs: number): void {
    this.#deadlineAtMs = Date.now() + fromNowMs;
    this.#hasNewDeadline = true;
  }

  /** Runs a step that a cancel can interrupt. After a cancel it throws instead of starting it. */
  async interruptible<Result>(step: () => Promise<Result>): Promise<Result> {
    if (this.cancelledBy !== null) throw codedFailure('migration/cancelled', this.cancelledBy);
    this.stepScope = new CancellationScope({ cancellable: true });
    try {
      return await this.stepScope.run(step);
    } finally {
      this.stepScope = null;
    }
  }

  /** Waits until no side task or message handler is running. */
  async idle(): Promise<void> {
    await Promise.all(Object.values(this.background));
    await condition(() => !this.hasCommand);
  }

  /** Starts a phase and publishes it. `waitsFor` is shown by `novacron why`. */
  enter(phase: MigrationPhase, waitsFor: string | null): void {
    const { vm, source, target, engine, outcome } = this.status;
    this.status.phase = phase;
    this.waitFor(waitsFor);
    upsertKeywords({
      phase, vm, source: source ?? 'unknown', target, engine, outcome: outcome?.kind ?? 'running',
    });
  }

  waitFor(what: string | null): void {
    this.status.waitingFor = what === null ? null : { what, sinceMs: Date.now() };
    this.publish();
  }

  showProgress(progress: SessionProgress): void {
    this.status.progress = progress;
    this.publish();
  }

  /** Updates the percentage and the text in Temporal's UI. */
  publish(): void {
    const { status } = this;
    const isUndone = status.outcome !== null && status.outcome.kind !== 'completed';
    const fresh = isUndone ? 0 : percentOf(status.phase, status.progress, status.size);
    status.percent = neverFalling(status.percent, fresh);
    setCurrentDetails(currentDetails(this.shown));
    this.#reportProgress(this.shown);
  }

  async end(ended: MigrationOutcome): Promise<MigrationOutcome> {
    const { torn } = this.status;
    const outcome = torn === undefined ? ended : { ...ended, torn };
    this.status.outcome = outcome;
    this.enter('done', null);
    await this.idle();
    return outcome;
  }
}
