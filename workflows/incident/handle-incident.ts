/**
 * Follows one subject's trouble until it is over, and runs its runbook. The incident's record in
 * the ledger is all of its state, so a new run continues it.
 */
import {
  allHandlersFinished, condition, continueAsNew, ParentClosePolicy, setWorkflowOptions,
  workflowInfo,
} from '@temporalio/workflow';
import { repairType } from '../../contracts/health/repair.ts';
import type { Approval, RepairInput, RepairOutcome } from '../../contracts/health/repair.ts';
import { failureOf } from '../failure-of.ts';
import { throwIfCancelled } from '../late-cancel.ts';
import { runChild } from '../relay.ts';
import { IncidentRun } from './incident-run.ts';
import { nextMove, type Move } from './next-move.ts';
import { incidentSteps } from './steps.ts';

type StepMove = Extract<Move, { readonly kind: 'step' }>;

/** The pause after a widespread trouble, in which VMs may get well by themselves. */
const calmMs = 30_000;
const retryMs = { first: 5_000, max: 600_000 };

/** Why a step without an approval waits, and when it is considered again. */
interface Delay {
  reason: string;
  untilMs: number;
  declinedCount: number;
  needsCalm: boolean;
}

/** Workflow `handleIncident`, id `incident/<subject>`. */
export async function handleIncident(input: { readonly subject: string }): Promise<void> {
  const incident = await incidentSteps.openIncident({ subject: input.subject });
  if (incident === null) return;
  const run = new IncidentRun(incident);
  const delay: Delay = { reason: '', untilMs: 0, declinedCount: 0, needsCalm: false };
  while (incident.closedAtMs === null) {
    if (workflowInfo().continueAsNewSuggested && !run.hasApproval && run.isSaved) {
      throwIfCancelled();
      await continueAsNew<typeof handleIncident>({ subject: input.subject });
    }
    const approval = run.takeApproval();
    const situation = await incidentSteps.observeSubject({ subject: input.subject });
    const move = nextMove(incident, situation, run.see(situation));
    if (move.kind === 'step') await consider(run, move, approval, delay);
    else await run.enter(move.kind, move.reason);
    if (incident.closedAtMs === null) await run.untilNextLook();
  }
  await condition(allHandlersFinished);
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, handleIncident);

async function consider(
  run: IncidentRun, move: StepMove, given: Approval | null, delay: Delay,
): Promise<void> {
  const { step, trouble: { needsFence } } = move;
  const approval = given?.step === step && (!needsFence || given.fence !== null) ? given : null;
  const wait = (reason: string): Promise<void> =>
    run.enter('waiting', `${step} waits, because ${reason}`, { next: step, needsFence });
  if (approval === null) {
    const reason = move.objection ?? await askGuards(run, move, delay);
    // Somebody may have taken the incident over while the guards were asked.
    if (reason !== null || run.incident.manualBecause !== null) {
      return wait(reason ?? run.incident.manualBecause ?? '');
    }
  }
  const { result, detail } = await perform(run, move, approval);
  if (result !== 'declined') {
    return run.enter('watching', `${step} ${result === 'done' ? 'is done' : 'failed'}: ${detail}`);
  }
  delay.reason = detail;
  delay.untilMs = Date.now() + Math.min(retryMs.max, retryMs.first * 2 ** delay.declinedCount++);
  return wait(detail);
}

/** Returns why the step may not run now, or null. */
async function askGuards(
  { incident }: IncidentRun, { step, trouble: { target, sinceMs } }: StepMove, delay: Delay,
): Promise<string | null> {
  if (Date.now() < delay.untilMs) return delay.reason;
  const key = step === 'recover' && 'host' in target ? `${step} ${target.host}`
    : `${step} ${incident.id}`;
  const hold = await incidentSteps.admitRepair({
    budgetKey: delay.needsCalm ? null : key, lostAtMs: step === 'recover' ? sinceMs : undefined });
  if (hold === null && !delay.needsCalm) return null;
  delay.reason = hold?.reason ?? 'the cluster has only just calmed down';
  delay.untilMs = Date.now() + (hold === null ? calmMs : retryMs.first);
  delay.needsCalm = hold?.isWidespread ?? false;
  return delay.reason;
}

async function perform(
  run: IncidentRun, { step, trouble: { target } }: StepMove, approval: Approval | null,
): Promise<RepairOutcome> {
  const { incident } = run;
  const row = { step, atMs: Date.now(), approvedBy: approval?.by ?? null, result: 'running' };
  incident.steps.push(row);
  await run.enter('repairing', step);
  const request = `incident-${row.atMs}`;
  const input: RepairInput = { step, target, request, approval, failedAtMs: incident.failedAtMs };
  let outcome = null as RepairOutcome | null;
  void runChild<RepairOutcome>(repairType, {
    workflowId: `repair/${incident.subject}/${step}-${row.atMs}`, args: [input],
    parentClosePolicy: ParentClosePolicy.ABANDON, staticSummary: `${step} ${incident.subject}`,
  }).catch((error: unknown) => ({ result: 'failed', detail: failureOf(error).detail } as const))
    .then((end) => { outcome = end ?? { result: 'failed', detail: 'its run exists already' }; });
  // An acknowledgement must stop the paging while a long step runs.
  while (outcome === null) {
    await condition(() => outcome !== null || !run.isSaved);
    await run.save();
  }
  row.result = outcome.result;
  if (outcome.result === 'declined') incident.steps.pop();
  else incident.version = null;
  return outcome;
}
