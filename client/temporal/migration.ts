/** Client for migrations: start or join, command, view and wait. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { migrationId, moveWorkflowId, planWorkflowId } from '../../contracts/identity.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { migrateVmType, migrationMessages } from '../../contracts/migration.ts';
import type {
  MigrateVmInput, MigrationOutcome, MigrationStatus, SessionCommand, SessionProgress,
} from '../../contracts/migration.ts';
import {
  checkPercent, neverFalling, percentOf, refinedPhase,
} from '../../contracts/migration/percent.ts';
import { planMoveType } from '../../contracts/migration/plan.ts';
import type { MigrationPlan, PlanMigrationInput } from '../../contracts/migration/plan.ts';
import type { CheckProgress } from '../../contracts/migration/verification.ts';
import { statusOfEnded } from './ended-migration.ts';
import { codedError, isTemporalError } from './errors.ts';
import { heartbeatDetail, type PendingActivity } from './heartbeat.ts';
import { keywords, outcomeOf, type OutcomeHandle } from './runs.ts';
import { startWorkflow, type Workflow } from './workflow.ts';

type MigrationHandle = OutcomeHandle<MigrationOutcome>;

/** Activities whose heartbeats carry SessionProgress. */
const copyingActivities = [
  'copyDisk', 'copyMemoryAndSwitchOver', 'copyStoppedVm', 'uploadDisks', 'downloadDisks',
];
/** The one whose heartbeats carry CheckProgress. */
const checkingActivity = 'verifyTarget';

/** A frontend that restarts or aborts a workflow task answers again within half a second. */
const commandAttemptsMax = 3;
const commandRetryMs = 250;

export const migrationWorkflow: Workflow<MigrateVmInput, MigrationOutcome> = {
  type: migrateVmType, id: ({ vm, request }) => migrationId(vm, request), repeat: 'once',
  summary: ({ vm, target }) => `${vm} to ${target}`,
  options: ({ vm, target }) =>
    ({ typedSearchAttributes: keywords({ vm, target, outcome: 'running' }) }),
};

/** The dry run. The hosts' refusals are in the plan. */
export const planWorkflow: Workflow<PlanMigrationInput, MigrationPlan> = {
  type: planMoveType, id: ({ vm, request }) => planWorkflowId(vm, request), repeat: 'join',
  summary: ({ vm, target }) => `dry run: ${vm} to ${target}`,
};

/** Starts the migration, or joins the same request, whether it is running or finished. */
export async function startMigration(
  client: Client,
  input: MigrateVmInput,
): Promise<{ readonly handle: MigrationHandle; readonly migration: MigrationId }> {
  const { handle } = await startWorkflow(client, migrationWorkflow, input);
  return { handle, migration: handle.workflowId as MigrationId };
}

/** Sends a command and returns the status after it took effect. Throws its refusal. */
export async function commandMigration(
  client: Client,
  migration: MigrationId,
  command: SessionCommand,
): Promise<MigrationStatus> {
  const { kind, ...rest } = command;
  const handle = client.workflow.getHandle(moveWorkflowId(migration));
  // The update id makes a repeated call safe, and a repeated cancel the same update.
  const updateId = kind === 'cancel' ? kind : randomUUID();
  const options = { args: [rest] as [object], updateId };
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await handle.executeUpdate<MigrationStatus, [object]>(kind, options);
    } catch (error) {
      if (!isTemporalError(error, 'ServiceError') || attempt === commandAttemptsMax) {
        throw codedError(error, migration);
      }
      await sleep(commandRetryMs);
    }
  }
}

/** Query and heartbeat together. */
export interface MigrationView {
  /** With `progress` of the last heartbeat where a copying step is running. */
  readonly status: MigrationStatus;
  /** Of the last heartbeat while the target compares its image, null otherwise. */
  readonly check: CheckProgress | null;
  /** Attempts of the copying step so far, 0 when none is running. */
  readonly attempt: number;
  /** Last failure of a step that is being repeated, for `novacron why`. */
  readonly lastFailure: string | null;
}

