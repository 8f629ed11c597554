/** The handle of a live migration, and finding one by its id or its VM. */
import type { Client } from '@temporalio/client';
import { CodedError } from '../contracts/failures.ts';
import { isVmName, moveWorkflowId, parseMigrationId } from '../contracts/identity.ts';
import type { MigrationId, VmName } from '../contracts/identity.ts';
import { migrateVmType } from '../contracts/migration.ts';
import type {
  MigrationCompleted, MigrationOutcome, MigrationPhase, MigrationStatus, SessionCommand,
} from '../contracts/migration.ts';
import { operatorName, workflowUrlOf, type ClientContext } from './context.ts';
import { failureOfError } from './failure-of-error.ts';
import { abortably, pollProgress, progressEveryMs, untilPastPreflight } from './follow.ts';
import { readFields, type Given, type Values } from './input/field.ts';
import { migrationLimits } from './input/migration.ts';
import { OutcomeError } from './outcome-error.ts';
import { invalid } from './parse.ts';
import { awaitOutcome, type Run } from './run.ts';
import { sendAll } from './send-all.ts';
import { askWorker } from './serverless/cold-start.ts';
import { migrationRows } from './temporal/migration-list.ts';
import { commandMigration, viewMigration, type MigrationView } from './temporal/migration.ts';
import { canonicalIdOf, outcomeHandle } from './temporal/runs.ts';

/** Phases in which the request may still be refused, or is being rolled back. */
const undecidedPhases: readonly MigrationPhase[] = ['preflight', 'reserve', 'compensating'];

/** The state of a migration. `status` has every detail. */
export interface MigrationProgress extends MigrationView {
  readonly phase: MigrationPhase;
  /** 0 to 100. It never decreases for one `Migration` object. */
  readonly percent: number;
  /** Estimated time left; null while there is no estimate. */
  readonly etaMs: number | null;
}

/** The limits that can change while a migration runs. A new deadline counts from now. */
export type MigrationSettings = Given<typeof migrationLimits>;

/** A running or finished migration. Each command returns the status after it took effect. */
export interface Migration extends Run<MigrationOutcome, MigrationProgress> {
  readonly runId: string | null;
  progress(): Promise<MigrationProgress>;
  /** Waits for the preflight. Returns null if it passed, else the request's outcome. */
  preflight(signal?: AbortSignal): Promise<MigrationOutcome | null>;
  /** Pauses the copy. The VM keeps running. */
  pause(): Promise<MigrationStatus>;
  resume(): Promise<MigrationStatus>;
  /** Refused after the point of no return. */
  cancel(): Promise<MigrationStatus>;
  set(settings: MigrationSettings): Promise<MigrationStatus>;
  /** Switches over now and fetches the rest afterwards. Needs `postCopy: 'when-needed'`. */
  postCopy(): Promise<MigrationStatus>;
}

/** Translates settings into commands. Throws `input/invalid` if there are none. */
export function settingCommands(
  { optionName: name }: ClientContext,
  { bandwidth, downtimeBudget, deadline }: Values<typeof migrationLimits>,
): SessionCommand[] {
  const commands: SessionCommand[] = [];
  if (bandwidth !== undefined) {
    commands.push({ kind: 'set-bandwidth', bandwidthBytesPerSecond: bandwidth });
  }
  if (downtimeBudget !== undefined) {
    commands.push({ kind: 'set-downtime-budget', downtimeBudgetMs: downtimeBudget });
  }
  if (deadline !== undefined) commands.push({ kind: 'set-deadline', deadlineMs: deadline });
  if (commands.length > 0) return commands;
  throw new CodedError('input/invalid',
    `nothing to set: write ${name('bandwidth')}, ${name('downtimeBudget')} or ${name('deadline')}`);
}

export const askMigration = (client: Client, migration: MigrationId): Promise<MigrationView> =>
  askWorker(client, migration, () => viewMigration(client, migration));

async function sendCommand(
  client: Client, migration: MigrationId, command: SessionCommand,
): Promise<MigrationStatus> {
  try {
    return await askWorker(client, migration, () => commandMigration(client, migration, command));
  } catch (error) {
    // Temporal reports a finished run as not found when it gets an update.
    if (failureOfError(error).code !== 'migration/unknown') throw error;
    const { outcome } = (await askMigration(client, migration)).status;
    throw outcome === null ? error
      : new CodedError('migration/unknown', `${migration} has ended: ${outcome.kind}`, error);
  }
}

