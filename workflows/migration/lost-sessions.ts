/**
 * What a move does when a runner was started anew, or was out of reach, and its half of the copy is
 * gone: it copies afresh within the same migration of the ledger, which sends only what the target
 * does not hold. Decides how often, and when that is to be done in a new run of the workflow.
 */
import {
  continueAsNew, patched, sleep, workflowInfo,
} from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import type { InterruptedSwitchovers } from '../../contracts/migration/interrupted-switchover.ts';
import type { VmLocation } from '../../contracts/migration/vm-location.ts';
import { failureOf } from '../failure-of.ts';
import type { MigrationRun } from './migration-run.ts';
import { patches } from '../patches.ts';
import { attemptFits, carryOnWaitMs, lastLookEvents } from '../policy/history-budget.ts';
import { wayOfEarlierRun } from '../policy/outcome.ts';
import type { Way } from '../policy/outcome.ts';
import { restMsAfter } from '../policy/interrupted-switchover.ts';

/** Copies within one run; further ones are for the next. */
const attemptsOfRunMax = 3;

/** Another run is to go on with the copies. */
export type Again = { readonly kind: 'again' };
type WayBack = Extract<Way, { readonly kind: 'back' }>;

const isSessionLost = (way: Way): way is WayBack =>
  way.kind === 'back' && way.failure.code === 'runner/session-lost';

/** A migration that has ended meanwhile was ended by its hosts, for the first reason. */
export async function afterLostSessions(
  attempt: (isFirst: boolean) => Promise<Way>, run: MigrationRun,
): Promise<Way | Again> {
  const once = (isFirst: boolean): Promise<Way> => {
    run.copyCount += 1;
    return attempt(isFirst).catch(
      (error: unknown): Way => ({ kind: 'back', failure: failureOf(error) }));
  };
  let way = await once(true);
  for (let count = 1; isSessionLost(way); count += 1) {
    if (run.cancelledBy !== null || run.remainingMs === 0) return way;
    const { historyLength } = workflowInfo();
    // Runs that began before the last look was part of a move have copied in its place.
    const isFull = count >= attemptsOfRunMax
      || (patched(patches.attemptsFitHistory) && !attemptFits(historyLength))
      || (!attemptFits(historyLength + lastLookEvents) && patched(patches.carriesOn));
    if (isFull) {
      const mayGoOn = run.copyCount < limits.migrationAttemptCountMax
        && patched(patches.carriesOn);
      return mayGoOn ? { kind: 'again' } : way;
    }
    run.enter('prepare-target', `host ${run.input.target}`);
    const next = await once(false);
    const isOver = next.kind === 'back' && next.failure.code === 'migration/cancelled';
    if (isOver && run.cancelledBy === null) {
      return { kind: 'back', failure: failureReport('migration/torn', way.failure.detail) };
    }
    way = next;
  }
  return way;
}

/** Begins the next run, for the hand-over after `torn`; answers only when a cancel came first. */
export async function carryOn(
  run: MigrationRun, torn: InterruptedSwitchovers | undefined = run.status.torn,
): Promise<WayBack> {
  await run.settled();
  if (run.cancelledBy !== null) {
    return { kind: 'back', failure: failureReport('migration/cancelled', run.cancelledBy) };
  }
  const { input, status, remainingMs, copyCount, incarnation } = run;
  return continueAsNew({
    ...input, policy: { ...status.policy, deadlineMs: remainingMs },
    carried: { attempts: copyCount, percent: status.percent, torn, incarnation },
  });
}

/**
 * What a run that carries a move on finds: the migration of the run before it, still open or ended
 * by its hosts meanwhile, or none yet, where another hand-over is to begin.
 */
export async function takeUp(
  run: MigrationRun, own: VmLocation['own'], undoLater: () => void,
): Promise<Way | null> {
  const earlier = wayOfEarlierRun(own);
  const hasEnded = own === 'aborted' || own === 'reverted';
  const isTorn = hasEnded && patched(patches.handsOverAgain);
  if (earlier !== null && !isTorn) return earlier;
  run.mayBeReserved = true;
  undoLater();
  if (isTorn) {
    return { kind: 'back', failure: failureReport('migration/torn', `its hosts ended it: ${own}`) };
  }
  const { torn } = run.status;
  if (own === 'none' && torn !== undefined) {
    await run.rest(restMsAfter(torn));
    return null;
  }
  const waitMs = carryOnWaitMs(run.copyCount);
  if (waitMs > 0) await run.interruptible(() => sleep(waitMs));
  return null;
}
