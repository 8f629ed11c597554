/** Workflow state of one rollout: its status, the operator's commands, and the text in the UI. */
import {
  CancellationScope, condition, defineQuery, defineUpdate, setCurrentDetails, setHandler,
  workflowInfo,
} from '@temporalio/workflow';
import { changeText, type RollOutInput } from '../../contracts/rollout/input.ts';
import { headline, reportLines } from '../../contracts/rollout/report.ts';
import {
  rolloutCommands, rolloutName, rolloutStatusQuery,
} from '../../contracts/rollout/rollout.ts';
import type {
  GateCheck, RolloutCommand, RolloutPhase, RolloutStatus, Wave,
} from '../../contracts/rollout/rollout.ts';
import { codedFailure } from '../failure-of.ts';
import { upsertKeywords } from '../search-attributes.ts';
import { requirePass } from './gate.ts';

export class RolloutRun {
  readonly input: RollOutInput;
  readonly status: RolloutStatus;
  stop: 'abort' | 'undo' | null = null;

  /** Must be called in the workflow's root scope, before its first step. */
  constructor(input: RollOutInput) {
    this.input = input;
    this.status = {
      version: 1, name: rolloutName(workflowInfo().workflowId), change: input.change,
      startedAtMs: Date.now(), phase: 'planning', paused: false, waves: [], hosts: {},
      previous: { ...input.restore }, soakEndsAtMs: null, rollbackMs: null, stoppedBy: null,
      warnings: [], failure: null, outcome: null,
    };
    setHandler(defineQuery(rolloutStatusQuery), () => this.status);
    for (const command of rolloutCommands) {
      setHandler(defineUpdate<RolloutStatus, [{ by?: unknown } | undefined]>(command),
        (given) => this.#obey(command, String(given?.by ?? 'an operator').slice(0, 100)),
        { validator: (_) => this.#validate(command) });
    }
    CancellationScope.current().cancelRequested
      .catch(() => this.#obey('abort', 'a cancellation request in Temporal'));
  }

  enter(phase: RolloutPhase): void {
    const { status } = this;
    status.phase = phase;
    const target = changeText(status.change);
    upsertKeywords({ phase, target, outcome: status.outcome ?? 'running' });
    const failure = status.failure && `${status.failure.message}: ${status.failure.detail}`;
    // An indented block, so that nothing in it is read as Markdown.
    setCurrentDetails([headline(status), ...reportLines(status), failure ?? ''].join('\n')
      .replace(/^/gm, '    '));
  }

  /** Waits for a step that changes nothing by itself; an abort or undo ends the wait. */
  async unlessStopped<Answer>(step: Promise<Answer>): Promise<Answer> {
    await Promise.race([step, condition(() => this.stop !== null)]);
    if (this.stop !== null) throw codedFailure('migration/cancelled', this.stop);
    return step;
  }

  async untilResumed(): Promise<void> {
    if (this.status.paused) this.enter('paused');
    await this.unlessStopped(condition(() => !this.status.paused));
  }

  /** Replaces a wave's earlier checks of the same figures, and fails unless all pass. */
  judge(wave: Wave, checks: readonly GateCheck[]): void {
    wave.checks = [...wave.checks.filter((old) =>
      !checks.some(({ figure, host }) => figure === old.figure && host === old.host)), ...checks];
    requirePass(checks);
  }

  #validate(command: RolloutCommand): void {
    const { name, phase, change } = this.status;
    const refuse = (why: string): never => { throw codedFailure('rollout/refused', why); };
    if (phase === 'rolling-back' || phase === 'done' || this.stop !== null) {
      refuse(`${name} is ending`);
    }
    if (command === 'approve' && phase !== 'approval') refuse(`${name} awaits no approval`);
    if (command === 'undo' && change.kind === 'maintenance') {
      refuse('a hook that has run cannot be undone; abort the rollout instead');
    }
  }

  #obey(command: RolloutCommand, by: string): RolloutStatus {
    const { status } = this;
    if (command === 'pause' || command === 'resume') {
      status.paused = command === 'pause';
    } else if (command === 'approve') {
      const wave = status.waves.find(({ state }) => state === 'waiting');
      if (wave !== undefined) wave.approvedBy ??= by;
    } else if (this.stop === null && status.phase !== 'rolling-back' && status.phase !== 'done') {
      this.stop = command;
      status.stoppedBy = by;
    }
    return status;
  }
}