/** Returns the status after the last command. */
export async function steerMigration(
  { backend }: ClientContext, id: MigrationId, commands: readonly SessionCommand[],
): Promise<MigrationStatus> {
  const client = await backend.temporal();
  return (await sendAll(commands, (command) => sendCommand(client, id, command))).at(-1)!;
}

export async function migrationOf(
  context: ClientContext, id: MigrationId, runId: string | null,
): Promise<Migration> {
  const client = await context.backend.temporal();
  const send = (command: SessionCommand) => sendCommand(client, id, command);
  const handle = outcomeHandle<MigrationOutcome>(client, moveWorkflowId(id));
  let percent = 0;
  const progress = async (): Promise<MigrationProgress> => {
    const view = await askMigration(client, id);
    const { status, check } = view;
    percent = Math.max(percent, status.percent);
    const etaMs = (check ?? status.progress)?.etaMs ?? null;
    return { ...view, phase: status.phase, percent, etaMs };
  };
  return {
    id, runId, url: await workflowUrlOf(context, id, runId), progress,
    // A finished request has its outcome even if no worker is left that can query it.
    preflight: (given) => abortably(context, given, (signal) => Promise.race([
      awaitOutcome(context, handle, signal),
      untilPastPreflight(context, signal, async () => {
        const { phase, outcome } = (await askMigration(client, id)).status;
        return { hasPassed: !undecidedPhases.includes(phase), outcome };
      }),
    ])),
    wait: ({ onProgress, signal: given } = {}) => abortably(context, given, (signal) => {
      const outcome = awaitOutcome(context, handle, signal);
      return onProgress === undefined ? outcome : Promise.race([outcome, pollProgress(context, {
        read: progress, outcomeOf: (): MigrationOutcome | null => null,
        everyMs: progressEveryMs, onProgress, signal,
      })]);
    }),
    pause: () => send({ kind: 'pause' }),
    resume: () => send({ kind: 'resume' }),
    cancel: () => send({ kind: 'cancel', by: operatorName(context.world) }),
    postCopy: () => send({ kind: 'post-copy-now' }),
    set: async (settings) => steerMigration(context, id,
      settingCommands(context, readFields(context, migrationLimits, settings))),
  };
}

/** The running or latest migration of a VM; null if none is known. */
async function migrationOfVm({ backend }: ClientContext, vm: VmName): Promise<string | null> {
  const client = await backend.temporal();
  const running = (await migrationRows(client, { vm, openOnly: true, countMax: 1 }))[0];
  if (running !== undefined) return running.migration;
  // Temporal's list lags by seconds; the ledger knows a running migration at once.
  const entry = await backend.ledger().then((ledger) => ledger.readVm(vm)).catch(() => null);
  if (entry !== null && entry.phase !== 'owned' && entry.migration !== null) return entry.migration;
  const [last] = await migrationRows(client, { vm, openOnly: false, countMax: 1 });
  return last?.migration ?? entry?.migration ?? null;
}

/** A Schedule or a user may have chosen the workflow id; such a run names the canonical one. */
export async function findMigration(context: ClientContext, text: string): Promise<Migration> {
  const client = await context.backend.temporal();
  const found = (isVmName(text) ? await migrationOfVm(context, text) : null)
    ?? await canonicalIdOf(client, { type: migrateVmType, workflowId: text }) ?? text;
  if (parseMigrationId(found) !== null) return migrationOf(context, found as MigrationId, null);
  throw isVmName(text) ? new CodedError('migration/unknown', `no migration of ${text} is known`)
    : invalid(text, 'write the name of a VM, or a migration\'s workflow id (migrate/VM/REQUEST)');
}

/** Returns a completed outcome; throws an OutcomeError for any other. */
export function completedMigration(outcome: MigrationOutcome): MigrationCompleted {
  switch (outcome.kind) {
    case 'completed': return outcome;
    case 'failed': throw new OutcomeError(outcome.failure, outcome);
    case 'cancelled':
      throw new OutcomeError({ code: 'migration/cancelled', detail: `by ${outcome.by}` }, outcome);
    case 'damaged':
      throw new OutcomeError(
        { code: 'migration/damaged', detail: outcome.exactness.detail }, outcome);
  }
}
