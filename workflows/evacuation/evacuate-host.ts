/**
 * Empties a host by migrating its VMs, several at a time. Each migration is a `migrateVm` child
 * that ends safely whatever happens to the evacuation. The remaining work is read from the ledger
 * before each wave, so an evacuation that was terminated, reset or restarted continues where it
 * stopped.
 */
import {
  allHandlersFinished, CancellationScope, condition, continueAsNew, ParentClosePolicy, patched,
  setCurrentDetails, setWorkflowOptions, workflowInfo,
} from '@temporalio/workflow';
import { evacuateHostType } from '../../contracts/evacuation.ts';
import type { EvacuateHostInput, EvacuationOutcome } from '../../contracts/evacuation.ts';
import { failureReport } from '../../contracts/failures.ts';
import { evacuationId, evacuationMoveRequest, migrationId } from '../../contracts/identity.ts';
import { migrateVmType } from '../../contracts/migration.ts';
import type { MigrateVmInput, MigrationOutcome } from '../../contracts/migration.ts';
import type { PlannedMigration } from '../../contracts/placement.ts';
import { evacuationRunEnd } from '../../contracts/run-end.ts';
import { parseEvacuateHostInput } from '../../contracts/workflow-input.ts';
import { failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { runPublic } from '../public-workflow.ts';
import { forwardUpdatesTo, isForeignId, runChild } from '../relay.ts';
import { keywords } from '../search-attributes.ts';
import { decidingSteps } from '../step-options.ts';
import { EvacuationRun } from './evacuation-run.ts';

/** Workflow `evacuateHost`; see contracts/evacuation.ts. It accepts any workflow id. */
export function evacuateHost(raw: unknown): Promise<EvacuationOutcome> {
  return runPublic(raw, {
    parse: parseEvacuateHostInput,
    run: (input) => (input.carried === undefined && isForeignId(evacuationId(input.host))
      ? relayEvacuation(input) : evacuate(input)),
    endOf: evacuationRunEnd,
  });
}
// It may wait for days and starts migrations on the newest worker; its histories are replayed.
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, evacuateHost);

/** Runs it under `evacuate/<host>`, so that a host has one evacuation at a time. */
async function relayEvacuation(input: EvacuateHostInput): Promise<EvacuationOutcome> {
  const { host } = input;
  const workflowId = evacuationId(host);
  setCurrentDetails(`\`${host}\`: runs as \`${workflowId}\``);
  forwardUpdatesTo(workflowId);
  return await runChild<EvacuationOutcome>(evacuateHostType, {
    workflowId, args: [input], workflowIdReusePolicy: 'ALLOW_DUPLICATE',
    staticSummary: `evacuate ${host}`,
    typedSearchAttributes: keywords({ source: host, outcome: 'running' }),
  }) ?? new EvacuationRun(input).outcome(failureReport('evacuation/open', workflowId));
}

function evacuate(input: EvacuateHostInput): Promise<EvacuationOutcome> {
  const run = new EvacuationRun(input);
  run.listen();
  return CancellationScope.nonCancellable(async () => {
    const outcome = await empty(run).then(
      () => run.outcome(), (error: unknown) => run.outcome(failureOf(error)));
    run.end(outcome);
    return outcome;
  });
}

/** Cordons, then runs waves until no VM can be migrated. Returns once all children have ended. */
async function empty(run: EvacuationRun): Promise<void> {
  const { host, policy, carried } = run.input;
  if (policy.cordon && carried === undefined) {
    run.enter('cordon', 'the ledger');
    await decidingSteps.cordonHost({ host });
  } else if (policy.window !== null && patched(patches.checksHostBeforeWindow)) {
    await run.untilCancelled(() => decidingSteps.surveyHost({ host }));
  }
  const moves = new Set<Promise<void>>();
  let hasSurveyed = false;
  for (;;) {
    await run.untilMayBegin();
    if (run.isCancelled) break;
    const planned = run.next();
    if (planned !== null) {
      if (isForecast(policy) && await run.defers(planned)) continue;
      run.enter('moving', null);
      const move = migrateOne(run, planned).finally(() => moves.delete(move));
      moves.add(move);
      continue;
    }
    // A run that continued before its first survey could do so for ever.
    if (isHistoryLong(policy.historyEventsMax) && (hasSurveyed || !patched(patches.surveysFirst))) {
      await continueUnlessCancelled(run, moves);
      break;
    }
    if (moves.size === 0) run.enter('survey', 'the ledger');
    const survey = await run.untilCancelled(
      () => decidingSteps.surveyHost({ host, mayBeOffline: true }));
    if (survey === null) break;
    hasSurveyed = true;
    run.take(survey);
    if (run.isOver || (run.isCancelled && patched(patches.keepsLateCancel))) break;
    if (run.isIdle) {
      if (moves.size === 0) run.enter('waiting', 'migrations of other requests, or a retry');
      await run.untilChange();
    }
  }
  await Promise.all(moves);
}

const isForecast = ({ window }: EvacuateHostInput['policy']): boolean =>
  window !== null && patched(patches.forecastsWindow);

const isHistoryLong = (historyEventsMax: number): boolean => {
  const { historyLength, continueAsNewSuggested } = workflowInfo();
  return continueAsNewSuggested || historyLength > historyEventsMax;
};

/** Continues as new. The next run cannot await this run's children, so they end first. */
async function continueUnlessCancelled(
  run: EvacuationRun, moves: ReadonlySet<Promise<void>>,
): Promise<void> {
  await Promise.all(moves);
  await condition(allHandlersFinished);
  if (run.isCancelled && patched(patches.keepsLateCancel)) return;
  await continueAsNew<typeof evacuateHost>({
    ...run.input, policy: run.status.policy, carried: run.carried });
}

/** One attempt to migrate one VM; the result goes into its row. */
async function migrateOne(run: EvacuationRun, planned: PlannedMigration): Promise<void> {
  const { vm, target } = planned;
  const { host, throwOnFailure = false } = run.input;
  const policy = { ...run.status.policy.move, bandwidthBytesPerSecond: run.bandwidthPart };
  const request = evacuationMoveRequest(run.input.request, run.begun(planned).attempts);
  const workflowId = migrationId(vm, request);
  const outcome = await run.moves.run(() => runChild<MigrationOutcome>(migrateVmType, {
    workflowId,
    args: [{ version: 1, vm, target, request, policy, throwOnFailure } satisfies MigrateVmInput],
    workflowIdReusePolicy: 'REJECT_DUPLICATE',
    // Terminating an evacuation leaves its migrations to end by themselves.
    parentClosePolicy: ParentClosePolicy.ABANDON,
    staticSummary: `${vm} to ${target}, off ${host}`,
    typedSearchAttributes: keywords({ vm, target, outcome: 'running' }),
  })).catch(failureOf);
  // If an earlier run of this request started that attempt, the ledger is polled for its end.
  run.ended(vm, outcome ?? failureReport('migration/open', workflowId));
}
