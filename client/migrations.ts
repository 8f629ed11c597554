/** Live migrations: start, estimate, list, follow and control. */
import { CodedError } from '../contracts/failures.ts';
import { isVmName, parseMigrationId } from '../contracts/identity.ts';
import type { MigrationId, VmName } from '../contracts/identity.ts';
import type {
  MigrateVmInput, MigrationCompleted, MigrationOutcome, MigrationPhase, MigrationStatus,
  SessionCommand,
} from '../contracts/migration.ts';
import type { MigrationPlan } from '../contracts/migration/plan.ts';
import { anyHost } from '../contracts/placement/advice.ts';
import type { MigrationRow, MigrationView, Workflows } from './backend.ts';
import { cloudOptionNames, cloudOptionsOf } from './cloud/clouds.ts';
import { operatorName } from './context.ts';
import type { ClientContext, OptionName } from './context.ts';
import { failureOfError } from './failure-of-error.ts';
import { abortably, pollProgress, throughOutage, untilPastPreflight } from './follow.ts';
import type { WaitOptions } from './follow.ts';
import {
  policyOf, policyOptionNames, readDeadlineMs, readDowntimeBudgetMs, readTarget,
} from './migration-options.ts';
import type { MigrateOptions, PolicyOptions } from './migration-options.ts';
import { OutcomeError } from './outcome-error.ts';
import {
  invalid, readBandwidth, readCount, readRequestId, readVmName, refuseUnknownOptions,
} from './parse.ts';
import { choiceFor } from './placement/placement.ts';
import { sendAll } from './send-all.ts';

/** Fast enough for a display; a query costs the worker a few milliseconds. */
const pollEveryMs = 500;
const listCountMax = 1_000;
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
export type MigrationSettings = Pick<PolicyOptions, 'bandwidth' | 'downtimeBudget' | 'deadline'>;

/** A running or finished migration. Each command returns the status after it took effect. */
export interface Migration {
  /** The workflow id in Temporal. */
  readonly id: string;
  readonly runId: string | null;
  /** Its page in Temporal's UI, if the configuration names one. */
  readonly url: string | null;
  progress(): Promise<MigrationProgress>;
  /** Waits for the preflight. Returns null if it passed, else the request's outcome. */
  preflight(signal?: AbortSignal): Promise<MigrationOutcome | null>;
  /** Waits for the end and returns the outcome, also a failed or cancelled one. */
  wait(options?: WaitOptions<MigrationProgress>): Promise<MigrationOutcome>;
  /** Pauses the copy. The VM keeps running. */
  pause(): Promise<MigrationStatus>;
  resume(): Promise<MigrationStatus>;
  /** Refused after the point of no return. */
  cancel(): Promise<MigrationStatus>;
  set(settings: MigrationSettings): Promise<MigrationStatus>;
  /** Switches over now and fetches the rest afterwards. Needs `postCopy: 'when-needed'`. */
  postCopy(): Promise<MigrationStatus>;
}

export interface MigrationFilter {
  readonly vm?: string | undefined;
  /** Only running migrations. */
  readonly open?: boolean | undefined;
  /** Default 50, at most 1,000. */
  readonly limit?: number | string | undefined;
}

export interface Migrations {
  /** Starts a migration and returns after its preflight. Throws an OutcomeError if refused. */
  start(vm: string, options: MigrateOptions): Promise<Migration>;
  /** Like `start`, but returns as soon as Temporal has the request. */
  submit(vm: string, options: MigrateOptions): Promise<Migration>;
  /** Dry run: estimates duration and downtime, and lists what would be refused. */
  plan(vm: string, options: MigrateOptions): Promise<Exclude<MigrationPlan, { kind: 'failed' }>>;
  /** Finds a migration by workflow id, or by VM name: its running migration, else its latest. */
  get(idOrVm: string): Promise<Migration>;
  /** Newest first. The list lags by a few seconds. */
  list(filter?: MigrationFilter): Promise<readonly MigrationRow[]>;
}

/** Translates settings into commands. Throws `input/invalid` if there are none. */
export function settingCommands(settings: MigrationSettings, name: OptionName): SessionCommand[] {
  refuseUnknownOptions(settings, ['bandwidth', 'downtimeBudget', 'deadline']);
  const { bandwidth, downtimeBudget, deadline } = settings;
  const commands: SessionCommand[] = [
    ...(bandwidth === undefined ? [] : [{ kind: 'set-bandwidth' as const,
      bandwidthBytesPerSecond: readBandwidth(String(bandwidth)) }]),
    ...(downtimeBudget === undefined ? [] : [{ kind: 'set-downtime-budget' as const,
      downtimeBudgetMs: readDowntimeBudgetMs(downtimeBudget, name('downtimeBudget')) }]),
    ...(deadline === undefined ? [] : [{ kind: 'set-deadline' as const,
      deadlineMs: readDeadlineMs(deadline, name('deadline')) }]),
  ];
  if (commands.length > 0) return commands;
  throw new CodedError('input/invalid',
    `nothing to set: write ${name('bandwidth')}, ${name('downtimeBudget')} or ${name('deadline')}`);
}

async function sendCommand(
  workflows: Workflows, migration: MigrationId, command: SessionCommand,
): Promise<MigrationStatus> {
  try {
    return await workflows.commandMigration({ migration, command });
  } catch (error) {
    // Temporal reports a finished run as not found when it gets an update.
    if (failureOfError(error).code !== 'migration/unknown') throw error;
    const { outcome } = (await workflows.viewMigration(migration)).status;
    throw outcome === null ? error
      : new CodedError('migration/unknown', `${migration} has ended: ${outcome.kind}`, error);
  }
}

