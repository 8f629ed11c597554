/**
 * Records how each workflow that changes something has ended. It asks Temporal, so it also sees
 * schedules, automatic failovers and runs that were started while this server was down.
 */
import type { WorkflowExecutionInfo } from '@temporalio/client';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { auditedChanges, auditedFailure } from '../../../contracts/api/audit.ts';
import type { NewRecord } from '../../../contracts/api/audit.ts';
import type { SpecChange } from '../../../contracts/guest/spec-versions.ts';
import { onlyReads } from '../../../contracts/run-end.ts';
import { subjectOfRun } from '../resource.ts';
import type { Subject } from '../resource.ts';
import type { Services } from '../services.ts';
import { endOf, memoOf } from '../workflow-runs.ts';

/** Temporal's list may show a run this long after it has closed. */
const lagMsMax = 60_000;

/** The fields that the outcomes of workflows on one VM may have. */
interface VmOutcome {
  readonly vm?: string;
  readonly kind?: string;
  readonly project?: string;
  readonly changes?: readonly SpecChange[];
  readonly source?: string;
  readonly target?: string;
}

function changesOf({ kind, changes, source, target }: VmOutcome): Pick<NewRecord, 'changes'> {
  const made = changes ?? (source && target ? [{ field: 'host', from: source, to: target }] : null);
  if (kind !== 'completed' || made === null) return {};
  const side = (key: 'from' | 'to') => Object.fromEntries(made.map((one) => [one.field, one[key]]));
  return { changes: auditedChanges(side('from'), side('to')) };
}

async function recordOf(services: Services, run: WorkflowExecutionInfo): Promise<NewRecord> {
  const { state, failure, result } = await endOf(services, run);
  const outcome: VmOutcome = result ?? {};
  const { actor } = memoOf(run);
  // A failure that an outage of the ledger has caused must reach the webhooks during that outage.
  const { vm, ...subject } = await subjectOfRun(services.backend, run, outcome.vm)
    .catch((): Subject => ({ vm: outcome.vm }));
  const { project = subject.project } = outcome;
  const [schedule] = run.searchAttributes['TemporalScheduledById'] ?? [];
  const parent = run.parentExecution?.workflowId;
  const starter = async (): Promise<string> => {
    const { workflowService, options: { namespace } } = await services.backend.temporal();
    const execution = { workflowId: run.workflowId, runId: run.runId };
    const { history } = await workflowService
      .getWorkflowExecutionHistory({ namespace, execution, maximumPageSize: 1 });
    return `temporal:${history?.events?.[0]?.workflowExecutionStartedEventAttributes?.identity}`;
  };
  return {
    via: schedule === undefined ? 'workflow' : 'schedule',
    actor: schedule !== undefined ? `schedule:${String(schedule)}`
      : actor ?? (parent ? `workflow:${parent}` : await starter()),
    action: run.type, outcome: state, workflowId: run.workflowId, project,
    ...(vm !== undefined && { input: { vm } }), ...changesOf(outcome),
    occurredAtMs: run.closeTime?.getTime(), ...(failure && auditedFailure(failure)),
  };
}

/** For a run whose history is gone or unreadable, which must not hold back the later ones. */
const bareRecordOf = ({ type, workflowId, status }: WorkflowExecutionInfo): NewRecord => ({
  via: 'workflow', actor: 'unknown', action: type, workflowId,
  outcome: status.name === 'COMPLETED' ? 'succeeded' : 'failed',
});

/** Returns one round. A crash loses no record, and can repeat one only without a database. */
export function workflowEndCollector(services: Services): () => Promise<void> {
  const { audit, positions } = services;
  return async () => {
    if (!await positions.claim('workflow-ends')) return;
    /** The close time of each recently recorded run. */
    const seen = positions.of('recorded-runs');
    const sinceMs = [...seen.values()].reduce((a, b) => Math.max(a, b - lagMsMax), 0);
    const query = `CloseTime > '${new Date(sinceMs).toISOString()}'`
      + " AND ExecutionStatus != 'ContinuedAsNew'";
    const runs: WorkflowExecutionInfo[] = [];
    for await (const run of (await services.backend.temporal()).workflow.list({ query })) {
      // Temporal's SQL stores let a running workflow match any lower bound on CloseTime.
      const hasEnded = run.status.name !== 'RUNNING';
      const isChange = !onlyReads(run.type) && !memoOf(run).isDryRun;
      if (hasEnded && isChange && !seen.has(run.runId)) runs.push(run);
    }
    const closedAtMs = (run: WorkflowExecutionInfo): number => run.closeTime?.getTime() ?? 0;
    for (const run of runs.toSorted((a, b) => closedAtMs(a) - closedAtMs(b))) {
      if (!await positions.claim('workflow-ends')) return;
      await audit.append(await recordOf(services, run).catch((error: unknown) => {
        if (failureOfError(error).code === 'temporal/unreachable') throw error;
        return bareRecordOf(run);
      }), `run/${run.runId}`);
      const oldMs = closedAtMs(run) - 2 * lagMsMax;
      await positions.update('recorded-runs', (recent) => {
        for (const [id, atMs] of recent) if (atMs < oldMs) recent.delete(id);
        recent.set(run.runId, closedAtMs(run));
      });
    }
  };
}
