/**
 * Workflow state of one evacuation: VM rows, message handlers, search attributes, UI text and
 * commands to its migrations. The order of steps is in evacuate-host.ts.
 */
import {
  CancellationScope, condition, defineQuery, defineSignal, defineUpdate, patched, setCurrentDetails,
  setHandler,
} from '@temporalio/workflow';
import { evacuationMessages } from '../../contracts/evacuation.ts';
import type {
  EvacuateHostInput, EvacuationCarried, EvacuationCommand, EvacuationOutcome, EvacuationPhase,
  EvacuationRow, EvacuationStatus, HostInventory, RefusedCommand,
} from '../../contracts/evacuation.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { evacuationMoveRequest, migrationId } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { MigrationOutcome, SessionCommand } from '../../contracts/migration.ts';
import type { PlannedMigration } from '../../contracts/placement.ts';
import { formatMillis } from '../../contracts/units.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { evacuationPolicyAfter, evacuationRefusal } from '../policy/evacuation-command.ts';
import { evacuationDetails } from '../policy/evacuation-details.ts';
import {
  bandwidthPart, isSending, planWave, rowAfterMigration, rowsAfterInventory, takesSlot,
} from '../policy/evacuation-plan.ts';
import { nextOpeningMs, windowTimes } from '../policy/migration-window.ts';
import { upsertKeywords } from '../search-attributes.ts';
import { controlSteps, hintSteps } from '../step-options.ts';

/** Poll interval for a VM that another request migrates; it doubles up to the maximum, ms. */
const [busyPollMs, busyPollMsMax] = [2_000, 30_000];

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

const updates = {
  pause: defineUpdate<EvacuationStatus>(evacuationMessages.pause),
  resume: defineUpdate<EvacuationStatus>(evacuationMessages.resume),
  cancel: defineUpdate<EvacuationStatus, [{ by: string }]>(evacuationMessages.cancel),
  setBandwidth: defineUpdate<EvacuationStatus, [{ bandwidthBytesPerSecond: number }]>(
    evacuationMessages.setBandwidth,
  ),
  setConcurrency: defineUpdate<EvacuationStatus, [{ concurrency: number }]>(
    evacuationMessages.setConcurrency,
  ),
};
const statusQuery = defineQuery<EvacuationStatus>(evacuationMessages.status);
const signals = {
  handedOver: defineSignal<[VmName]>(evacuationMessages.handedOver),
  isEnding: defineSignal<[VmName]>(evacuationMessages.ending),
};

export class EvacuationRun {
  readonly input: EvacuateHostInput;
  readonly status: Mutable<EvacuationStatus>;
  /** Scope of the children: cancelling it cancels those before their point of no return. */
  readonly moves = new CancellationScope({ cancellable: true });
  #queue: PlannedMigration[] = [];
  /** Counts the events that may let another migration start. */
  #changes = 0;
  #busyPolls = 0;
  #phaseIndexed: EvacuationPhase | null = null;
  /** The bandwidth share that the running migrations were last given. */
  #partGiven: number;

  constructor(input: EvacuateHostInput) {
    this.input = input;
    const { host, request, policy, carried } = input;
    this.status = {
      version: 1, host, request, phase: 'survey', paused: carried?.paused ?? false, policy,
      rows: carried?.rows ?? [], opensAtMs: null, waitingFor: null,
      startedAtMs: carried?.startedAtMs ?? Date.now(), cancelledBy: null, refused: [],
      outcome: null,
    };
    this.#partGiven = bandwidthPart(policy, this.status.rows);
  }

  get isCancelled(): boolean {
    return this.status.cancelledBy !== null;
  }
  /** True when no VM remains that could be migrated. */
  get isOver(): boolean {
    return !this.status.rows.some(({ state }) =>
      state === 'waiting' || state === 'busy' || state === 'moving');
  }
  /** True when the last inventory left nothing to start. */
  get isIdle(): boolean {
    return this.#queue.length === 0;
  }
  get carried(): EvacuationCarried {
    const { startedAtMs, paused, rows } = this.status;
    return { startedAtMs, paused, rows };
  }

