/** Evacuations of hosts: start, follow and control. */
import { defaultEvacuationPolicy } from '../contracts/evacuation.ts';
import type {
  EvacuationCommand, EvacuationOrder, EvacuationOutcome, EvacuationPolicy, EvacuationStatus,
  MigrationWindow,
} from '../contracts/evacuation.ts';
import { CodedError } from '../contracts/failures.ts';
import { evacuationId } from '../contracts/identity.ts';
import type { HostName } from '../contracts/identity.ts';
import { limits } from '../contracts/limits.ts';
import { operatorName } from './context.ts';
import type { ClientContext, OptionName } from './context.ts';
import { abortably, pollProgress, untilPastPreflight } from './follow.ts';
import type { WaitOptions } from './follow.ts';
import { policyOf, policyOptionNames } from './migration-options.ts';
import type { PolicyOptions } from './migration-options.ts';
import { OutcomeError } from './outcome-error.ts';
import {
  invalid, readBandwidth, readChoice, readCount, readHostName, readRequestId, readVmName,
  refuseUnknownOptions,
} from './parse.ts';
import type { Rate } from './parse.ts';
import { sendAll } from './send-all.ts';
import type { EvacuationView } from './temporal/evacuation.ts';

/** A poll costs two calls per running migration. */
const pollEveryMs = 1_000;

/** The limits that can change while an evacuation runs. */
export interface EvacuationSettings {
  /** Limit for all migrations together. Default: none. */
  readonly bandwidth?: Rate | undefined;
  /** Concurrent migrations. Default: 2. */
  readonly concurrency?: number | string | undefined;
}

/** Named like the flags of `novacron host evacuate`. Policy options apply to each migration. */
export interface EvacuateOptions extends PolicyOptions, EvacuationSettings {
  /** Target hosts. Default: all that accept VMs. */
  readonly to?: string | readonly string[] | undefined;
  /** Cordon the host first, so that it accepts no VMs afterwards (a drain). */
  readonly cordon?: boolean | undefined;
  /** Default: `large-first`. */
  readonly order?: EvacuationOrder | undefined;
  /** VMs to migrate before all others. */
  readonly first?: string | readonly string[] | undefined;
  /** Hours (UTC) in which migrations may start, such as "22:00-06:00". */
  readonly window?: string | undefined;
  /** Request id; default: a new one. A repeat joins the evacuation, or returns its success. */
  readonly request?: string | undefined;
}

/**
 * A host's running or latest evacuation. Commands return the status after they took effect; its
 * `refused` lists the migrations that did not apply them.
 */
export interface Evacuation {
  /** The workflow id in Temporal. */
  readonly id: string;
  readonly host: string;
  /** Its page in Temporal's UI, if the configuration names one. */
  readonly url: string | null;
  progress(): Promise<EvacuationView>;
  /** Waits until the host's VMs are known. Returns null then, or the outcome if it has ended. */
  preflight(signal?: AbortSignal): Promise<EvacuationOutcome | null>;
  /** Waits for the end and returns the outcome, also a partial, failed or cancelled one. */
  wait(options?: WaitOptions<EvacuationView>): Promise<EvacuationOutcome>;
  pause(): Promise<EvacuationStatus>;
  resume(): Promise<EvacuationStatus>;
  cancel(): Promise<EvacuationStatus>;
  set(settings: EvacuationSettings): Promise<EvacuationStatus>;
}

export interface StartedEvacuation extends Evacuation {
  readonly runId: string | null;
  readonly request: string;
  /** True if the same request was already running or has completed. */
  readonly joined: boolean;
}

export interface Evacuations {
  /** Starts an evacuation and returns after its preflight. Throws an OutcomeError if refused. */
  start(host: string, options?: EvacuateOptions): Promise<StartedEvacuation>;
  /** Like `start`, but returns as soon as Temporal has the request. */
  submit(host: string, options?: EvacuateOptions): Promise<StartedEvacuation>;
  /** The host's running or latest evacuation. Its methods throw `evacuation/unknown` if none. */
  get(host: string): Promise<Evacuation>;
}

const readConcurrency = (value: number | string, name: OptionName): number => readCount({
  text: String(value), option: name('concurrency'), min: 1, max: limits.evacuationConcurrencyMax });

/** Parses "22:00-06:00", hours of the day in UTC. */
function readWindow(text: string, option: string): MigrationWindow {
  const match = /^(\d{2}):(\d{2})-(\d{2}):(\d{2})$/.exec(text);
  const [fromHour = 24, fromMinute = 60, untilHour = 24, untilMinute = 60] =
    (match ?? []).slice(1).map(Number);
  if (Math.max(fromHour, untilHour) > 23 || Math.max(fromMinute, untilMinute) > 59) {
    throw invalid(text, `${option} takes hours of the day in UTC, like 22:00-06:00`);
  }
  return { fromMinute: fromHour * 60 + fromMinute, untilMinute: untilHour * 60 + untilMinute };
}

