/** The handle of a host's evacuation. */
import type {
  EvacuationCommand, EvacuationOutcome, EvacuationStatus,
} from '../contracts/evacuation.ts';
import { CodedError } from '../contracts/failures.ts';
import { evacuationId, type HostName } from '../contracts/identity.ts';
import { operatorName, workflowUrlOf, type ClientContext } from './context.ts';
import { abortably, pollProgress, untilPastPreflight } from './follow.ts';
import { evacuationLimits } from './input/evacuation.ts';
import { readFields, type Given, type Values } from './input/field.ts';
import { OutcomeError } from './outcome-error.ts';
import type { Run } from './run.ts';
import { sendAll } from './send-all.ts';
import { askWorker } from './serverless/cold-start.ts';
import { commandEvacuation, viewEvacuation, type EvacuationView } from './temporal/evacuation.ts';

/** A poll costs two calls per running migration. */
const pollEveryMs = 1_000;

/** The limits that can change while an evacuation runs. */
export type EvacuationSettings = Given<typeof evacuationLimits>;

/**
 * A host's running or latest evacuation. Commands return the status after they took effect; its
 * `refused` lists the migrations that did not apply them.
 */
export interface Evacuation extends Run<EvacuationOutcome, EvacuationView> {
  readonly host: string;
  progress(): Promise<EvacuationView>;
  /** Waits until the host's VMs are known. Returns null then, or the outcome if it has ended. */
  preflight(signal?: AbortSignal): Promise<EvacuationOutcome | null>;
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

/** Translates settings into commands. Throws `input/invalid` if there are none. */
export function evacuationSettingCommands(
  { optionName: name }: ClientContext, { bandwidth, concurrency }: Values<typeof evacuationLimits>,
): EvacuationCommand[] {
  const commands: EvacuationCommand[] = [];
  if (bandwidth !== undefined) {
    commands.push({ kind: 'set-bandwidth', bandwidthBytesPerSecond: bandwidth });
  }
  if (concurrency !== undefined) commands.push({ kind: 'set-concurrency', concurrency });
  if (commands.length > 0) return commands;
  throw new CodedError('input/invalid',
    `nothing to set: write ${name('bandwidth')} or ${name('concurrency')}`);
}

function outcomeOf({ status, closedAs }: EvacuationView): EvacuationOutcome | null {
  if (status.outcome !== null || closedAs === null) return status.outcome;
  throw new CodedError('migration/cancelled', `${evacuationId(status.host)} is ${closedAs}; `
    + 'its migrations continue; repeat the command for the rest');
}

/** Returns the status after the last command, with the refusals of all. */
export async function steerEvacuation(
  { backend }: ClientContext, host: HostName, commands: readonly EvacuationCommand[],
): Promise<EvacuationStatus> {
  const client = await backend.temporal();
  const statuses = await sendAll(commands, (command) =>
    askWorker(client, evacuationId(host), () => commandEvacuation(client, host, command)));
  return { ...statuses.at(-1)!, refused: statuses.flatMap(({ refused = [] }) => refused) };
}

export async function evacuationOf(
  context: ClientContext, host: HostName, runId: string | null = null,
): Promise<Evacuation> {
  const client = await context.backend.temporal();
  const id = evacuationId(host);
  const send = (command: EvacuationCommand) => steerEvacuation(context, host, [command]);
  const progress = () => askWorker(client, id, () => viewEvacuation(client, host));
  return {
    id, host, url: await workflowUrlOf(context, id, runId), progress,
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
    set: async (settings) => steerEvacuation(context, host,
      evacuationSettingCommands(context, readFields(context, evacuationLimits, settings))),
  };
}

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
