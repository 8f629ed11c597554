/** NovaCron's schedules as Temporal Schedules. schedule-records.ts keeps them in the ledger. */
import type {
  Client, ScheduleDescription, ScheduleOptions, ScheduleSpec,
} from '@temporalio/client';
import { CodedError, type FailureReport } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { describeRun } from '../../contracts/run-description.ts';
import { pollUntil } from '../../lib/poll.ts';
import { failureOfError } from '../failure-of-error.ts';
import { intervalText } from '../parse.ts';
import { actionOfWorkflow, scheduledActions, type ScheduledAction } from '../scheduled-actions.ts';
import { cronWarnings } from './cron-warnings.ts';
import { isTemporalError, nullIfUnknown } from './errors.ts';
import { canonicalIdOf } from './runs.ts';
import { requireSearchAttributes } from './search-attributes.ts';
import { scheduleUrl } from './workflow-url.ts';

export interface Schedule {
  readonly name: string;
  readonly action: ScheduledAction;
  /** Such as "migrate db to h2". */
  readonly summary: string;
  /** The workflow's input. */
  readonly input: unknown;
  /** Such as "0 2 * * * (UTC)" or "every 6h". */
  readonly when: string;
  readonly paused: boolean;
  /** How late a missed firing may still start. */
  readonly catchUpMs?: number;
  /** The next few firing times, ms since the epoch. */
  readonly nextAtMs: readonly number[];
  readonly firedCount: number;
  /** Firings skipped because the previous one was still running. */
  readonly skippedCount: number;
  /** Firings that Temporal missed by more than the catch-up window. */
  readonly missedCount: number;
  /** Newest first: up to ten from `get`, only the latest from `list`. */
  readonly firings: readonly Firing[];
  /** Its page in Temporal's UI, if the configuration names one. */
  readonly url: string | null;
  /** From its creation only: why it may not do what was meant. */
  readonly warnings?: readonly string[];
}

/** One run that a schedule started. */
export interface Firing {
  readonly workflowId: string;
  /** The workflow that does the work: `migrate/VM/REQUEST` or `evacuate/HOST`. */
  readonly runsAs: string | null;
  readonly startedAtMs: number;
  readonly endedAtMs: number | null;
  /** `expired`: older than the namespace's retention. */
  readonly outcome: 'running' | 'completed' | 'failed' | 'cancelled' | 'terminated' | 'expired';
  readonly failure: FailureReport | null;
}

export interface NewSchedule {
  readonly name: string;
  readonly action: ScheduledAction;
  readonly input: Readonly<Record<string, unknown>>;
  readonly when: { readonly cron: string; readonly timeZone: string }
    | { readonly everyMs: number };
  readonly catchUpMs: number;
  /** Firings find their VM by its name; this tells when another VM has taken it. */
  readonly madeFor?: { readonly vm: string; readonly createdAtMs: number } | undefined;
  readonly paused: boolean;
  /** Replaces a schedule of the same name, action and VM. */
  readonly update?: boolean;
}

/** Temporal starts a triggered workflow within a second. */
const triggerMsMax = 15_000;
/** Schedules described at a time, to stay within Temporal's rate limits. */
const describeBatchSize = 8;

const outcomes: Readonly<Record<string, Firing['outcome']>> = {
  RUNNING: 'running', CONTINUED_AS_NEW: 'running', COMPLETED: 'completed', FAILED: 'failed',
  TIMED_OUT: 'failed', CANCELLED: 'cancelled', TERMINATED: 'terminated',
};

export async function firingOf(
  client: Client, { workflowId, startedAtMs }: Pick<Firing, 'workflowId' | 'startedAtMs'>,
): Promise<Firing> {
  const handle = client.workflow.getHandle(workflowId);
  const run = await handle.describe().catch(nullIfUnknown);
  const outcome = run === null ? 'expired' : outcomes[run.status.name] ?? 'running';
  return {
    workflowId, startedAtMs, endedAtMs: run?.closeTime?.getTime() ?? null, outcome,
    runsAs: run === null ? null : await canonicalIdOf(client, { type: run.type, workflowId }),
    failure: outcome === 'failed' ? await handle.result().then(() => null, failureOfError) : null,
  };
}

const whenOf = ({ calendars = [], intervals = [], timezone }: ScheduleDescription['spec']) => [
  ...calendars.map(({ comment }) => `${comment || 'calendar'} (${timezone || 'UTC'})`),
  ...intervals.map(({ every }) => `every ${intervalText(every)}`),
].join(', ') || 'when triggered';

/** Temporal keeps only the calendar of a cron expression, so the text is kept as its comment. */
const specOf = (when: NewSchedule['when']): ScheduleSpec => ('cron' in when
  ? { cronExpressions: [`${when.cron} #${when.cron}`], timezone: when.timeZone }
  : { intervals: [{ every: when.everyMs }] });

export class TemporalSchedules {
  readonly #client: Client;
  readonly #uiUrl: string | null;

  constructor(client: Client, uiUrl: string | null) {
    this.#client = client;
    this.#uiUrl = uiUrl;
  }