  enter(phase: EvacuationPhase, waitsFor: string | null): void {
    const { status } = this;
    status.phase = phase;
    if (waitsFor !== status.waitingFor?.what) {
      status.waitingFor = waitsFor === null ? null : { what: waitsFor, sinceMs: Date.now() };
    }
    this.#refresh();
    if (this.#phaseIndexed === phase) return;
    this.#phaseIndexed = phase;
    upsertKeywords({ phase, source: status.host, outcome: status.outcome?.kind ?? 'running' });
  }

  /** Runs a step; returns null if the evacuation is cancelled meanwhile. */
  async untilCancelled<Answer>(step: () => Promise<Answer>): Promise<Answer | null> {
    try {
      return await this.moves.run(step);
    } catch (error) {
      if (this.isCancelled) return null;
      throw error;
    }
  }

  /** Updates the rows from an inventory and plans the next wave. */
  take(survey: HostInventory): void {
    const { status } = this;
    status.rows = rowsAfterInventory(status.rows, survey, patched);
    const { moves, rows } = planWave({
      rows: status.rows, survey, policy: status.policy, nowMs: Date.now() }, patched);
    status.rows = rows;
    this.#queue = [...moves];
    void this.#share();
    this.#refresh();
  }

  /** The next migration of the wave, or null when a new inventory is needed. */
  next(): PlannedMigration | null {
    return this.#queue.shift() ?? null;
  }

  /** Waits for a cancellation, or for a free slot while not paused and inside the window. */
  async untilMayBegin(): Promise<void> {
    while (!this.isCancelled) {
      const { status } = this;
      const hasSlot = status.rows.filter(takesSlot).length < status.policy.concurrency;
      status.opensAtMs = nextOpeningMs(status.policy.window, Date.now());
      if (hasSlot && !status.paused && status.opensAtMs === null) return;
      // What was planned may be stale when it goes on.
      if (status.paused || status.opensAtMs !== null) this.#queue = [];
      if (status.paused) this.enter(status.phase, '`resume`');
      else if (status.opensAtMs !== null) this.enter('window', 'the migration window');
      const seen = this.#changes;
      const changed = (): boolean => this.#changes !== seen;
      if (status.opensAtMs === null) await condition(changed);
      else await condition(changed, status.opensAtMs - Date.now());
    }
  }

  /**
   * Leaves a migration for the next window if its source expects it to outlast this one. Also true
   * if the evacuation was paused or cancelled meanwhile; the next wave then plans the VM again.
   */
  async defers({ vm, target }: PlannedMigration): Promise<boolean> {
    const times = windowTimes(this.status.policy.window, Date.now());
    if (times === null) return false;
    const { leftMs, lengthMs, nextAtMs } = times;
    const range = await hintSteps(this.input.host)
      .forecastWindow({ vm, target, leftMs, lengthMs, bytesPerSecondMax: this.bandwidthPart })
      .catch(() => null);
    if (range === null) return this.isCancelled || this.status.paused;
    const failure = failureReport('evacuation/deferred',
      `it may take ${formatMillis(range.highMs)}; the window closes in ${formatMillis(leftMs)}`);
    this.#set(vm, (row) => ({ ...row, retryAtMs: nextAtMs, failure }));
    return true;
  }

  /** Waits until a migration ends, a retry is due or a busy VM should be polled. */
  async untilChange(): Promise<void> {
    const nowMs = Date.now();
    const dues = this.status.rows.flatMap(({ state, retryAtMs }) =>
      state === 'waiting' && retryAtMs !== null ? [retryAtMs] : []);
    if (this.status.rows.some(({ state }) => state === 'busy')) {
      dues.push(nowMs + Math.min(busyPollMsMax, busyPollMs * 2 ** this.#busyPolls));
      this.#busyPolls += 1;
    }
    const seen = this.#changes;
    const changed = (): boolean => this.#changes !== seen;
    if (dues.length === 0) await condition(changed);
    else await condition(changed, Math.max(1, Math.min(...dues) - nowMs));
  }

  /** Records the start of an attempt; returns the row with its migration id. */
  begun({ vm, target }: PlannedMigration): EvacuationRow {
    this.#busyPolls = 0;
    return this.#set(vm, (row) => {
      const attempts = row.attempts + 1;
      const migration = migrationId(vm, evacuationMoveRequest(this.input.request, attempts));
      return { ...row, state: 'moving', handedOver: false, isEnding: false, target,
        migration, attempts, retryAtMs: null, startedAtMs: Date.now(), endedAtMs: null };
    });
  }

  /** Records the end of an attempt. */
  ended(vm: VmName, outcome: MigrationOutcome | FailureReport): void {
    this.#set(vm, (row) => rowAfterMigration(row, outcome, Date.now(), patched));
    void this.#share();
  }

  /** The bandwidth share of a migration that starts now. */
  get bandwidthPart(): number {
    return bandwidthPart(this.status.policy, this.status.rows);
  }

  outcome(failure: FailureReport | null = null): EvacuationOutcome {
    const { host, rows, cancelledBy, startedAtMs } = this.status;
    const moved = rows.filter(({ state }) => state === 'moved');
    const skipped = rows.filter(({ state }) => state !== 'moved' && state !== 'left').map((row) => (
      { vm: row.vm, failure: row.failure ?? failureReport('migration/cancelled', 'not started') }));
    const warnings = rows.flatMap(({ vm, warnings: own = [] }) =>
      own.map((warning) => ({ vm, failure: warning })));
    return {
      version: 1, host, movedCount: moved.length, skipped, warnings, failure, by: cancelledBy,
      totalMs: Date.now() - startedAtMs,
      movesMs: moved.reduce((sum, { startedAtMs: from, endedAtMs: to }) =>
        sum + (to ?? 0) - (from ?? 0), 0),
      kind: failure !== null ? 'failed' : cancelledBy !== null ? 'cancelled'
        : skipped.length > 0 ? 'partial' : 'completed',
    };
  }

  end(outcome: EvacuationOutcome): void {
    this.status.outcome = outcome;
    this.status.waitingFor = null;
    this.enter('done', null);
  }

  #set(vm: VmName, change: (row: EvacuationRow) => EvacuationRow): EvacuationRow {
    const row = this.status.rows.find((one) => one.vm === vm);
    if (row === undefined) throw new TypeError(`${vm} is not in the evacuation`);
    const changed = change(row);
    this.status.rows = this.status.rows.map((one) => (one === row ? changed : one));
    this.#changes += 1;
    this.#refresh();
    return changed;
  }

