/** The status query and the commands of a migration, and their delivery to the session. */
import {
  CancellationScope, defineQuery, defineUpdate, patched, setHandler, sleep,
} from '@temporalio/workflow';
import { migrationMessages, sessionCommandKinds } from '../../contracts/migration.ts';
import type { MigrationStatus, SessionCommand } from '../../contracts/migration.ts';
import { codedFailure, failureOf, rethrowCoded } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { isCopying, policyAfter, refusalOf } from '../policy/accept-command.ts';
import { commandSteps } from '../step-options.ts';
import type { MigrationRun } from './migration-run.ts';

/** If the session has not obeyed a cancel by then, the ledger enforces it. */
const cancelGraceMs = 10_000;

/** Registers the handlers; call it before the first step. Each update is named like its command. */
export function listenForCommands(run: MigrationRun): void {
  setHandler(defineQuery<MigrationStatus>(migrationMessages.status), () => run.shown);
  for (const kind of sessionCommandKinds) {
    const read = (fields: unknown): SessionCommand =>
      ({ ...fields as object, kind }) as SessionCommand;
    setHandler(defineUpdate<MigrationStatus, [unknown]>(kind), (fields) => apply(run, read(fields)),
      { validator: (fields) => validate(run, read(fields)) });
  }
  // A cancellation request in Temporal has no caller to refuse, so the status shows a refusal.
  CancellationScope.current().cancelRequested.catch(() => inBackground(run, async () => {
    const command = { kind: 'cancel', by: 'a cancellation request in Temporal' } as const;
    if (run.status.phase === 'done') return;
    validate(run, command);
    run.isCancelPending = patched(patches.keepsLateCancel);
    try {
      await apply(run, command);
    } finally {
      run.isCancelPending = false;
    }
  }));
}

/**
 * Pauses a new session of a migration that was paused before it, or whose session was lost. The
 * copy's input says so too, but older runners and retried activities ignore that.
 */
export function restorePause(run: MigrationRun): void {
  if (!run.isPaused || run.hasEventLimit) return;
  const pause = (): Promise<void> => sendToSession(run, { kind: 'pause' });
  const earlier = run.background.pause;
  // One at a time, so that a `resume` that waits for the last has waited for all.
  const pauseInOrder = async (): Promise<void> => {
    await earlier;
    if (run.staysPaused) await pause();
  };
  run.background.pause = inBackground(run, patched(patches.keepsResume) ? pauseInOrder : pause);
}

const inBackground = (run: MigrationRun, command: () => Promise<void>): Promise<void> =>
  CancellationScope.nonCancellable(command).catch((error: unknown) => {
    run.status.lastRefusal = failureOf(error);
    run.publish();
  });

function validate({ status, cancelledBy }: MigrationRun, command: SessionCommand): void {
  const refusal = refusalOf(command, { ...status, cancelled: cancelledBy !== null });
  if (refusal !== null) throw codedFailure(refusal.code, refusal.detail);
}

async function apply(run: MigrationRun, command: SessionCommand): Promise<MigrationStatus> {
  const isResume = command.kind === 'resume';
  if (isResume) run.pendingResumeCount += 1;
  try {
    // A `resume` must not overtake the pause that is being restored.
    if (isResume && run.background.pause !== undefined) await run.background.pause;
    if (command.kind === 'cancel') await cancel(run, command);
    else if (isCopying(run.status.phase) && run.hasSession) await sendToSession(run, command);
  } finally {
    if (isResume) run.pendingResumeCount -= 1;
  }
  if (command.kind === 'pause' || command.kind === 'resume') {
    run.isPaused = command.kind === 'pause';
  }
  if (command.kind === 'set-deadline') run.setDeadline(command.deadlineMs);
  run.status.policy = policyAfter(run.status.policy, command);
  if (isCopying(run.status.phase) && !run.hasSession) run.stepScope?.cancel();
  return run.shown;
}

async function sendToSession({ step }: MigrationRun, command: SessionCommand): Promise<void> {
  const applied = await commandSteps(step.source).commandSession({ ...step, command })
    .catch(rethrowCoded);
  // Older runners ignore a command that they do not know.
  if (command.kind === 'set-deadline' && applied !== command.kind) {
    throw codedFailure('input/invalid',
      `the runner of ${step.source} is too old to change a deadline; upgrade it`);
  }
}

/**
 * While copying, the session decides between cancel and switchover. If it is unreachable or does
 * not obey, its step is interrupted and the ledger decides between Abort and Commit.
 */
async function cancel(
  run: MigrationRun, command: SessionCommand & { kind: 'cancel' },
): Promise<void> {
  if (run.cancelledBy !== null) return;
  const isDelivered = isCopying(run.status.phase) && run.hasSession
    && await sendToSession(run, command).then(() => true, (error: unknown) => {
      if (failureOf(error).code === 'migration/past-return') throw error;
      return false;
    });
  run.cancelledBy = command.by;
  const scope = run.stepScope;
  if (!isDelivered) return scope?.cancel();
  void sleep(cancelGraceMs).then(
    () => (scope === run.stepScope ? scope?.cancel() : undefined), () => undefined);
}