  describe(name: string): Promise<ScheduleDescription | null> {
    return this.#client.schedule.getHandle(name).describe().catch((error: unknown) => {
      if (isTemporalError(error, 'ScheduleNotFoundError')) return null;
      throw error;
    });
  }

  /** Returns null also for NovaCron's own sweep and for schedules of other applications. */
  async find(name: string, firingCountMax: number): Promise<Schedule | null> {
    const found = await this.describe(name);
    const action = actionOfWorkflow(found?.action.workflowType);
    if (found === null || action === undefined) return null;
    const { info, spec, state, action: { args } } = found;
    const [input = null] = args ?? [];
    const { namespace } = this.#client.options;
    return {
      name, action, input, summary: scheduledActions[action].summary({ ...input as object }),
      when: whenOf(spec), paused: state.paused, catchUpMs: found.policies.catchupWindow,
      nextAtMs: info.nextActionTimes.map((time) => time.getTime()),
      firedCount: info.numActionsTaken, skippedCount: info.numActionsSkippedOverlap,
      missedCount: info.numActionsMissedCatchupWindow,
      firings: await Promise.all(info.recentActions.toReversed().slice(0, firingCountMax).map(
        ({ takenAt, action: { workflow: { workflowId } } }) =>
          firingOf(this.#client, { workflowId, startedAtMs: takenAt.getTime() }))),
      url: this.#uiUrl === null ? null : scheduleUrl({ uiUrl: this.#uiUrl, namespace, name }),
    };
  }

  async get(name: string, firingCountMax = Infinity): Promise<Schedule> {
    const schedule = await this.find(name, firingCountMax);
    if (schedule === null) throw new CodedError('schedule/unknown', name);
    return schedule;
  }

  async list(only?: ScheduledAction): Promise<readonly Schedule[]> {
    const names: string[] = [];
    for await (const { scheduleId, action } of this.#client.schedule.list()) {
      const kind = actionOfWorkflow(action?.workflowType);
      if (kind !== undefined && kind === (only ?? kind)) names.push(scheduleId);
    }
    names.sort();
    const schedules: (Schedule | null)[] = [];
    while (names.length > 0) {
      const batch = names.splice(0, describeBatchSize);
      schedules.push(...await Promise.all(batch.map((name) => this.find(name, 1))));
    }
    return schedules.filter((schedule) => schedule !== null);
  }

  async create(wanted: NewSchedule): Promise<Schedule> {
    const { name, action, input, when, catchUpMs, paused, madeFor } = wanted;
    await requireSearchAttributes(this.#client);
    const { workflowType, summary } = scheduledActions[action];
    const handle = this.#client.schedule.getHandle(name);
    const old = wanted.update ? await this.describe(name) : null;
    const { vm } = { ...old?.action.args?.[0] as NewSchedule['input'] };
    if (old !== null && (old.action.workflowType !== workflowType || vm !== input['vm'])) {
      throw new CodedError('schedule/exists', `${name}, with another action or VM`);
    }
    const options = {
      scheduleId: name, spec: specOf(when), state: { paused }, ...madeFor && { memo: { madeFor } },
      policies: { overlap: 'SKIP', catchupWindow: catchUpMs },
      action: {
        type: 'startWorkflow', workflowType, workflowId: name, args: [input],
        taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
        ...describeRun(workflowType, input), staticSummary: summary(input),
      },
    } satisfies ScheduleOptions;
    const storing =
      old === null ? this.#client.schedule.create(options) : handle.update(() => options);
    await storing.catch((error: unknown) => {
      if (isTemporalError(error, 'ScheduleAlreadyRunning')) {
        throw new CodedError('schedule/exists', name);
      }
      // The SDK turns Temporal's refusal of a specification into a TypeError.
      if (!(error instanceof TypeError)) throw error;
      throw new CodedError('input/invalid',
        `${Object.values(when).join(' in ')}: ${error.message}`);
    });
    const schedule = await this.get(name);
    if (schedule.nextAtMs.length === 0) {
      await (old === null ? handle.delete() : handle.update(() => old));
      throw new CodedError('input/invalid',
        `${schedule.when} matches no date and would never fire`);
    }
    if (!('cron' in when)) return schedule;
    const { calendars = [] } = (await handle.describe()).spec;
    const warnings = calendars.flatMap((calendar) => cronWarnings(when, calendar, Date.now()));
    return { ...schedule, warnings };
  }

  async trigger(name: string): Promise<Firing> {
    const before = await this.get(name, 1);
    const [last] = before.firings;
    const busy = new CodedError('schedule/busy', last?.workflowId ?? name);
    if (last?.outcome === 'running') throw busy;
    await this.#client.schedule.getHandle(name).trigger('SKIP');
    const firing = await pollUntil(async () => {
      const { firedCount, skippedCount, firings } = await this.get(name, 1);
      if (firedCount > before.firedCount) return firings[0];
      if (skippedCount > before.skippedCount) throw busy;
      return null;
    }, { timeoutMs: triggerMsMax, intervalMs: 250 });
    if (firing !== null) return firing;
    throw new CodedError('temporal/unreachable',
      `${name} was triggered but has not fired yet; see \`novacron schedule show ${name}\``);
  }

  async setPaused(name: string, paused: boolean): Promise<Schedule> {
    await this.get(name, 0);
    const handle = this.#client.schedule.getHandle(name);
    await (paused ? handle.pause('paused with NovaCron') : handle.unpause('resumed with NovaCron'));
    return this.get(name);
  }

  async delete(name: string): Promise<Schedule> {
    const schedule = await this.get(name);
    await this.#client.schedule.getHandle(name).delete();
    return schedule;
  }
}