  #refresh(): void {
    setCurrentDetails(evacuationDetails(this.status));
  }

  /** Sends the running migrations their bandwidth share if it has changed. */
  async #share(): Promise<readonly RefusedCommand[]> {
    const part = this.bandwidthPart;
    if (part === this.#partGiven) return [];
    this.#partGiven = part;
    return this.#commandMigrations({ kind: 'set-bandwidth', bandwidthBytesPerSecond: part });
  }

  /** Passes a command on to the running migrations; returns and publishes their refusals. */
  async #commandMigrations(command: SessionCommand): Promise<readonly RefusedCommand[]> {
    const send = async ({ vm, migration }: EvacuationRow): Promise<RefusedCommand[]> => {
      if (migration === null) return [];
      const result = await controlSteps.commandMove({ migration, command }).catch(failureOf);
      const failure = result === false ? failureReport('migration/unknown', migration) : result;
      return failure === true ? [] : [{ vm, migration, command: command.kind, failure }];
    };
    const results = await CancellationScope.nonCancellable(
      () => Promise.all(this.status.rows.filter(isSending).map(send)));
    this.status.refused = results.flat();
    this.#refresh();
    return this.status.refused;
  }

  /** Registers query and updates; to be called before the first step. */
  listen(): void {
    setHandler(statusQuery, () => this.status);
    const onSignal = (flag: keyof typeof signals): void => setHandler(signals[flag], (vm) => {
      // A migration that an earlier run started may signal too.
      if (!this.status.rows.some((row) => row.vm === vm && isSending(row))) return;
      this.#set(vm, (row) => ({ ...row, [flag]: true }));
      void this.#share();
    });
    onSignal('handedOver');
    onSignal('isEnding');
    const handle = <Args extends [] | [object]>(
      update: ReturnType<typeof defineUpdate<EvacuationStatus, Args>>,
      read: (...args: Args) => EvacuationCommand,
    ): void => setHandler(
      update,
      (...args: Args) => this.#command(read(...args)),
      { validator: (...args: Args) => this.#validate(read(...args)) },
    );
    handle(updates.pause, () => ({ kind: 'pause' }));
    handle(updates.resume, () => ({ kind: 'resume' }));
    handle(updates.cancel, ({ by }) => ({ kind: 'cancel', by }));
    handle(updates.setBandwidth, (input) => ({ ...input, kind: 'set-bandwidth' }));
    handle(updates.setConcurrency, (input) => ({ ...input, kind: 'set-concurrency' }));
    // Temporal's own Cancel (UI, tctl) is the same as the update, without an answer.
    CancellationScope.current().cancelRequested.catch(async () => {
      const command = { kind: 'cancel', by: 'a cancellation request in Temporal' } as const;
      if (this.#refusal(command) === null) await this.#command(command);
    });
  }

  #refusal(command: EvacuationCommand): ReturnType<typeof evacuationRefusal> {
    return evacuationRefusal(command, {
      phase: this.status.phase, cancelled: this.isCancelled });
  }

  #validate(command: EvacuationCommand): void {
    const refusal = this.#refusal(command);
    if (refusal === null) return;
    throw codedFailure(refusal.code, refusal.detail);
  }

  async #command(command: EvacuationCommand): Promise<EvacuationStatus> {
    const { status } = this;
    status.policy = evacuationPolicyAfter(status.policy, command);
    this.#changes += 1;
    let refused: readonly RefusedCommand[] = [];
    if (command.kind === 'cancel') {
      if (!this.isCancelled) {
        status.cancelledBy = command.by;
        this.enter('cancelling', 'the running migrations');
        this.moves.cancel();
      }
    } else if (command.kind === 'pause' || command.kind === 'resume') {
      status.paused = command.kind === 'pause';
      refused = await this.#commandMigrations({ kind: command.kind });
    } else if (patched(patches.awaitsSetCommands)) {
      // Repeating the command must reach a migration that refused it the first time.
      if (command.kind === 'set-bandwidth') this.#partGiven = Number.NaN;
      refused = await this.#share();
    } else {
      void this.#share();
    }
    this.#refresh();
    return { ...status, refused };
  }
}
