/** Recurring migrations and evacuations. Temporal stores and fires them (temporal/schedules.ts). */
import { CodedError } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';
import { findRepository } from '../lib/repository/registry.ts';
import type { ClientContext, OptionName } from './context.ts';
import { abortably, pollProgress } from './follow.ts';
import type { WaitOptions } from './follow.ts';
import { durationText, invalid, readChoice, readDurationMs } from './parse.ts';
import type { Duration } from './parse.ts';
import { scheduledActions } from './scheduled-actions.ts';
import type { ScheduledAction, ScheduledOptions } from './scheduled-actions.ts';
import { readEntry } from './vms.ts';

const yearMs = 366 * 86_400_000;
/** Temporal's shortest catch-up window. */
const catchUpMsMin = 10_000;
const pollEveryMs = 1_000;

/** Exactly one of `cron` and `every` is needed. */
export interface ScheduleOptions {
  /** Default: the action and its subject, such as `migrate-db`. */
  readonly name?: string | undefined;
  /** A cron expression such as "0 2 * * SAT", or "@daily". */
  readonly cron?: string | undefined;
  /** IANA time zone of `cron`, such as "Europe/Berlin". Default: UTC. */
  readonly timeZone?: string | undefined;
  /** An interval, counted from 1970 in UTC: "6h" fires at 00:00, 06:00, 12:00 and 18:00. */
  readonly every?: Duration | undefined;
  /** A firing that Temporal missed in an outage is made up only this long after. Default: 1 min. */
  readonly catchUp?: Duration | undefined;
  /** Create it paused. */
  readonly paused?: boolean | undefined;
}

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

/** Methods that take a name throw `schedule/unknown`. None stops a firing that is running. */
export interface Schedules {
  /** Schedules an action on a VM or host, with that action's options. Throws `schedule/exists`. */
  create<A extends ScheduledAction>(
    action: A, subject: string, options: ScheduleOptions & ScheduledOptions[A],
  ): Promise<Schedule>;
  /** Sorted by name, including schedules made with Temporal's own tools. Lags by seconds. */
  list(): Promise<readonly Schedule[]>;
  get(name: string): Promise<Schedule>;
  pause(name: string): Promise<Schedule>;
  resume(name: string): Promise<Schedule>;
  /** Fires now, even if paused. Throws `schedule/busy` while the previous firing runs. */
  trigger(name: string): Promise<Firing>;
  /** Waits until a firing has ended. */
  wait(firing: Firing, options?: WaitOptions<Firing>): Promise<Firing>;
  /** Returns the schedule as it was last. */
  delete(name: string): Promise<Schedule>;
}

export interface NewSchedule {
  readonly name: string;
  readonly action: ScheduledAction;
  readonly input: Readonly<Record<string, unknown>>;
  readonly when: { readonly cron: string; readonly timeZone: string }
    | { readonly everyMs: number };
  readonly catchUpMs: number;
  readonly paused: boolean;
}

/** The port to Temporal's Schedules. */
export interface ScheduleStore extends Omit<Schedules, 'create' | 'wait'> {
  create(schedule: NewSchedule): Promise<Schedule>;
  refresh(firing: Firing): Promise<Firing>;
}

function readName(text: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$/.test(text) && !text.startsWith('novacron-')) return text;
  throw invalid(text, "a schedule name is 1 to 100 of A-Z a-z 0-9 '.' '_' '-', "
    + 'and names that start with "novacron-" are reserved');
}

function readSeconds(value: Duration, option: string, minMs: number): number {
  const text = durationText(value);
  const ms = readDurationMs({ text, option, bareUnit: 's' });
  if (ms >= minMs && ms <= yearMs && ms % 1_000 === 0) return ms;
  throw invalid(text, `${option} takes whole seconds from ${minMs / 1_000}s to a year, e.g. 6h`);
}

/** Returns the canonical spelling, because Temporal's lookup is case-sensitive. */
function readTimeZone(timeZone: string, option: string): string {
  try {
    const known = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
    return known.toLowerCase() === timeZone.toLowerCase() ? known : timeZone;
  } catch {
    throw invalid(timeZone, `${option} takes an IANA time zone, e.g. Europe/Berlin`);
  }
}

function readWhen(
  { cron, timeZone, every }: ScheduleOptions, name: OptionName,
): NewSchedule['when'] {
  if (cron !== undefined && every === undefined) {
    // Temporal would read a sixth field as the year, where other tools read seconds first.
    if (cron.length > 200 || !/^(@[a-z]+|([\w*/,?-]+\s+){4}[\w*/,?-]+)$/.test(cron.trim())) {
      throw invalid(cron, `${name('cron')} takes five fields (minute, hour, day of month, month, `
        + 'day of week) such as "0 2 * * SAT", or @hourly, @daily, @weekly, @monthly');
    }
    return { cron: cron.trim(), timeZone: readTimeZone(timeZone ?? 'UTC', name('timeZone')) };
  }
  if (every !== undefined && cron === undefined && timeZone === undefined) {
    return { everyMs: readSeconds(every, name('every'), 1_000) };
  }
  throw new CodedError('input/invalid', `write either ${name('cron')} "0 2 * * *" (with `
    + `${name('timeZone')} unless it is UTC) or ${name('every')} 6h`);
}

/** Refuses a mistyped name now instead of at the first firing. */
async function checkNames(
  context: ClientContext,
  { vms, hosts, repositories = [] }: Readonly<Record<'vms' | 'hosts', readonly string[]>>
    & { readonly repositories?: readonly string[] },
): Promise<void> {
  for (const name of repositories) await findRepository(await context.backend.ledger(), name);
  for (const vm of vms) await readEntry(context, vm);
  const known = await (await context.backend.ledger()).listHosts();
  const unknown = hosts.find((host) => !known.some(({ facts }) => facts.name === host));
  if (unknown !== undefined) throw new CodedError('host/unknown', unknown);
}

async function create<A extends ScheduledAction>(
  context: ClientContext, action: A, subject: string, given: ScheduleOptions & ScheduledOptions[A],
): Promise<Schedule> {
  const { optionName } = context;
  readChoice({ text: action, option: 'the action', choices: Object.keys(scheduledActions) });
  const { name, cron, timeZone, every, catchUp = '60s', paused, ...options } = { ...given };
  const { input, label = subject, ...names } = scheduledActions[action]
    .prepare(subject, options as unknown as ScheduledOptions[A], optionName);
  const schedule = {
    name: readName(name ?? `${action}-${label.replace(/[=+]/g, '-')}`),
    action, input, paused: paused === true,
    when: readWhen({ cron, timeZone, every }, optionName),
    catchUpMs: readSeconds(catchUp, optionName('catchUp'), catchUpMsMin),
  };
  await checkNames(context, names);
  return (await context.backend.schedules()).create(schedule);
}

export function schedulesOf(context: ClientContext): Schedules {
  const store = (): Promise<ScheduleStore> => context.backend.schedules();
  return {
    create: (action, subject, options) => create(context, action, subject, options),
    list: async () => (await store()).list(),
    get: async (name) => (await store()).get(name),
    pause: async (name) => (await store()).pause(name),
    resume: async (name) => (await store()).resume(name),
    trigger: async (name) => (await store()).trigger(name),
    delete: async (name) => (await store()).delete(name),
    wait: (firing, { onProgress, signal: given } = {}) => abortably(context, given, (signal) =>
      pollProgress(context, {
        read: async () => (await store()).refresh(firing), everyMs: pollEveryMs, onProgress, signal,
        outcomeOf: (now) => (now.outcome === 'running' ? null : now),
      })),
  };
}
