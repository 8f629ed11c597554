/** Plans a rebalancing and runs its migrations, one after another. */
import {
  CancellationScope, defineQuery, setCurrentDetails, setHandler, setWorkflowOptions, workflowInfo,
} from '@temporalio/workflow';
import { failureReport } from '../../contracts/failures.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { migrationId, requestId } from '../../contracts/identity.ts';
import { migrateVmType } from '../../contracts/migration.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import {
  rebalanceStatusQuery, rebalanceVmsType, rebalanceWorkflowId,
} from '../../contracts/placement/rebalance.ts';
import type {
  RebalanceInput, RebalanceMove, RebalanceOutcome, RebalanceStatus,
} from '../../contracts/placement/rebalance.ts';
import { endByFailure } from '../../contracts/run-end.ts';
import { parseRebalanceInput } from '../../contracts/workflow-input.ts';
import { failureOf } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { runChild } from '../relay.ts';
import { keywords } from '../search-attributes.ts';
import { placementSteps } from './place-vm.ts';

const unplanned: RebalanceStatus = {
  version: 1, moves: [], imbalanceBefore: 0, imbalanceAfter: 0, returns: [], violations: [],
  coolingDown: [], results: [],
};

const outcomeOf = (status: RebalanceStatus, failure: FailureReport | null): RebalanceOutcome => ({
  ...status, failure,
  kind: failure === null ? 'completed'
    : failure.code === 'migration/cancelled' ? 'cancelled' : 'failed',
});

/** Workflow `rebalanceVms`; see contracts/placement/rebalance.ts. It accepts any workflow id. */
export function rebalanceVms(raw: unknown): Promise<RebalanceOutcome> {
  return runPublic(raw, {
    parse: parseRebalanceInput,
    run: async (input) => (workflowInfo().workflowId === rebalanceWorkflowId ? rebalance(input)
      : await runChild<RebalanceOutcome>(rebalanceVmsType,
        { workflowId: rebalanceWorkflowId, args: [input] })
        ?? outcomeOf(unplanned, failureReport('migration/open', 'another rebalancing runs'))),
    endOf: ({ failure }) => endByFailure(failure),
  });
}
setWorkflowOptions({ versioningBehavior: 'PINNED' }, rebalanceVms);

async function migrate(
  { vm, source, target }: RebalanceMove, { move: policy }: RebalanceInput,
): Promise<FailureReport | null> {
  const request = requestId(`rebalance-${workflowInfo().runId}`);
  const outcome = await runChild<MigrationOutcome>(migrateVmType, {
    workflowId: migrationId(vm, request), args: [{ vm, target, request, policy }],
    staticSummary: `${vm} to ${target}, off ${source}`,
    typedSearchAttributes: keywords({ vm, target, outcome: 'running' }),
  });
  switch (outcome?.kind) {
    case 'completed': return null;
    case 'failed': return outcome.failure;
    case 'damaged': return failureReport('migration/damaged', outcome.exactness.detail);
    default: return failureReport('migration/cancelled', `the migration of ${vm}`);
  }
}

async function rebalance(input: RebalanceInput): Promise<RebalanceOutcome> {
  const { limit, cooldownMs, policy } = input;
  let status = unplanned;
  setHandler(defineQuery<RebalanceStatus>(rebalanceStatusQuery), () => status);
  try {
    status = { ...status, ...await placementSteps.planRebalance({ limit, cooldownMs, policy }) };
    for (const move of status.moves) {
      if (CancellationScope.current().consideredCancelled) {
        return outcomeOf(status, failureReport('migration/cancelled', 'the rebalancing'));
      }
      setCurrentDetails(`${status.results.length + 1} of ${status.moves.length}: \`${move.vm}\``);
      const failure = await migrate(move, input);
      status = { ...status, results: [...status.results, { vm: move.vm, failure }] };
      if (failure !== null) return outcomeOf(status, failure);
    }
    return outcomeOf(status, null);
  } catch (error) {
    return outcomeOf(status, failureOf(error));
  }
}