/** Returns the default policy with the given options applied. Throws `input/invalid`. */
export function evacuationPolicyOf(options: EvacuateOptions, name: OptionName): EvacuationPolicy {
  refuseUnknownOptions(options,
    ['to', 'cordon', 'concurrency', 'order', 'first', 'window', 'request', ...policyOptionNames]);
  const { to, cordon, concurrency, bandwidth, order, first = [], window, ...each } = options;
  return {
    ...defaultEvacuationPolicy, cordon: cordon === true, move: policyOf(each, name),
    targets: to === undefined ? null : [to].flat().map(readHostName),
    first: [first].flat().map(readVmName),
    window: window === undefined ? null : readWindow(window, name('window')),
    ...(concurrency === undefined ? {} : { concurrency: readConcurrency(concurrency, name) }),
    ...(bandwidth === undefined
      ? {} : { bandwidthBytesPerSecond: readBandwidth(String(bandwidth)) }),
    ...(order === undefined ? {} : { order: readChoice({
      text: order, option: name('order'), choices: ['large-first', 'small-first', 'name'] }) }),
  };
}

/** Translates settings into commands. Throws `input/invalid` if there are none. */
export function evacuationSettingCommands(
  settings: EvacuationSettings, name: OptionName,
): EvacuationCommand[] {
  refuseUnknownOptions(settings, ['bandwidth', 'concurrency']);
  const { bandwidth, concurrency } = settings;
  const commands: EvacuationCommand[] = [
    ...(bandwidth === undefined ? [] : [{ kind: 'set-bandwidth' as const,
      bandwidthBytesPerSecond: readBandwidth(String(bandwidth)) }]),
    ...(concurrency === undefined ? [] : [{ kind: 'set-concurrency' as const,
      concurrency: readConcurrency(concurrency, name) }]),
  ];
  if (commands.length > 0) return commands;
  throw new CodedError('input/invalid',
    `nothing to set: write ${name('bandwidth')} or ${name('concurrency')}`);
}

function outcomeOf({ status, closedAs }: EvacuationView): EvacuationOutcome | null {
  if (status.outcome !== null || closedAs === null) return status.outcome;
  throw new CodedError('migration/cancelled', `${evacuationId(status.host)} is ${closedAs}; `
    + 'its migrations continue; repeat the command for the rest');
}

async function evacuationOf(
  context: ClientContext, host: HostName, runId: string | null,
): Promise<Evacuation> {
  const workflows = await context.backend.workflows();
  const id = evacuationId(host);
  const send = (command: EvacuationCommand) => workflows.commandEvacuation({ host, command });
  const progress = () => workflows.viewEvacuation(host);
  return {
    id, host, url: workflows.workflowUrl({ workflowId: id, runId }), progress,
    preflight: (given) => abortably(context, given, (signal) =>
      untilPastPreflight(context, signal, async () => {
        const view = await progress();
        const { phase, rows, paused } = view.status;
        const isReading = phase === 'cordon' || (phase === 'survey' && !paused);
        return { hasPassed: rows.length > 0 || !isReading, outcome: outcomeOf(view) };
      })),
    wait: ({ onProgress, signal: given } = {}) => abortably(context, given, (signal) =>
      pollProgress(context,
        { read: progress, outcomeOf, everyMs: pollEveryMs, onProgress, signal })),
    pause: () => send({ kind: 'pause' }),
    resume: () => send({ kind: 'resume' }),
    cancel: () => send({ kind: 'cancel', by: operatorName(context.world) }),
    set: async (settings) => {
      const statuses = await sendAll(evacuationSettingCommands(settings, context.optionName), send);
      return { ...statuses.at(-1)!, refused: statuses.flatMap(({ refused = [] }) => refused) };
    },
  };
}

async function submit(
  context: ClientContext, name: string, options: EvacuateOptions = {},
): Promise<StartedEvacuation> {
  const host = readHostName(name);
  const request = readRequestId({ text: options.request, world: context.world });
  const policy = evacuationPolicyOf(options, context.optionName);
  const workflows = await context.backend.workflows();
  const { recorded, ...started } =
    await workflows.startEvacuation({ version: 1, host, request, policy });
  const evacuation = { ...await evacuationOf(context, host, started.runId), ...started, request };
  // The host's latest evacuation may be another one by now.
  return recorded === undefined ? evacuation
    : { ...evacuation, preflight: async () => recorded, wait: async () => recorded };
}

export const evacuationsOf = (context: ClientContext): Evacuations => ({
  submit: (name, options) => submit(context, name, options),
  start: async (name, options) => {
    const evacuation = await submit(context, name, options);
    const outcome = await evacuation.preflight();
    if (outcome !== null) completedEvacuation(outcome);
    return evacuation;
  },
  get: async (name) => evacuationOf(context, readHostName(name), null),
});

/** Returns the outcome if the host is empty; throws an OutcomeError for any other. */
export function completedEvacuation(outcome: EvacuationOutcome): EvacuationOutcome {
  const { kind, host, failure, skipped, by } = outcome;
  if (kind === 'completed') return outcome;
  const [first] = skipped;
  throw new OutcomeError(failure ?? (kind === 'cancelled' || first === undefined
    ? { code: 'migration/cancelled', detail: `evacuation of ${host}, by ${by ?? 'an operator'}` }
    : { code: first.failure.code, detail: `${skipped.length} VMs are still on ${host}; `
      + `${first.vm}: ${first.failure.detail}` }), outcome);
}