/** The progress in an activity's last heartbeat, with its ETA brought up to date. */
async function lastHeartbeat<Progress extends { readonly etaMs: number | null }>(
  client: Client, step: PendingActivity | undefined,
): Promise<Progress | null> {
  const progress = await heartbeatDetail<Progress>(client, step);
  const { seconds, nanos } = step?.lastHeartbeatTime ?? {};
  const sentAtMs = Number(seconds ?? 0) * 1e3 + (nanos ?? 0) / 1e6;
  return progress === null || sentAtMs === 0
    ? progress : agedEta(progress, Date.now() - sentAtMs);
}

/**
 * Subtracts a heartbeat's age from its ETA; up to a second matters in a short migration. The age is
 * capped because it includes the offset between Temporal's clock and ours.
 */
export function agedEta<Progress extends {
  readonly etaMs: number | null; readonly paused?: boolean;
}>(progress: Progress, ageMs: number): Progress {
  if (progress.etaMs === null || progress.paused === true) return progress;
  const age = Math.min(Math.max(0, ageMs), timing.heartbeatTimeoutMs);
  return { ...progress, etaMs: Math.max(0, progress.etaMs - age) };
}

/** Phase and percent as the newer figures have them. */
function withProgress(status: MigrationStatus, progress: SessionProgress): MigrationStatus {
  const fresh = percentOf(status.phase, progress, status.size);
  const percent = neverFalling(status.percent, fresh);
  return { ...status, progress, percent, phase: refinedPhase(status.phase, progress) };
}

const withCheck = (status: MigrationStatus, check: CheckProgress | null): MigrationStatus =>
  check === null || status.phase !== 'verify' ? status
    : { ...status, percent: neverFalling(status.percent, checkPercent(check)) };

/**
 * The workflow's status with the newest heartbeat's progress, which the workflow does not see.
 * Percent may fall between calls if the guest dirties memory faster than it is sent. Concurrent
 * calls share one query: without a control worker, queries would pile up and delay the migration.
 * Failure: migration/unknown.
 */
export function viewMigration(client: Client, migration: MigrationId): Promise<MigrationView> {
  const asked = pendingViews.get(client) ?? new Map<MigrationId, Promise<MigrationView>>();
  pendingViews.set(client, asked);
  const known = asked.get(migration);
  if (known !== undefined) return known;
  const view = askView(client, migration).finally(() => asked.delete(migration));
  asked.set(migration, view);
  return view;
}

/** A worker replays an ended migration in a fraction of this. */
const endedQueryMsMax = 3_000;

/** Queries in flight. */
const pendingViews = new WeakMap<Client, Map<MigrationId, Promise<MigrationView>>>();

async function askView(client: Client, migration: MigrationId): Promise<MigrationView> {
  const handle = client.workflow.getHandle(moveWorkflowId(migration));
  try {
    const run = await handle.describe();
    const query = () => handle.query<MigrationStatus>(migrationMessages.status);
    const status = run.closeTime === undefined ? await query()
      : await client.withDeadline(Date.now() + endedQueryMsMax, query)
        .catch(() => statusOfEnded(client, run));
    const pending = run.raw.pendingActivities ?? [];
    const copying = pending.find(
      ({ activityType }) => copyingActivities.includes(activityType?.name ?? ''),
    );
    const failing = pending.find(({ lastFailure }) => (lastFailure ?? null) !== null);
    const progress = await lastHeartbeat<SessionProgress>(client, copying);
    const checking = pending.find(({ activityType }) => activityType?.name === checkingActivity);
    const check = await lastHeartbeat<CheckProgress>(client, checking);
    return {
      status: withCheck(progress === null ? status : withProgress(status, progress), check),
      check,
      attempt: copying?.attempt ?? 0,
      lastFailure: failing === undefined ? null
        : `${failing.activityType?.name ?? '?'}: ${failing.lastFailure?.message ?? '?'}`,
    };
  } catch (error) {
    throw codedError(error, migration);
  }
}

/** Waits for the outcome. Failures: migration/unknown; terminated: migration/cancelled. */
export const migrationOutcome = (
  client: Client, migration: MigrationId,
): Promise<MigrationOutcome> => outcomeOf(client, moveWorkflowId(migration));