async function migrationOf(
  context: ClientContext, id: MigrationId, runId: string | null,
): Promise<Migration> {
  const workflows = await context.backend.workflows();
  const send = (command: SessionCommand) => sendCommand(workflows, id, command);
  let percent = 0;
  const progress = async (): Promise<MigrationProgress> => {
    const view = await workflows.viewMigration(id);
    const { status, check } = view;
    percent = Math.max(percent, status.percent);
    const etaMs = (check ?? status.progress)?.etaMs ?? null;
    return { ...view, phase: status.phase, percent, etaMs };
  };
  return {
    id, runId, url: workflows.workflowUrl({ workflowId: id, runId }), progress,
    // A finished request has its outcome even if no worker is left that can query it.
    preflight: (given) => abortably(context, given, (signal) => Promise.race([
      workflows.outcomeOf(id, signal),
      untilPastPreflight(context, signal, async () => {
        const { phase, outcome } = (await workflows.viewMigration(id)).status;
        return { hasPassed: !undecidedPhases.includes(phase), outcome };
      }),
    ])),
    wait: ({ onProgress, signal: given } = {}) => abortably(context, given, (signal) => {
      const outcome = throughOutage(context, signal, () => workflows.outcomeOf(id, signal));
      return onProgress === undefined ? outcome : Promise.race([outcome, pollProgress(context, {
        read: progress, outcomeOf: (): MigrationOutcome | null => null,
        everyMs: pollEveryMs, onProgress, signal,
      })]);
    }),
    pause: () => send({ kind: 'pause' }),
    resume: () => send({ kind: 'resume' }),
    cancel: () => send({ kind: 'cancel', by: operatorName(context.world) }),
    postCopy: () => send({ kind: 'post-copy-now' }),
    set: async (settings) =>
      (await sendAll(settingCommands(settings, context.optionName), send)).at(-1)!,
  };
}

/** The running or latest migration of a VM; null if none is known. */
async function migrationOfVm({ backend }: ClientContext, vm: VmName): Promise<string | null> {
  const workflows = await backend.workflows();
  const running = (await workflows.listMigrations({ vm, openOnly: true, countMax: 1 }))[0];
  if (running !== undefined) return running.migration;
  // Temporal's list lags by seconds; the ledger knows a running migration at once.
  const entry = await backend.ledger().then((ledger) => ledger.readVm(vm)).catch(() => null);
  if (entry !== null && entry.phase !== 'owned' && entry.migration !== null) return entry.migration;
  const [last] = await workflows.listMigrations({ vm, openOnly: false, countMax: 1 });
  return last?.migration ?? entry?.migration ?? null;
}

/** A Schedule or a user may have chosen the workflow id; such a run names the canonical one. */
async function findMigration(context: ClientContext, text: string): Promise<MigrationId> {
  const workflows = await context.backend.workflows();
  const found = (isVmName(text) ? await migrationOfVm(context, text) : null)
    ?? await workflows.canonicalMigrationId(text) ?? text;
  if (parseMigrationId(found) !== null) return found as MigrationId;
  throw isVmName(text) ? new CodedError('migration/unknown', `no migration of ${text} is known`)
    : invalid(text, 'write the name of a VM, or a migration\'s workflow id (migrate/VM/REQUEST)');
}

function inputOf(
  { world, optionName }: ClientContext, vm: string, options: Partial<MigrateOptions> = {},
): MigrateVmInput {
  refuseUnknownOptions(options, ['to', 'at', 'request', ...policyOptionNames, ...cloudOptionNames]);
  const cloud = cloudOptionsOf(options, optionName);
  return {
    ...(cloud && { cloud }),
    version: 1, vm: readVmName(vm), ...readTarget(options as MigrateOptions, optionName),
    request: readRequestId({ text: options.request, world }), policy: policyOf(options, optionName),
  };
}

async function submit(
  context: ClientContext, name: string, options: MigrateOptions,
): Promise<Migration> {
  const input = inputOf(context, name, options);
  const workflows = await context.backend.workflows();
  const { migration, runId, target } = await workflows.startMigration(input);
  // An explicit request id may already belong to a migration to another host.
  if (target !== null && target !== input.target && input.target !== anyHost) {
    throw new CodedError('migration/open',
      `${migration} is the request to migrate ${input.vm} to ${target}, not to ${input.target}`);
  }
  return migrationOf(context, migration, runId);
}

export const migrationsOf = (context: ClientContext): Migrations => ({
  submit: (name, options) => submit(context, name, options),
  start: async (name, options) => {
    const migration = await submit(context, name, options);
    const outcome = await migration.preflight();
    if (outcome !== null) completedMigration(outcome);
    return migration;
  },
  plan: async (name, options) => {
    const input = inputOf(context, name, options);
    if (input.far !== undefined) {
      throw new CodedError('input/invalid',
        `${context.optionName('plan')} works only for hosts of this site`);
    }
    const target = input.target === anyHost ? await choiceFor(context, name) : input.target;
    const plan = await (await context.backend.workflows()).planMove({ ...input, target });
    if (plan.kind === 'failed') throw new CodedError(plan.failure.code, plan.failure.detail);
    return plan;
  },
  get: async (text) => migrationOf(context, await findMigration(context, text), null),
  list: async ({ vm, open = false, limit = 50 } = {}) => {
    const filter = {
      vm: vm === undefined ? null : readVmName(vm), openOnly: open,
      countMax: readCount({
        text: String(limit), option: context.optionName('limit'), min: 1, max: listCountMax }),
    };
    return (await context.backend.workflows()).listMigrations(filter);
  },
});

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
