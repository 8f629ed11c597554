/**
 * Empties a host by migrating its VMs, several at a time. Each migration is a `migrateVm` child
 * that ends safely whatever happens to the evacuation. The remaining work is read from the ledger
 * before each wave, so an evacuation that was terminated, reset or restarted continues where it
 * stopped.
 */
import {
  defineSearchAttributeKey, SearchAttributeType, TypedSearchAttributes,
  WorkflowExecutionAlreadyStartedError,
} from '@temporalio/common';
import {
  allHandlersFinished, CancellationScope, condition, continueAsNew, ContinueAsNew,
  ParentClosePolicy, setWorkflowOptions, startChild, workflowInfo,
} from '@temporalio/workflow';
import type { EvacuateHostInput, EvacuationOutcome } from '../../contracts/evacuation.ts';
import { controlTaskQueue, parseMigrationId } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import type { PlannedMigration } from '../../contracts/placement.ts';
import { EvacuationRun } from './evacuation-run.ts';
import { failureOf } from '../failure-of.ts';
import { migrateVm } from '../migration/migrate-vm.ts';
import { decidingSteps } from '../step-options.ts';

/** Workflow `evacuateHost`, id `evacuate/<host>`; see contracts/evacuation.ts. */
export async function evacuateHost(input: EvacuateHostInput): Promise<EvacuationOutcome> {
  const run = new EvacuationRun(input);
  run.listen();
  return CancellationScope.nonCancellable(async () => {
    const outcome = await empty(run).then(
      () => run.outcome(),
      (error: unknown) => {
        if (error instanceof ContinueAsNew) throw error;
        return run.outcome(failureOf(error));
      },
    );
    run.end(outcome);
    await condition(allHandlersFinished);
    return outcome;
  });
}
// It may wait for days and starts migrations on the newest worker; its histories are replayed.
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, evacuateHost);

/** Cordons, then runs waves until no VM can be migrated. Returns once all children have ended. */
async function empty(run: EvacuationRun): Promise<void> {
  const { host, policy, carried } = run.input;
  if (policy.cordon && carried === undefined) {
    run.enter('cordon', 'the ledger');
    await decidingSteps.cordonHost({ host });
  }
  const moves = new Set<Promise<void>>();
  for (;;) {
    await run.untilMayBegin();
    if (run.isCancelled) break;
    const planned = run.next();
    if (planned !== null) {
      run.enter('moving', null);
      const move = migrateOne(run, planned).finally(() => moves.delete(move));
      moves.add(move);
      continue;
    }
    if (isHistoryLong(policy.historyEventsMax)) await continueInNewRun(run, moves);
    if (moves.size === 0) run.enter('survey', 'the ledger');
    const survey = await run.untilCancelled(() => decidingSteps.surveyHost({ host }));
    if (survey === null) break;
    run.take(survey);
    if (run.isOver) break;
    if (run.isIdle) {
      if (moves.size === 0) run.enter('waiting', 'migrations of other requests, or a retry');
      await run.untilChange();
    }
  }
  await Promise.all(moves);
}

const isHistoryLong = (historyEventsMax: number): boolean => {
  const { historyLength, continueAsNewSuggested } = workflowInfo();
  return continueAsNewSuggested || historyLength > historyEventsMax;
};

/** Continues as new. The next run cannot await this run's children, so they end first. */
async function continueInNewRun(
  run: EvacuationRun, moves: ReadonlySet<Promise<void>>,
): Promise<void> {
  await Promise.all(moves);
  await condition(allHandlersFinished);
  await continueAsNew<typeof evacuateHost>({
    ...run.input, policy: run.status.policy, carried: run.carried });
}

/** One attempt to migrate one VM; the result goes into its row. */
async function migrateOne(run: EvacuationRun, planned: PlannedMigration): Promise<void> {
  const { vm, target } = planned;
  const part = run.bandwidthPart;
  const { migration } = run.begun(planned);
  const request = migration === null ? null : parseMigrationId(migration)?.request;
  if (migration === null || request === undefined || request === null) throw new TypeError(vm);
  const keyword = (name: string, value: string) =>
    ({ key: defineSearchAttributeKey(name, SearchAttributeType.KEYWORD), value });
  try {
    const outcome = await run.moves.run(async () => {
      const child = await startChild(migrateVm, {
        workflowId: migration,
        taskQueue: controlTaskQueue,
        args: [{
          version: 1, vm, target, request,
          policy: { ...run.status.policy.move, bandwidthBytesPerSecond: part },
        }],
        workflowTaskTimeout: timing.workflowTaskTimeoutMs,
        workflowIdReusePolicy: 'ALLOW_DUPLICATE_FAILED_ONLY',
        // A terminated evacuation leaves its moves to end by themselves.
        parentClosePolicy: ParentClosePolicy.ABANDON,
        staticSummary: `${vm} to ${target}, off ${run.input.host}`,
        typedSearchAttributes: new TypedSearchAttributes([
          keyword(migrationSearchAttributes.vm, vm),
          keyword(migrationSearchAttributes.target, target),
          keyword(migrationSearchAttributes.outcome, 'running'),
        ]),
      });
      return child.result();
    });
    run.ended(vm, outcome);
  } catch (error) {
    // An earlier run of this evacuation started that attempt; the ledger is polled for its end.
    run.ended(vm, error instanceof WorkflowExecutionAlreadyStartedError
      ? { ...failureOf(error), code: 'migration/open' } : failureOf(error));
  }
}
